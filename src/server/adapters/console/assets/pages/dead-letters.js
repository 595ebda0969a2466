// The tab with a channel's dead letters: look, replay, drop.

import { api, path } from "../lib/api.js";
import { getWithEvents } from "../lib/events.js";
import { ago, bytes, clock, count, plural, visible } from "../lib/format.js";
import { deadLettersOf, may, mayOpenDeadLetters, withRights } from "../lib/rights.js";
import { go } from "../lib/route.js";
import { ask } from "../ui/dialog.js";
import { h } from "../ui/dom.js";
import { eventView, part } from "../ui/event-view.js";
import { checkbox, textField } from "../ui/fields.js";
import { live } from "../ui/live.js";
import { actions, button, card, chips, detail, empty, facts, link, muted } from "../ui/parts.js";
import { sidePanel } from "../ui/side-panel.js";
import { PAGE_ROWS, pageLink, rowLink, table, tableFoot, wholeNumber } from "../ui/table.js";
import { identity, idSearch, nameOf } from "./identity.js";
import { readStackTrace, stackTraceView } from "./stack-trace.js";

export const lettersPath = (channel) => path`channels/${channel}/dead-letters`;

/** The node answers 200 even if it has refused some letters, so the counts are looked at. */
function summary(done, verb, key) {
  const text = `${verb} ${plural(done[key], "dead letter")}.`;
  if (done.refused > 0) {
    const { message, hint } = done.outcomes.find(({ error }) => error).error;
    throw Object.assign(new Error(`${text} ${count(done.refused)} refused: ${message}`), { hint });
  }
  const notes = [
    done.unknown > 0 && `${count(done.unknown)} no longer existed.`,
    done.new_letters > 0 &&
      `Jobs that waited for room, or have failed meanwhile, are now dead letters: ${count(done.new_letters)}.`,
    done.spent > 0 && `Jobs that still wait for room: ${count(done.spent)}.`,
  ];
  return [text, ...notes.filter(Boolean)].join(" ");
}

/**
 * Counts the letters of a selection. `through` is the last sequence that the count covers. With that of an earlier
 * count, the loss is the least number of letters up to there.
 */
async function countLetters(channel, selection, fate, earlier) {
  // Read before the count, so that the count includes every letter up to it.
  const read = () => api.get(path`channels/${deadLettersOf(channel)}`);
  const { id, last_seq: through } = await read();
  const { matched, spent } = await api.get(lettersPath(channel), { ...selection, max: 1 });
  const later = earlier === undefined ? 0 : Math.max((await read()).last_seq - earlier, 0);
  const message = `${plural(matched, "dead letter")} will be ${fate}`;
  const hint = `later ones stay${spent > 0 ? `, and so do the jobs that wait for room: ${count(spent)}` : ""}`;
  return { warnings: [{ message, hint }], losses: [{ name: id, events: matched - later }], through };
}

/** The parts of a question that keep its action to the letters that it has named or counted. */
function bounded(channel, which, fate, send, risks = async () => null) {
  if (which.seqs) return { showsAtOnce: true, forecast: async (values) => [await risks(values)], run: (values) => send(which, values) };
  return {
    showsAtOnce: true,
    forecast: (values) => Promise.all([countLetters(channel, which, fate), risks(values)]),
    withinBounds: async (_, [{ through }]) => [await countLetters(channel, which, fate, through)],
    run: (values, _, [{ through }]) => send({ ...which, all: true, through }, values),
  };
}

/** `which` is `{seqs}` or a selection, and `what` says it in words. */
export function replay(channel, which, what, onDone) {
  const route = `${lettersPath(channel)}/replay`;
  const risks = ({ toAll }) => api.dryRun("POST", route, { ...which, to_all: toAll !== undefined });
  async function send(letters, { toAll }) {
    const done = await api.post(route, { ...letters, to_all: toAll !== undefined });
    const message = summary(done, "Replayed", "replayed");
    onDone();
    return message;
  }
  ask({
    title: `Replay ${what}?`,
    text: "A replayed event is published again, for the proxy that gave up on it, so its job runs again.",
    fields: checkbox("Offer it to all proxies of the channel", "toAll"),
    verb: "Replay",
    ...bounded(channel, which, "replayed", send, risks),
  });
}

function drop(channel, which, what, onDone) {
  async function send(letters) {
    const message = summary(await api.post(`${lettersPath(channel)}/drop`, letters), "Dropped", "dropped");
    onDone();
    return message;
  }
  ask({
    title: `Drop ${what}?`,
    text: "A dropped dead letter is deleted, and cannot be replayed.",
    verb: "Drop",
    danger: true,
    ...bounded(channel, which, "dropped", send),
  });
}

async function letterDetails(channel, seq, close) {
  // The right manage alone shows why a letter is there, but not its event.
  const listed = may("consume", channel)
    ? null
    : (await api.get(lettersPath(channel), { from: seq, max: 1 })).letters[0];
  const mayRead = mayOpenDeadLetters(channel, listed?.proxy);
  const letter = mayRead ? await getWithEvents(`${lettersPath(channel)}/${seq}`) : listed;
  if (letter?.seq !== seq) throw new Error(`there is no dead letter ${seq}`);

  const { origin_seq, proxy, proxy_gone } = letter;
  // An event without an id of its own has its sequence as one.
  const id = letter.event?.id === String(seq) ? null : letter.event?.id;
  const target = [channel, { seqs: [seq] }, `dead letter ${nameOf({ id, seq })} of ${channel}`, close];
  const origin = `event ${origin_seq}`;
  const canExplain = mayRead && !proxy_gone;
  const trace = canExplain && (await readStackTrace(letter.channel ?? channel, proxy, origin_seq).catch(() => null));
  return [
    part(
      "Cause",
      facts([
        ["Reason", visible(letter.reason)],
        [
          "Proxy",
          proxy_gone
            ? `${proxy} (deleted)`
            : link(proxy, ["channels", letter.channel ?? channel, "proxies", proxy]),
        ],
        ["Attempts", count(letter.attempts)],
        ["Given up", clock(letter.given_up_us / 1000)],
        [
          "Origin",
          may("consume", channel) && letter.channel
            ? link(origin, ["channels", letter.channel, "events"], { seq: origin_seq })
            : origin,
        ],
      ]),
      trace && stackTraceView(trace),
      may("manage", channel) &&
        actions(
          button("Replay", () => replay(...target), { kind: "primary" }),
          button("Drop", () => drop(...target), { kind: "danger" }),
        ),
      !mayRead && detail("You need the consume right to see its event."),
    ),
    mayRead && eventView(letter),
  ];
}

function select(channel, { proxy, reason }) {
  ask({
    title: "Select dead letters",
    fields: [
      textField("Proxy", "proxy", { value: proxy, help: "Empty: of all proxies." }),
      mayOpenDeadLetters(channel) && textField("Reason", "reason", { value: reason, help: "A part of it. Empty: any." }),
    ],
    verb: "Select",
    run: (selection) => go(["channels", channel, "dead-letters"], selection),
  });
}

function ledgerText({ kept_bytes, replayed, dropped, pushed_out, lost }) {
  const gone = [
    [replayed, "replayed"],
    [dropped, "dropped"],
    [pushed_out, "pushed out"],
    [lost, "lost"],
  ];
  const parts = gone
    .filter(([value]) => value > 0)
    .map(([value, word]) => `${count(value)} ${word}`);
  return [`${bytes(kept_bytes)} kept`, ...parts].join(" · ");
}

export function deadLettersTab(channel, { query, signal }) {
  const from = wholeNumber(query.from);
  const selection = { proxy: query.proxy || undefined, reason: query.reason || undefined };
  const terms = Object.entries(selection).filter(([, value]) => value);
  const isSelected = terms.length > 0;
  const close = () => panel.choose(null);
  const panel = sidePanel({
    noun: "Dead letter",
    signal,
    content: (seq) => withRights(() => letterDetails(channel, seq, close)),
  });
  panel.open(wholeNumber(query.seq) || null);

  function render(page) {
    const scope = isSelected ? "selected" : "all";
    const target = [channel, selection, `${isSelected ? "the selected" : "all"} dead letters of ${channel}`, close];
    const aside = [
      isSelected && chips(terms.map((term) => term.join(": "))),
      page.kept > 0 && button("Select", () => select(channel, selection), { kind: "small" }),
      page.matched > 0 &&
        may("manage", channel) && [
          button(`Replay ${scope}`, () => replay(...target), { kind: "small" }),
          button(`Drop ${scope}`, () => drop(...target), { kind: "small danger" }),
        ],
    ];
    const list = table({
      label: "Dead letters",
      rows: page.letters,
      key: ({ seq }) => seq,
      isChosen: ({ seq }) => seq === panel.seq,
      none: empty(
        page.kept > 0 ? "No dead letters here" : "No dead letters",
        "An event becomes a dead letter when a consumer gives up on it, or at max_deliveries. ",
        "A proxy with a dead_letter_channel sends its own to that channel.",
      ),
      columns: [
        ["Letter", ({ seq }) => rowLink(seq, panel.choose), "tight"],
        mayOpenDeadLetters(channel) && ["Id", identity, panel.seq === null ? "wrapped event-id" : "wrapped"],
        ["Proxy", ({ proxy }) => proxy, "tight"],
        ["Reason", ({ reason }) => visible(reason), "clipped"],
        panel.seq === null && ["Event", ({ origin_seq }) => origin_seq, "number"],
        panel.seq === null && ["Attempts", ({ attempts }) => count(attempts), "number"],
        panel.seq === null && ["Given up", ({ age_ms }) => muted(ago(age_ms)), "number"],
      ],
    });
    const paging = (from > 0 || page.next) && [
      pageLink("Oldest", from > 0 && { from: null }),
      pageLink("Newer", page.next && { from: page.next }),
    ];
    return card(
      { title: `${isSelected ? `${count(page.matched)} of ` : ""}${plural(page.kept, "dead letter")}`, aside },
      list,
      tableFoot(ledgerText(page), paging),
    );
  }

  const load = () => api.get(lettersPath(channel), { ...selection, from, max: PAGE_ROWS });
  return [idSearch({ channel, signal }), h("div", { class: "split" }, live({ signal, load, render }), panel.element)];
}
