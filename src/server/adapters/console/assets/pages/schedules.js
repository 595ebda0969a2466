// The schedules of a channel: look, set, pause, resume, remove.

import { api, call, path } from "../lib/api.js";
import { visible } from "../lib/format.js";
import { may } from "../lib/rights.js";
import { ask } from "../ui/dialog.js";
import { checkbox, fieldRow, nameField, textArea, textField } from "../ui/fields.js";
import { live } from "../ui/live.js";
import { actions, amount, badge, button, card, code, detail, empty, link, muted } from "../ui/parts.js";
import { pagedTable, wholeNumber } from "../ui/table.js";

const routeOf = ({ channel, name }) => path`channels/${channel}/schedules/${name}`;
const timeText = (time) => time.replace("T", " ");

/** The members of a CloudEvent with this data. JSON stays as it was typed: parsing would round numbers. */
function dataMembers(text) {
  if (text === "") return [];
  try {
    JSON.parse(text);
    return [`"data":${text}`];
  } catch {
    return ['"datacontenttype":"text/plain"', `"data":${JSON.stringify(text)}`];
  }
}

function setSchedule(channel) {
  const ownZone = Intl.DateTimeFormat().resolvedOptions().timeZone;
  ask({
    title: "Set a schedule",
    text: "A schedule with the same name is replaced.",
    fields: [
      nameField(),
      fieldRow(
        textField("Schedule", "schedule", { required: true, help: "30 2 * * MON-FRI, @daily or @every 5m" }),
        textField("Time zone", "zone", { value: ownZone, help: "Such as Europe/Berlin" }),
      ),
      textField("Type", "type"),
      textArea("Data", "data", { help: "JSON or text. Optional." }),
      checkbox("Skip a time while the last event is pending", "noOverlap"),
    ],
    verb: "Save",
    async run({ name, schedule, zone, type, data, noOverlap }) {
      const event = [`"type":${JSON.stringify(type || "event")}`, ...dataMembers(data)].join(",");
      const settings = JSON.stringify({ schedule, zone, no_overlap: Boolean(noOverlap) });
      const { next } = await call("PUT", routeOf({ channel, name }), {
        headers: { "Content-Type": "application/json" },
        body: `{"event":{${event}},${settings.slice(1)}`,
      });
      return next.length > 0 ? `Schedule ${name} fires next at ${timeText(next[0])}.` : `Schedule ${name} was set.`;
    },
  });
}

const CHANGES = {
  Pause: {
    text: "Its times are neither published nor counted until it is resumed.",
    done: "is paused",
    send: (route) => api.post(`${route}/pause`, {}),
  },
  Resume: {
    text: "It continues with its next time from now.",
    done: "was resumed",
    send: (route) => api.post(`${route}/resume`, {}),
  },
  Remove: { text: "The events that it has published stay.", done: "was removed", send: api.delete },
};

function changeButton(verb, schedule) {
  const { text, done, send } = CHANGES[verb];
  async function run() {
    await send(routeOf(schedule));
    return `Schedule ${schedule.name} ${done}.`;
  }
  const question = { title: `${verb} ${schedule.name}?`, text, verb, danger: verb === "Remove", run };
  return button(verb, () => ask(question), { kind: "quiet small", about: schedule.name });
}

function scheduleActions(schedule) {
  return actions(
    !schedule.paused && changeButton("Pause", schedule),
    schedule.paused && may("publish", schedule.channel) && changeButton("Resume", schedule),
    changeButton("Remove", schedule),
  );
}

function expression({ schedule, zone, no_overlap }) {
  return [code(schedule), detail(visible(zone), no_overlap && ", no overlap")];
}

function nextTimes({ paused, blocked, next }) {
  if (paused) return badge("paused", "warn");
  if (blocked) return [badge("blocked", "bad"), detail(visible(blocked))];
  const [first, ...later] = next.map(timeText);
  return first ? [first, later.map((time) => detail(time))] : badge("ended");
}

function lastEvent({ channel, last_time, last_seq }) {
  if (last_time === null) return muted("–");
  const text = timeText(last_time);
  return may("consume", channel) ? link(text, ["channels", channel, "events"], { seq: last_seq }) : text;
}

export function schedulesTab(channel, { signal, query }) {
  const manages = may("manage", channel);
  const maySet = manages && may("publish", channel);

  function render({ schedules }) {
    const aside = maySet && button("Set a schedule", () => setSchedule(channel), { kind: "small" });
    return card(
      { title: "Schedules", aside },
      pagedTable({
        label: "Schedules",
        rows: schedules,
        offset: wholeNumber(query.offset),
        key: ({ name }) => name,
        none: empty("No schedules", "A schedule publishes one event for each time of a cron expression."),
        columns: [
          ["Name", ({ name }) => name],
          ["Schedule", expression, "tight"],
          ["Next", nextTimes, "wrapped"],
          ["Last", lastEvent],
          ["Fired", ({ fired }) => amount(fired), "number"],
          ["Missed", ({ missed }) => amount(missed), "number"],
          ["Overlapped", ({ overlapped }) => amount(overlapped), "number"],
          manages && ["Actions", scheduleActions, "buttons"],
        ],
      }),
    );
  }
  return live({ signal, render, load: () => api.get(path`channels/${channel}/schedules`) });
}
