// The latest events of `@system`, in words.

import { searchNewest } from "../lib/events.js";
import { capitalized, clock, plural, visible } from "../lib/format.js";
import { SYSTEM_CHANNEL } from "../lib/rights.js";
import { href } from "../lib/route.js";
import { h } from "../ui/dom.js";
import { card, empty, link, muted, state } from "../ui/parts.js";
import { table } from "../ui/table.js";

const ROWS = 8;
const ROWS_PER_READ = 3;
const EVENTS_PAGE = ["channels", SYSTEM_CHANNEL, "events"];

/** For each type: its tone, and a sentence in which % stands for the subject. */
const WORDS = {
  "aqueduct.leader.elected": ["accent", "Node % became the leader"],
  "aqueduct.leader.overloaded": ["warn", "Node % is overloaded and hands over leadership"],
  "aqueduct.node.joined": ["good", "Node % joined"],
  "aqueduct.node.left": ["plain", "Node % left"],
  "aqueduct.node.quarantined": ["bad", "Node % is quarantined"],
  "aqueduct.node.disk_short": ["warn", "Node % is short of disk space"],
  "aqueduct.node.state_differs": ["bad", "The state of node % failed the audit"],
  "aqueduct.setting.differs": ["warn", "The setting % differs between nodes"],
  "aqueduct.schedule.blocked": ["warn", "A schedule of channel % is blocked"],
  "aqueduct.host.up": ["good", "Host % is up"],
  "aqueduct.host.down": ["bad", "Host % is down"],
  "aqueduct.host.draining": ["warn", "Host % is draining"],
  "aqueduct.bridge.up": ["good", "Bridge % is up"],
  "aqueduct.bridge.down": ["bad", "Bridge % is down"],
  "aqueduct.access.denied": ["warn", "Access was denied to %"],
};

/** The start of a sentence about an object that has no name of its own. % stands for `name`. */
const OBJECTS = {
  jobs: "Jobs of % were",
  dead_letters: "Dead letters of % were",
  subject: "A subject of % was",
  move_task: "A move task of % was",
  peer_bridge: "A bridge of another cluster was",
  leader: "The leader was",
  time: "The time was",
};

/** The list ends soon after a summary of changes, because those are large and come in long runs. */
export async function readActivity() {
  const events = [];
  const hasSummary = () => events.some(({ event }) => dataOf(event).changes);
  let before;
  while (before !== null && events.length < ROWS && !hasSummary()) {
    const max = Math.min(ROWS_PER_READ, ROWS - events.length);
    const { value: page } = await searchNewest(SYSTEM_CHANNEL, { before, max }).next();
    events.push(...page.events);
    before = page.older;
  }
  return events;
}

const dataOf = (event) => JSON.parse(event.data ?? "{}");

function summary({ event }) {
  const [tone, words] = WORDS[event.type] ?? ["plain", `${event.type} %`];
  const { omitted, object, name, change } = dataOf(event);
  if (omitted) return state(`${plural(omitted, "more event")} of the type ${event.type}`, tone);
  if (object) {
    const start = (OBJECTS[object] ?? `${capitalized(object)} % was`).split("%").join(name);
    return state(visible(`${start} ${change.replace("_", " ")}`), tone);
  }
  return state(visible(words.split("%").join(event.subject ?? "")), tone);
}

function remark({ event }) {
  const { reason, term, handed_over, object, channel, name, user } = dataOf(event);
  const { omitted, dropped, error } = dataOf(event);
  const remarks = [
    term && `term ${term}`,
    handed_over && "handed over",
    object && channel && channel !== name && `channel ${channel}`,
    (object || omitted) && user && `by ${user}`,
    dropped && `${plural(dropped, "event")} dropped`,
    error && `not confirmed: ${error}`,
    reason,
  ];
  return muted(visible(remarks.filter(Boolean).join(" · ")));
}

export function activityCard(events) {
  const time = ({ seq, accepted_us }) =>
    h("a", { href: href(EVENTS_PAGE, { seq }) }, clock(accepted_us / 1000));
  return card(
    { title: "Recent activity", aside: link(`All of ${SYSTEM_CHANNEL}`, EVENTS_PAGE) },
    table({
      label: "Recent activity",
      rows: events,
      key: ({ seq }) => seq,
      none: empty("Nothing yet", "Elections and changes are listed here."),
      columns: [
        ["Time", time, "tight"],
        ["What happened", summary, "wrapped"],
        ["Details", remark, "wrapped"],
      ],
    }),
  );
}
