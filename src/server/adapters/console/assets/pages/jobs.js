// A proxy's running, retrying and delayed jobs: look, retry, start, give up, cancel.

import { api } from "../lib/api.js";
import { count, duration, plural, visible } from "../lib/format.js";
import { readProgress } from "../lib/progress.js";
import { may, mayConsumeProxy, mayReadDeadLetters } from "../lib/rights.js";
import { go } from "../lib/route.js";
import { ask } from "../ui/dialog.js";
import { textField } from "../ui/fields.js";
import { actions, badge, button, card, detail, empty, link, muted, segmented } from "../ui/parts.js";
import { PAGE_ROWS, pageLink, table, tableFoot, wholeNumber } from "../ui/table.js";
import { identity } from "./identity.js";
import { proxyPath } from "./proxy-actions.js";

const STATES = ["running", "retrying", "delayed"];
const TONES = { running: "accent", retrying: "warn" };
const NOT_STOPPED = "The present worker is not stopped. If it hangs, restart it.";
const CANCELLED = {
  waiting: "was waiting, and is cancelled",
  running: "was running, and is cancelled",
  ended: "had already ended, so nothing was cancelled",
};

const chosenState = (query) => (STATES.includes(query.state) ? query.state : "");

/** The page of jobs that `query` selects, with their progress. */
export async function readJobs({ channel, name }, query) {
  const selection = { state: chosenState(query), from: wholeNumber(query.from), max: PAGE_ROWS };
  const page = await api.get(`${proxyPath(channel, name)}/jobs`, selection);
  return { ...page, progress: await readProgress(channel, page.jobs) };
}

/** The node answers 200 even if it has refused the job. */
async function change({ channel, name }, action, body) {
  const { refused } = await api.post(`${proxyPath(channel, name)}/jobs/${action}`, body);
  const error = refused[0]?.error;
  if (error) throw Object.assign(new Error(error.message), { hint: error.hint });
}

function retry(proxy, { seq, state }) {
  ask({
    title: `Retry job ${seq} now?`,
    text:
      state === "running"
        ? `Its lease ends, and the next free worker gets it, so it may run twice. ${NOT_STOPPED}`
        : "Its wait ends, and the next free worker gets it.",
    verb: "Retry",
    async run() {
      await change(proxy, "retry", { seqs: [seq] });
      return `Job ${seq} goes to the next free worker.`;
    },
  });
}

function start(proxy, { seq }) {
  ask({
    title: `Start job ${seq} now?`,
    text: "The event becomes due for all consumers of the channel.",
    verb: "Start",
    async run() {
      await change(proxy, "start", { seqs: [seq] });
      return `Job ${seq} is due.`;
    },
  });
}

function giveUp(proxy, { seq, state }) {
  const text = "It becomes a dead letter with its last error, and can be replayed from there.";
  ask({
    title: `Give up job ${seq}?`,
    text: state === "running" ? `${text} ${NOT_STOPPED}` : text,
    fields: textField("Reason", "reason", { help: "Optional. It is kept with the dead letter." }),
    verb: "Give up",
    danger: true,
    async run({ reason }) {
      await change(proxy, "give-up", { seqs: [seq], reason: reason || undefined });
      return `Job ${seq} is a dead letter.`;
    },
  });
}

function cancel({ channel, name }, { seq, state }) {
  const text = "It is skipped: it is not delivered again, and does not become a dead letter.";
  const handler = "Its handler is told only if the worker has the option interrupt, as those of a queue have.";
  ask({
    title: `Cancel job ${seq}?`,
    text: state === "running" ? `${text} ${handler}` : text,
    verb: "Cancel job",
    dismiss: "Keep job",
    danger: true,
    async run() {
      const { jobs } = await api.post(`${proxyPath(channel, name)}/jobs/cancel`, { seqs: [seq] });
      return `Job ${seq} ${CANCELLED[jobs[0].was]}.`;
    },
  });
}

function jobState({ state, running_ms, next_try_us, waits_for_room }) {
  if (waits_for_room) return [badge(state, "warn"), detail("its output channel is full")];
  const waitMs = (next_try_us ?? 0) / 1000 - Date.now();
  const next = waitMs > 0 ? `next try in ${duration(waitMs)}` : "waits for a worker";
  return [badge(state, TONES[state]), detail(state === "running" ? `for ${duration(running_ms)}` : next)];
}

const userText = (text) => (text === null ? muted("–") : visible(text));

function lastError({ last_error, suspect }) {
  return [userText(last_error), suspect && detail(badge("may kill its workers", "bad"))];
}

function jobActions(proxy, job) {
  const about = `job ${job.seq}`;
  return actions(
    may("manage", proxy.channel) && [
      job.state === "delayed"
        ? button("Start now", () => start(proxy, job), { kind: "quiet small", about })
        : button("Retry now", () => retry(proxy, job), { kind: "quiet small", about }),
      button("Give up", () => giveUp(proxy, job), { kind: "quiet small danger", about }),
    ],
    button("Cancel", () => cancel(proxy, job), { kind: "quiet small danger", about }),
  );
}

export function jobsCard(proxy, { activity, jobs, next, progress }, query) {
  const { channel, name } = proxy;
  const mayRead = mayConsumeProxy(channel, name);
  const mayCancel = may("publish", channel) || may("manage", channel);
  const from = wholeNumber(query.from);
  const states = [["", "All"], ...STATES.map((state) => [state, `${count(activity[state])} ${state}`])];
  const choose = (state) => go(["channels", channel, "proxies", name], { state });
  const event = ({ seq }) => (may("consume", channel) ? link(seq, ["channels", channel, "events"], { seq }) : seq);
  const about = (job) => [identity(job), progress.has(job.seq) && detail(`Progress: ${progress.get(job.seq)}`)];
  return card(
    { title: "Jobs", aside: segmented("State", states, chosenState(query), choose) },
    table({
      label: "Jobs",
      rows: jobs,
      key: ({ seq }) => seq,
      isChosen: ({ seq }) => seq === wholeNumber(query.seq),
      none: empty("No jobs", "An event is listed while it runs, or waits for a retry or its start time."),
      columns: [
        ["Job", event, "tight"],
        mayRead && ["Id", about, "wrapped"],
        ["State", jobState, "tight"],
        mayRead && ["Worker", ({ worker }) => userText(worker), "wrapped"],
        ["Age", ({ age_ms }) => duration(age_ms), "number"],
        // `attempts` also counts snoozes and releases, which use up no attempt.
        ["Attempts", (job) => count(job.failed_attempts + (job.state === "running" ? 1 : 0)), "number"],
        mayRead && ["Last error", lastError, "wrapped"],
        mayCancel && ["Actions", (job) => jobActions(proxy, job), "buttons"],
      ],
    }),
    tableFoot(
      plural(activity.failed_attempts, "failed attempt"),
      proxy.dead_lettered > 0 &&
        mayReadDeadLetters(channel) &&
        link("Its dead letters", ["channels", channel, "dead-letters"], { proxy: name }),
      (from > 0 || next !== null) && [
        pageLink("Oldest", from > 0 && { from: null }),
        pageLink("Newer", next !== null && { from: next }),
      ],
    ),
  );
}
