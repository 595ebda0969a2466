// The schedules of a channel: look, set, run, pause, resume, remove.

import { api, call, path } from "../lib/api.js";
import { duration, sentence, visible } from "../lib/format.js";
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
      fieldRow(
        textField("Type", "type"),
        textField("Deadline", "deadline", { pattern: "[0-9]+", help: "Seconds after which a time is missed. Optional." }),
      ),
      textArea("Data", "data", { help: "JSON or text. Optional." }),
      checkbox("Skip a time while the last event is pending", "noOverlap"),
    ],
    verb: "Save",
    async run({ name, schedule, zone, type, data, deadline, noOverlap }) {
      const event = [`"type":${JSON.stringify(type || "event")}`, ...dataMembers(data)].join(",");
      const deadline_ms = deadline ? deadline * 1000 : undefined;
      const settings = JSON.stringify({ schedule, zone, deadline_ms, no_overlap: Boolean(noOverlap) });
      const { next, warnings = [] } = await call("PUT", routeOf({ channel, name }), {
        headers: { "Content-Type": "application/json" },
        body: `{"event":{${event}},${settings.slice(1)}`,
      });
      const done = next.length > 0 ? `Schedule ${name} fires next at ${timeText(next[0])}.` : `Schedule ${name} was set.`;
      return [done, ...warnings.map(({ message, hint }) => sentence(`${message}: ${hint}`))].join(" ");
    },
  });
}

const CHANGES = {
  "Run now": {
    title: (name) => `Run ${name} now?`,
    text: "Its event is published once, even if the last one is pending. Its times stay as they are.",
    done: "has published its event",
    send: (route) => api.post(`${route}/run`, {}),
  },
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
  const { title = (name) => `${verb} ${name}?`, text, done, send } = CHANGES[verb];
  async function run() {
    await send(routeOf(schedule));
    return `Schedule ${schedule.name} ${done}.`;
  }
  const question = { title: title(schedule.name), text, verb, danger: verb === "Remove", run };
  return button(verb, () => ask(question), { kind: "quiet small", about: schedule.name });
}

function scheduleActions(schedule) {
  return actions(
    may("publish", schedule.channel) && changeButton("Run now", schedule),
    !schedule.paused && changeButton("Pause", schedule),
    schedule.paused && may("publish", schedule.channel) && changeButton("Resume", schedule),
    changeButton("Remove", schedule),
  );
}

function expression({ schedule, zone, no_overlap, deadline_ms }) {
  const deadline = deadline_ms > 0 && `, deadline ${duration(deadline_ms)}`;
  return [code(schedule), detail(visible(zone), no_overlap && ", no overlap", deadline)];
}

function nextTimes({ paused, blocked, stall, next }) {
  if (paused) return badge("paused", "warn");
  if (blocked) return [badge("blocked", "bad"), detail(visible(blocked))];
  if (stall) return [badge(stall.cause, "warn"), detail(visible(stall.reason))];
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
