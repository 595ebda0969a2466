// A proxy's jobs in each state: look, retry, start, give up, cancel.

import { api } from "../lib/api.js";
import { ago, count, duration, plural, visible } from "../lib/format.js";
import { SYSTEM_CHANNEL, isDeadLetterChannel, may, mayConsumeProxy } from "../lib/rights.js";
import { go } from "../lib/route.js";
import { ask } from "../ui/dialog.js";
import { h } from "../ui/dom.js";
import { textField } from "../ui/fields.js";
import { actions, badge, button, card, detail, empty, link, meter, muted, note, padded, segmented } from "../ui/parts.js";
import { PAGE_ROWS, pageLink, table, tableFoot, wholeNumber } from "../ui/table.js";
import { lettersPath, replay } from "./dead-letters.js";
import { identity, nameOf } from "./identity.js";
import { proxyPath } from "./proxy-actions.js";
import { showFailure } from "./stack-trace.js";

const STATES = ["waiting", "delayed", "running", "retrying", "spent", "finished", "dead"];
const TONES = { running: "accent", retrying: "warn", finished: "good" };
const NOT_STOPPED = "The worker of a queue interrupts its handler, and any other goes on. If it hangs, restart it.";
const CANCELLED = {
  waiting: "was waiting, and is cancelled",
  running: "was running, and is cancelled",
  ended: "had already ended, so nothing was cancelled",
};

const chosenState = (query) => (STATES.includes(query.state) ? query.state : "");

const isOrdinary = (channel) => channel !== SYSTEM_CHANNEL && !isDeadLetterChannel(channel);

/** The proxy's `dead_letter_channel`, if it has one. */
const letterChannelOf = ({ properties }) => properties.find(({ property }) => property === "dead_letter_channel")?.own;

/** Null for a user that may not list them. */
async function readLetters({ channel, name }, from, max) {
  if (!isOrdinary(channel)) return null;
  if (!mayConsumeProxy(channel, name) && !may("manage", channel)) return null;
  return api.get(lettersPath(channel), { proxy: name, from, max });
}

/** The page of jobs that `query` selects. Without a state, waiting jobs follow the other pending ones. */
export async function readJobs(proxy, query) {
  const state = chosenState(query);
  const from = wholeNumber(query.from);
  const list = (state, from, max) => api.get(`${proxyPath(proxy.channel, proxy.name)}/jobs`, { state, from, max });
  const isDead = state === "dead";
  const [page, dead] = await Promise.all([
    isDead ? list("", 0, 1) : list(state, from, PAGE_ROWS),
    isDead ? readLetters(proxy, from, PAGE_ROWS) : readLetters(proxy, 0, 1),
  ]);
  const room = PAGE_ROWS - page.jobs.length;
  if (state === "" && page.next === null && room > 0 && page.activity.waiting > 0) {
    const { jobs } = await list("waiting", from, room);
    page.jobs.push(...jobs.filter(({ seq }) => !page.jobs.some((job) => job.seq === seq)));
  }
  return { ...page, dead };
}

const named = ({ channel, name }, job) => `job ${nameOf(job)} of ${channel}/${name}`;

/** The node answers 200 even if it has refused the job. */
async function change({ channel, name }, action, body) {
  const { refused } = await api.post(`${proxyPath(channel, name)}/jobs/${action}`, body);
  const error = refused[0]?.error;
  if (error) throw Object.assign(new Error(error.message), { hint: error.hint });
}

/** The forecast of an action that ends the job's attempt. One may begin while the question is open. */
function endedAttempt({ channel, name }, seq, message) {
  return async () => {
    const { jobs } = await api.get(`${proxyPath(channel, name)}/jobs`, { state: "running", from: seq, max: 1 });
    if (jobs[0]?.seq !== seq) return [];
    return [{ warnings: [{ message, hint: NOT_STOPPED }], losses: [{ kind: "attempt", name: jobs[0].attempts }] }];
  };
}

function retry(proxy, job) {
  const { seq } = job;
  ask({
    title: `Retry ${named(proxy, job)} now?`,
    text: "The next free worker gets it.",
    verb: "Retry",
    forecast: endedAttempt(proxy, seq, "it is running, and its lease ends, so it may run twice"),
    async run() {
      await change(proxy, "retry", { seqs: [seq] });
      return `Job ${nameOf(job)} goes to the next free worker.`;
    },
  });
}

function start(proxy, job) {
  ask({
    title: `Start ${named(proxy, job)} now?`,
    text: "The event becomes due for all consumers of the channel.",
    verb: "Start",
    async run() {
      await change(proxy, "start", { seqs: [job.seq] });
      return `Job ${nameOf(job)} is due.`;
    },
  });
}

function giveUp(proxy, job) {
  const { seq } = job;
  const target = letterChannelOf(proxy);
  ask({
    title: `Give up ${named(proxy, job)}?`,
    text: target
      ? `It goes to ${target}, the dead_letter_channel of this proxy, unless that has no proxy or no room.`
      : "It becomes a dead letter with its last error, and can be replayed from there. " +
        "If the dead letters have reached a limit that was set for them, the oldest one is deleted for it.",
    forecast: endedAttempt(proxy, seq, "it is running, and its lease ends"),
    fields: textField("Reason", "reason", { help: "Optional. It is kept with the dead letter." }),
    verb: "Give up",
    danger: true,
    async run({ reason }) {
      await change(proxy, "give-up", { seqs: [seq], reason: reason || undefined });
      return `Job ${nameOf(job)} is a dead letter.`;
    },
  });
}

/** The node cuts a long id, and ends it with an ellipsis. */
const hasWholeId = ({ id }) => Boolean(id) && !id.endsWith("…");

/** A sequence needs `manage`, and so does the proxy of a bridge. Only a user that may read a job sees its id. */
function mayCancel({ channel, name }, job) {
  if (!isOrdinary(channel)) return false;
  return may("manage", channel) || (may("publish", channel) && hasWholeId(job) && !name.startsWith("bridge."));
}

function cancel({ channel, name }, job) {
  const { seq, state, id } = job;
  const text = "It is skipped: it is not delivered again, and does not become a dead letter.";
  const handler = "Its handler is told only if the worker has the option interrupt, as those of a queue have.";
  ask({
    title: `Cancel ${named({ channel, name }, job)}?`,
    text: state === "running" ? `${text} ${handler}` : text,
    verb: "Cancel job",
    dismiss: "Keep job",
    danger: true,
    async run() {
      // An id alone would cancel all pending jobs that have it.
      const chosen = hasWholeId(job) ? { id, seq } : { seqs: [seq] };
      const { jobs } = await api.post(`${proxyPath(channel, name)}/jobs/cancel`, chosen);
      return `Job ${nameOf(job)} ${CANCELLED[jobs[0]?.was ?? "ended"]}.`;
    },
  });
}

function jobState({ state, running_ms, next_try_us, waits_for_room, stuck }) {
  if (waits_for_room) return [badge(state, "warn"), detail("its output channel is full")];
  if (stuck) return [badge("stuck", "bad"), detail(`running for ${duration(running_ms)}`)];
  if (state === "spent") return [badge(state, "bad"), detail("waits for room among the dead letters")];
  if (state === "waiting" || state === "finished") return badge(state, TONES[state]);
  const waitMs = (next_try_us ?? 0) / 1000 - Date.now();
  const next = waitMs > 0 ? `${state === "delayed" ? "starts" : "next try"} in ${duration(waitMs)}` : "waits for a worker";
  return [badge(state, TONES[state]), detail(state === "running" ? `for ${duration(running_ms)}` : next)];
}

const userText = (text) => (text === null ? muted("–") : visible(text));

function failure(proxy, job, error) {
  const show = () => showFailure(proxy, job, error);
  return [h("div", {}, visible(error)), button("Stack trace", show, { kind: "quiet small", about: `job ${job.seq}` })];
}

function lastError(proxy, { id, seq, last_error, suspect }) {
  if (last_error === null) return muted("–");
  return [failure(proxy, { id, seq }, last_error), suspect && detail(badge("may kill its workers", "bad"))];
}

function about(job) {
  const { progress, progress_percent: done } = job;
  const attributes = { role: "progressbar", "aria-label": `Progress of job ${job.seq}`, "aria-valuenow": done };
  return [
    identity(job),
    done !== undefined && h("div", attributes, meter(done / 100, `${done}%`)),
    progress !== undefined && detail(`Progress: ${visible(progress)}`),
  ];
}

function jobActions(proxy, job) {
  const about = `job ${job.seq}`;
  return actions(
    may("manage", proxy.channel) && job.state !== "spent" && [
      job.state === "delayed" && button("Start now", () => start(proxy, job), { kind: "quiet small", about }),
      (job.state === "running" || job.state === "retrying") &&
        button("Retry now", () => retry(proxy, job), { kind: "quiet small", about }),
      button("Give up", () => giveUp(proxy, job), { kind: "quiet small danger", about }),
    ],
    mayCancel(proxy, job) && button("Cancel", () => cancel(proxy, job), { kind: "quiet small danger", about }),
  );
}

const eventLink = (channel, seq) =>
  may("consume", channel) ? link(seq, ["channels", channel, "events"], { before: seq + 1, seq }) : seq;

function jobTable(proxy, jobs, query) {
  const { channel, name } = proxy;
  const state = chosenState(query);
  const mayRead = mayConsumeProxy(channel, name);
  const hasActions = may("manage", channel) || jobs.some((job) => mayCancel(proxy, job));
  const hasAttempts = ["", "running", "retrying", "spent"].includes(state);
  const age = (job) => (job.state === "finished" && job.age_ms === 0 ? muted("–") : duration(job.age_ms));
  return table({
    label: "Jobs",
    rows: jobs,
    key: ({ seq }) => seq,
    isChosen: ({ seq }) => seq === wholeNumber(query.seq),
    none: empty("No jobs", `No job of this proxy is ${state || "pending"}${query.from ? " from here on" : ""}.`),
    columns: [
      ["Job", ({ seq }) => eventLink(channel, seq), "tight"],
      mayRead && ["Id", about, "wrapped"],
      ["State", jobState, "tight"],
      mayRead && hasAttempts && ["Worker", ({ worker }) => userText(worker), "wrapped"],
      ["Age", age, "number"],
      // `attempts` also counts snoozes and releases, which use up no attempt.
      hasAttempts && ["Attempts", (job) => count(job.failed_attempts + (job.state === "running" ? 1 : 0)), "number"],
      mayRead && hasAttempts && ["Last error", (job) => lastError(proxy, job), "wrapped"],
      hasActions && state !== "finished" && ["Actions", (job) => jobActions(proxy, job), hasAttempts ? "buttons stacked" : "buttons"],
    ],
  });
}

function deadTable(proxy, letters, from) {
  const { channel, name } = proxy;
  const mayRead = mayConsumeProxy(channel, name);
  const replayButton = ({ id, seq, origin_seq }) => {
    const onclick = () => replay(channel, { seqs: [seq] }, named(proxy, { id, seq: origin_seq }), () => {});
    return button("Replay", onclick, { kind: "quiet small", about: `job ${origin_seq}` });
  };
  return table({
    label: "Jobs",
    rows: letters,
    key: ({ seq }) => `dead ${seq}`,
    none: empty("No jobs", `No job of this proxy is a dead letter${from > 0 ? " from here on" : ""}.`),
    columns: [
      ["Job", ({ seq, origin_seq }) => link(origin_seq, ["channels", channel, "dead-letters"], { from: seq, seq }), "tight"],
      mayRead && ["Id", identity, "wrapped"],
      ["Given up", ({ age_ms }) => muted(ago(age_ms)), "number"],
      ["Attempts", ({ attempts }) => count(attempts), "number"],
      mayRead && ["Last error", ({ id, origin_seq: seq, reason }) => failure(proxy, { id, seq }, reason), "wrapped"],
      may("manage", channel) && ["Actions", (letter) => actions(replayButton(letter)), "buttons"],
    ],
  });
}

/** The dead jobs, or why they are not listed here. */
function deadJobs(proxy, dead, from) {
  const target = letterChannelOf(proxy);
  const elsewhere = target && [
    "This proxy has a dead_letter_channel, so its dead jobs go to ",
    link(target, ["channels", target, "events"]),
    ". They stay here only if that channel has no proxy or no room.",
  ];
  if (dead?.letters.length > 0) return [elsewhere && padded(note("warn", elsewhere)), deadTable(proxy, dead.letters)];
  if (elsewhere) return empty("Dead jobs are in another channel", elsewhere);
  if (dead) return deadTable(proxy, [], from);
  if (!isOrdinary(proxy.channel)) return empty("No jobs", "This channel keeps no dead letters.");
  return empty("Dead jobs are not shown", "You need the consume or the manage right to list them.");
}

export function jobsCard(proxy, { activity, finished, dead, jobs, next }, query) {
  const { channel, name } = proxy;
  const state = chosenState(query);
  const from = wholeNumber(query.from);
  const counts = { ...activity, finished, dead: letterChannelOf(proxy) ? undefined : dead?.matched };
  if (activity.spent === 0 && state !== "spent") delete counts.spent;
  const known = STATES.filter((state) => counts[state] !== undefined);
  const states = [["", "All pending"], ...known.map((state) => [state, `${count(counts[state])} ${state}`])];
  if (counts.dead === undefined && isOrdinary(channel)) states.push(["dead", "Dead"]);
  const choose = (state) => go(["channels", channel, "proxies", name], { state });
  const more = state === "dead" ? dead?.next : next;
  const [first, further] = state === "finished" ? ["Newest", "Older"] : ["Oldest", "Newer"];
  const hidesWaiting = state === "" && jobs.filter((job) => job.state === "waiting").length < activity.waiting;
  return card(
    { title: "Jobs", aside: segmented("State", states, state, choose) },
    state === "dead" ? deadJobs(proxy, dead, from) : jobTable(proxy, jobs, query),
    tableFoot(
      plural(activity.failed_attempts, "failed attempt"),
      hidesWaiting && link("All waiting jobs", ["channels", channel, "proxies", name], { state: "waiting" }),
      dead?.matched > 0 && link("Its dead letters", ["channels", channel, "dead-letters"], { proxy: name }),
      (from > 0 || more > 0) && [
        pageLink(first, from > 0 && { from: null }),
        pageLink(further, more > 0 && { from: more }),
      ],
    ),
  );
}
