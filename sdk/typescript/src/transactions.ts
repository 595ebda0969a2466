// Transactions: acknowledgements and events that take effect together or not at all.

import { createHash, randomUUID } from "node:crypto";
import { distinctText, given } from "./arguments.js";
import { repeat, type Attempt } from "./calls.js";
import { encodeFor, EVENTS_MAX } from "./cloud-events.js";
import type { Accepted, AddressedEvent } from "./events.js";
import { BYTES_MAX } from "./joiner.js";
import type { ToJson } from "./json.js";
import type { Nodes, Request, Send } from "./nodes.js";
import { isBadEvent, isFull, type Failure } from "./outcomes.js";
import { acceptedOf } from "./publisher.js";
import { pause, StopClock } from "./signals.js";
import { Slots } from "./slots.js";
import { nextTurn, now } from "./timers.js";

/** A delivery to acknowledge. */
export interface Ack {
  channel: string;
  proxy: string;
  token: string;
}

/** What a transaction has besides its events. */
export interface TransactionOptions {
  /** Deliveries that were pulled without `work`, which are acknowledged in the same step. */
  ack?: readonly Ack[];
  /**
   * A repeat under the same id changes nothing, and gets the first call's sequences as duplicates. By default random.
   * Events without an id get one from this, their position and the user's name, which takes one more request.
   * The same id with other data, types, subjects or keys is refused.
   */
  id?: string;
}

/** A finished job, with the events that its handler has published. */
interface Step {
  id: string;
  seq: number;
  ack: Ack;
  events: string[];
  /** Whether the last event is the job's result. */
  hasResult: boolean;
  expectsVersion: boolean;
  endedAt: number;
}

/** The refusal of a step. */
export interface Refusal extends Failure {
  isOfResult?: boolean;
}

/** A node's answer. In a repeat, `id` is the stored one if that differs, or null if the event is not retained. */
type Committed = { accepted: { seq: number; duplicate: boolean; id?: string | null }[] };

type Queued = Step & { finish: (refusal?: Refusal) => void };

/** The codes that say that a job is no longer this worker's. */
const NOT_OURS = ["already_settled", "fenced", "lease_ended", "unknown_proxy"];
const FULL_PAUSE_MS = 100;

function transaction(id: string, acks: readonly Ack[], events: string[]): Request {
  const body = `{"id":${JSON.stringify(id)},"ack":${JSON.stringify(acks)},"publish":[${events.join(",")}]}`;
  return { method: "POST", path: "/v1/transactions", body, expects: "accepted" };
}

/** An event id that is the same in each repeat of the transaction. */
function eventId(scope: string, position: number): string {
  return createHash("sha256").update(`${scope}/${position}`).digest("hex").slice(0, 32);
}

/** Sends a program's own transaction. */
export async function transact(
  send: Send,
  events: Iterable<AddressedEvent>,
  options?: TransactionOptions,
  toJson?: ToJson,
): Promise<Accepted[]> {
  const { ack = [], id: chosenId } = given(options, ["ack", "id"]);
  const id = distinctText("id", chosenId ?? randomUUID());
  const listed = [...events];
  let encoded = listed.map((event, index) => {
    if (!("data" in Object(event))) throw new TypeError(`publish[${index}] of the transaction has no field 'data'`);
    return encodeFor(event, toJson);
  });
  if (encoded.length === 0 && ack.length === 0) return [];
  const hasOwnId = listed.map((event) => event.id !== undefined && event.id !== null);
  if (chosenId !== undefined && hasOwnId.includes(false)) {
    // Each user has transaction ids of its own, but all share a channel's event ids.
    const caller = await send<{ name: string }>({ method: "GET", path: "/v1/whoami", expects: "name" });
    encoded = encoded.map((event, index) => {
      if (hasOwnId[index]) return event;
      // Not encoded again, because the program may have changed its data meanwhile.
      const derived = eventId(`${caller.name}/${id}`, index);
      return { id: derived, json: event.json.replace(event.id, derived) };
    });
  }
  const answer = send<Committed>(
    transaction(
      id,
      ack,
      encoded.map((event) => event.json),
    ),
  );
  const accepted = await acceptedOf(encoded, answer);
  if (chosenId === undefined) return accepted;
  // An earlier call may have given the events other ids.
  return (await answer).accepted.map(({ id }, index) =>
    id === undefined ? accepted[index] : { ...accepted[index], id: id ?? "" },
  );
}

/** Whether the event that is refused is a result. If a request is too large as a whole, its largest event is to blame. */
function isOfResult(steps: Step[], { at, status }: Failure): boolean {
  const events = steps.flatMap(({ events, hasResult }) =>
    events.map(({ length }, index) => ({ length, isResult: hasResult && index === events.length - 1 })),
  );
  if (at) return events[at.publish ?? -1]?.isResult ?? false;
  return status === 413 && (events.sort((a, b) => b.length - a.length)[0]?.isResult ?? false);
}

/** Commits a worker's steps. Those that end during one transaction share the next. */
export class Steps {
  readonly #queue: Queued[] = [];
  /** Steps that wait for room take turns here, where they delay no others. */
  readonly #resends = new Slots(1);
  readonly #stopClock: StopClock;
  #isSending = false;

  constructor(
    private readonly nodes: Nodes,
    private readonly stop: AbortSignal,
  ) {
    this.#stopClock = new StopClock(stop);
  }

  /** Resolves with the refusal, or without if the worker has nothing more to do for the job. It waits for room. */
  async commit(
    seq: number,
    ack: Ack,
    followUps: string[],
    expectsVersion: boolean,
    result?: string,
  ): Promise<Refusal | undefined> {
    const events = result ? [...followUps, result] : followUps;
    const step = {
      id: randomUUID(),
      seq,
      ack,
      events,
      hasResult: result !== undefined,
      expectsVersion,
      endedAt: now(),
    };
    const deadline = step.endedAt + this.nodes.timeoutMs;
    const mayWait = () => !this.stop.aborted || now() < deadline;
    let refusal = await new Promise<Refusal | undefined>((finish) => {
      this.#queue.push({ ...step, finish });
      if (!this.#isSending) void this.#sendAll();
    });
    while (refusal && isFull(refusal) && mayWait()) {
      this.nodes.log.warn({ message: refusal.problem.message, hint: "trying again" });
      await this.#resends.run(async () => {
        if (!mayWait()) return;
        refusal = await this.#call([step]);
        if (refusal && isFull(refusal)) await pause(FULL_PAUSE_MS);
      });
    }
    if (!refusal || !NOT_OURS.includes(refusal.problem.code)) return refusal;
    this.nodes.log.write(`event ${seq} is no longer this worker's: ${refusal.problem.message}`);
  }

  async #sendAll(): Promise<void> {
    this.#isSending = true;
    while (this.#queue.length > 0) {
      await nextTurn();
      await this.#send(this.#take());
    }
    this.#isSending = false;
  }

  #take(): Queued[] {
    const seqs = new Set<number>();
    let count = 0;
    let bytes = 0;
    for (const { seq, events, expectsVersion } of this.#queue) {
      count += events.length;
      for (const event of events) bytes += Buffer.byteLength(event);
      // Two deliveries of one event must not succeed together.
      if (seqs.size > 0 && (seqs.size === EVENTS_MAX || count > EVENTS_MAX || bytes > BYTES_MAX || seqs.has(seq)))
        break;
      // Its versions would not be compared with the events of the steps before it, and its conflict would delay others.
      if (expectsVersion && seqs.size > 0) break;
      seqs.add(seq);
      if (expectsVersion) break;
    }
    return this.#queue.splice(0, seqs.size);
  }

  async #send(steps: Queued[]): Promise<void> {
    const refusal = await this.#call(steps);
    // A channel that takes no result at all refuses those of its queue's other steps too.
    const isAlike = (step: Step) => step.hasResult && step.ack.channel === steps[0].ack.channel;
    const isOfAll = refusal?.isOfResult && !isBadEvent(refusal) && steps.every(isAlike);
    if (!refusal || isOfAll || steps.length === 1) return steps.forEach((step) => step.finish(refusal));
    // New ids are safe, because only one transaction can acknowledge an event.
    const middle = Math.ceil(steps.length / 2);
    await this.#send(steps.slice(0, middle));
    await this.#send(steps.slice(middle));
  }

  /** Repeats one transaction until the cluster answers or a stop has lasted too long, and returns its refusal. */
  async #call(steps: Step[]): Promise<Refusal | undefined> {
    const id = steps.length === 1 ? steps[0].id : randomUUID();
    const request = transaction(
      id,
      steps.map((step) => step.ack),
      steps.flatMap((step) => step.events),
    );
    const attempt: Attempt<Refusal | undefined> = async (cancellation) => {
      const outcome = await this.nodes.attempt<Committed>({ ...request, isShared: true }, cancellation);
      if (!("value" in outcome))
        return outcome.isFinal || isFull(outcome)
          ? { value: { ...outcome, isOfResult: isOfResult(steps, outcome) } }
          : outcome;
      this.#logDuplicates(steps, outcome.value);
      return { value: undefined };
    };
    const { endedAt } = steps[steps.length - 1];
    try {
      return await repeat(this.nodes, attempt, { stoppingMs: () => this.#stopClock.stoppingMs(endedAt) });
    } catch (error) {
      steps.forEach(({ seq }) =>
        this.nodes.log.write(`event ${seq} could not be settled: ${(error as Error).message}`),
      );
    }
  }

  #logDuplicates(steps: Step[], { accepted }: Committed): void {
    const sent = steps.flatMap(({ seq, events }) => events.map((json) => ({ seq, json })));
    sent.forEach(({ seq, json }, index) => {
      if (!accepted[index]?.duplicate) return;
      const { channel, event } = JSON.parse(json) as { channel: string; event: { id: string } };
      this.nodes.log.write(
        `event ${seq} has published '${event.id}' to '${channel}', where it is left out as a duplicate of event ${accepted[index].seq}`,
      );
    });
  }
}
