// The schedules of a channel: look, set, edit, run, pause, resume, remove.

import { api, call, path } from "../lib/api.js";
import { duration, msToType, plural, typedMs, visible } from "../lib/format.js";
import { isJson, parseWithRawData } from "../lib/json.js";
import { may, mayRead } from "../lib/rights.js";
import { ask } from "../ui/dialog.js";
import { checkbox, enter, fieldRow, nameField, textArea, textField, watchEdits } from "../ui/fields.js";
import { live } from "../ui/live.js";
import { actions, amount, badge, button, card, code, detail, empty, errorText, link, muted } from "../ui/parts.js";
import { pagedTable, wholeNumber } from "../ui/table.js";
import { toast } from "../ui/toast.js";

const routeOf = ({ channel, name }) => path`channels/${channel}/schedules/${name}`;
const timeText = (time) => time.replace("T", " ");

/** A schedule with its `event`, if the user may read that. Its `data` is JSON text: parsing would round numbers. */
const readSchedule = (schedule) => api.get(routeOf(schedule), {}, { parse: parseWithRawData });

/** Whether an event's data is text in a format other than JSON. */
const hasText = ({ data, datacontenttype = "json" }) => data?.startsWith('"') && !datacontenttype.includes("json");

/** An event with this text in place of its data. */
function withData(event, text) {
  const { data, data_base64, datacontenttype, ...rest } = event;
  if (text === "") return rest;
  const asText = (type) => ({ ...rest, datacontenttype: type, data: JSON.stringify(text) });
  if (hasText(event)) return asText(datacontenttype);
  if (!isJson(text)) return asText("text/plain");
  return { ...rest, ...(datacontenttype?.includes("json") && { datacontenttype }), data: text };
}

/** A number without a unit is seconds. */
const deadlineMs = (text) => typedMs("Deadline", /^\d+(\.\d+)?$/.test(text) ? `${text}s` : text);

/** A schedule with the values of the edited fields. All else stays, also what the form does not show. */
function withEdits(old, { schedule = old.schedule, zone = old.zone, type, data, deadline, noOverlap }) {
  const edited = { ...old, schedule, zone, event: { ...old.event } };
  if (type !== undefined) edited.event.type = type || "event";
  if (data !== undefined) edited.event = withData(edited.event, data);
  if (deadline !== undefined) edited.deadline_ms = deadlineMs(deadline);
  if (noOverlap !== undefined) edited.no_overlap = Boolean(noOverlap);
  return edited;
}

async function save({ channel, name, schedule, zone, deadline_ms, no_overlap, event }) {
  // Each event gets an id and a time of its own.
  const { id, time, data, ...attributes } = event;
  const members = Object.entries(attributes).map((member) => member.map((part) => JSON.stringify(part)).join(":"));
  if (data !== undefined) members.push(`"data":${data}`);
  const settings = JSON.stringify({ schedule, zone, deadline_ms, no_overlap });
  const { next, warnings = [] } = await call("PUT", routeOf({ channel, name }), {
    headers: { "Content-Type": "application/json" },
    body: `{"event":{${members.join(",")}},${settings.slice(1)}`,
  });
  for (const warning of warnings) toast(errorText(warning), "warn");
  return next.length > 0 ? `Schedule ${name} fires next at ${timeText(next[0])}.` : `Schedule ${name} was set.`;
}

function scheduleFields({ schedule, zone, deadline_ms, no_overlap, event = {} }) {
  return [
    fieldRow(
      textField("Schedule", "schedule", { required: true, value: schedule, help: "30 2 * * MON-FRI, @daily or @every 5m" }),
      textField("Time zone", "zone", { value: zone, help: "Such as Europe/Berlin" }),
    ),
    fieldRow(
      textField("Type", "type", { value: event.type }),
      textField("Deadline", "deadline", {
        value: msToType(deadline_ms),
        help: "How late a time may fire, such as 90s or 2h. Optional.",
      }),
    ),
    textArea("Data", "data", {
      value: hasText(event) ? JSON.parse(event.data) : event.data,
      help: event.data_base64 ? "It has binary data, which stays unless you enter other data." : "JSON or text. Optional.",
    }),
    checkbox("Skip a time while the last event is pending", "noOverlap", no_overlap),
  ];
}

const UNREAD_EVENT = {
  message: "you may not read this schedule's event, so saving replaces it with the type and data of this form",
  hint: "to keep it, ask a user who may consume from the channel to make the change",
};

/** `typed` has what the user has entered for a new schedule of this name. */
async function editSchedule(of, typed) {
  const shown = await readSchedule(of);
  const fields = scheduleFields(shown);
  const editsOf = watchEdits(fields);
  if (typed) enter(fields, typed);
  ask({
    title: `Edit schedule ${of.name}`,
    text: typed && "It exists, and nothing was changed yet. These are its values, with those that you have entered.",
    fields,
    verb: "Save",
    forecast: shown.event ? undefined : () => [{ warnings: [UNREAD_EVENT] }],
    async run(values) {
      const current = await readSchedule(of);
      if (shown.event && !current.event) throw new Error("you may no longer read this schedule's event");
      return save(withEdits(current, editsOf(values)));
    },
  });
}

function setSchedule(channel) {
  const blank = { channel, zone: Intl.DateTimeFormat().resolvedOptions().timeZone };
  const fields = scheduleFields(blank);
  const editsOf = watchEdits(fields);
  ask({
    title: "Set a schedule",
    fields: [nameField(), fields],
    verb: "Save",
    async run(values) {
      const { schedules } = await api.get(path`channels/${channel}/schedules`);
      const existing = schedules.find(({ name }) => name === values.name);
      if (existing) return editSchedule(existing, editsOf(values));
      return save(withEdits({ ...blank, name: values.name }, editsOf(values)));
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
  const edit = () => editSchedule(schedule).catch((error) => toast(errorText(error), "bad"));
  return actions(
    may("publish", schedule.channel) && button("Edit", edit, { kind: "quiet small", about: schedule.name }),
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

function lastEvents({ channel, last_time, last_seq, runs, last_run_seq }) {
  const toEvent = (text, seq) => (mayRead(channel) ? link(text, ["channels", channel, "events"], { seq }) : text);
  return [
    last_time === null ? runs === 0 && muted("–") : toEvent(timeText(last_time), last_seq),
    runs > 0 && detail(`${plural(runs, "run")} on request, last `, toEvent(`event ${last_run_seq}`, last_run_seq)),
  ];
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
          ["Schedule", expression, "wrapped"],
          ["Next", nextTimes, "wrapped"],
          ["Last", lastEvents],
          ["Fired", ({ fired }) => amount(fired), "number"],
          ["Missed", ({ missed }) => amount(missed), "number"],
          ["Overlapped", ({ overlapped }) => amount(overlapped), "number"],
          manages && ["Actions", scheduleActions, "buttons stacked"],
        ],
      }),
    );
  }
  return live({ signal, render, load: () => api.get(path`channels/${channel}/schedules`) });
}
