// The results of jobs. Each is the last event whose subject is the job's id, in a channel with `keep_last`.

import { channelPath } from "./addresses.js";
import { checkType, distinctText, given } from "./arguments.js";
import { call } from "./calls.js";
import { encode, type Listed } from "./cloud-events.js";
import { AqueductError, JobFailed } from "./errors.js";
import type { Accepted, Job } from "./events.js";
import type { JobFields } from "./log.js";
import type { Nodes, Request, Send } from "./nodes.js";
import type { Publisher } from "./publisher.js";
import { propertiesOf, reportRequest } from "./settings.js";
import { pause } from "./signals.js";
import { last } from "./subjects.js";
import { now } from "./timers.js";

/** How to wait for a result. */
export interface ResultOptions {
  /** How long to wait: 0. */
  waitMs?: number;
  /** The channel of a job that is given by its id. Without it, only a failure that a worker has seen is noticed. */
  channel?: string;
  /** The proxy whose failure counts, if the job's channel has several. */
  proxy?: string;
  /** Ends the call, which then throws the signal's reason. */
  signal?: AbortSignal;
}

/** What has become of an event at one proxy. */
interface Fate {
  state: string;
  cause: string;
  reason: string;
  dead_letter?: { reason: string };
  replay_state?: string;
}

type Explained = { seq: number; proxies: Fate[] };

const RESULT = "aqueduct.result";
const FAILURE = "aqueduct.failure";
const FAILED_STATES = ["dead_lettered", "expired", "discarded", "skipped"];
/** A caller that waits asks at this interval whether the job has failed without a worker's word. */
const EXPLAIN_MS = 1_000;
const SETTLING_PAUSE_MS = 50;

const channels = new WeakMap<Accepted, string>();

/** Remembers the channel of an event, for `result`. */
export function acceptedIn(channel: string, accepted: Accepted): Accepted {
  channels.set(accepted, channel);
  return accepted;
}

function explainRequest(channel: string, event: { seq: string } | { id: string }, proxy?: string): Request {
  return {
    method: "GET",
    path: `${channelPath(channel)}/explain?${new URLSearchParams({ ...event, ...(proxy && { proxy }) })}`,
    expects: "proxies",
  };
}

/** Why a job has failed, if it has, and no proxy may still run it. */
function failureOf(fates: Fate[]): string | undefined {
  const isIn = (states: string[], fate: Fate) => states.includes(fate.replay_state ?? fate.state);
  if (fates.some((fate) => isIn(["waiting", "in_flight"], fate) || fate.cause === "changed")) return undefined;
  const failed = fates.find((fate) => isIn(FAILED_STATES, fate));
  return failed?.dead_letter?.reason ?? failed?.reason;
}

/** Keeps the results of one worker. */
export class ResultWriter {
  constructor(
    private readonly nodes: Nodes,
    private readonly publisher: Publisher,
    private readonly channel: string,
  ) {}

  /** Refuses a channel that would not keep them. */
  async check(stop: AbortSignal): Promise<void> {
    try {
      const request = reportRequest(`${channelPath(this.channel)}/qos`);
      if (propertiesOf(await call(this.nodes, request, { signal: stop, isEndless: true })).keep_last) return;
    } catch (error) {
      if (stop.aborted) return;
      throw error;
    }
    const message = `channel '${this.channel}' cannot keep results, because it lacks keep_last`;
    throw new AqueductError({ code: "bad_request", message, hint: "give it the qos { keep_last: true }" });
  }

  /** Adds a handler's value to the events that are accepted with the job's acknowledgement. */
  add(job: Job, value: unknown): void {
    job.publish(this.channel, value ?? null, { type: RESULT, subject: job.id });
  }

  /** Publishes the job's failure if it has become a dead letter. Only the cluster knows, since a snooze is a delivery too. */
  async publishFailure(job: JobFields): Promise<void> {
    const explain = async () =>
      (await call<Explained>(this.nodes, explainRequest(job.channel, { seq: String(job.seq) }, job.proxy))).proxies;
    const end = now() + this.nodes.timeoutMs;
    try {
      let fates = await explain();
      while (fates.some(({ cause }) => cause === "settling" || cause === "changed") && now() < end)
        fates = await pause(SETTLING_PAUSE_MS).then(explain);
      const reason = failureOf(fates);
      if (reason !== undefined)
        await this.publisher.publish(channelPath(this.channel), encode({ reason }, { type: FAILURE, subject: job.id }));
    } catch (error) {
      this.nodes.log.write(`the failure of event ${job.seq} could not be kept as its result`, error, job);
    }
  }
}

/** The result of a job in the channel at `path`, as soon as it has one. */
export async function result<T>(
  nodes: Nodes,
  send: Send,
  path: string,
  job: Accepted | string,
  options?: ResultOptions,
): Promise<T> {
  const accepted = typeof job === "object" && job !== null && "id" in job ? job : undefined;
  const {
    waitMs = 0,
    channel = accepted && channels.get(accepted),
    proxy,
    signal,
  } = given(options, ["waitMs", "channel", "proxy", "signal"]);
  checkType("waitMs", waitMs, "number");
  const end = now() + waitMs;
  let id = distinctText("the job's id", accepted?.id ?? job);
  let seq = accepted?.seq;
  let refusal: AqueductError | undefined;

  /** The caller may lack the right to read the job, and the channel may retain it no more. */
  async function ask<A>(request: Request): Promise<A | undefined> {
    try {
      return await send<A>(request, signal);
    } catch (error) {
      if (!(error instanceof AqueductError && [400, 403, 404, 410].includes(error.status ?? 0))) throw error;
      refusal = error;
    }
  }

  async function failure(): Promise<string | undefined> {
    if (!channel || refusal?.status === 403) return undefined;
    refusal = undefined;
    const explained = await ask<Explained>(explainRequest(channel, seq ? { seq: String(seq) } : { id }, proxy));
    seq ??= explained?.seq;
    return explained && failureOf(explained.proxies);
  }

  // Under `keep_first`, the job that runs is an earlier one with another id.
  if (accepted?.duplicate && channel && seq) {
    id =
      (await ask<Listed>({ method: "GET", path: `${channelPath(channel)}/events/${seq}`, expects: "event" }))?.event
        .id ?? id;
  }
  do {
    let event = await last(nodes, send, path, id, { waitMs: Math.min(end - now(), EXPLAIN_MS), signal });
    const reason = event ? undefined : await failure();
    // Another proxy's worker may have finished the job meanwhile.
    if (reason !== undefined) event = await last(nodes, send, path, id, { signal });
    if (event?.type === FAILURE) throw new JobFailed(id, String(Object(event.data).reason));
    if (event) return event.data as T;
    if (reason !== undefined) throw new JobFailed(id, reason);
  } while (now() < end);
  const unknown = refusal ? `, and whether it has failed is unknown: ${refusal.message}` : "";
  throw new DOMException(`the job '${id}' has no result after ${waitMs} ms${unknown}`, "TimeoutError");
}
