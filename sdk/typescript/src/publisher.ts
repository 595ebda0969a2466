// Publishing, with concurrent events joined into one request.

import { repeat, type Attempt } from "./calls.js";
import type { Encoded } from "./cloud-events.js";
import { OutcomeUnknown, type Problem } from "./errors.js";
import type { Accepted } from "./events.js";
import { Joiner, type Part } from "./joiner.js";
import type { Nodes, Request } from "./nodes.js";
import { isFull, type Outcome } from "./outcomes.js";
import type { Cancellation } from "./signals.js";
import type { Slots } from "./slots.js";

type Stored = Omit<Accepted, "id">;
type Published = { accepted: Stored[] };

/** The statuses with which one event can get a whole request refused. */
const REFUSALS_OF_ONE = [400, 409, 413];

/** Publishes the events of one client. */
export class Publisher {
  readonly #joiner: Joiner<Stored>;

  constructor(
    private readonly nodes: Nodes,
    slots: Slots,
  ) {
    this.#joiner = new Joiner(slots, (path, parts, cancellation) => this.#send(path, parts, cancellation));
  }

  /** Publishes an event to the channel at `path`. */
  async publish(path: string, { id, json }: Encoded): Promise<Accepted> {
    try {
      const { seq, duplicate } = await repeat(this.nodes, (cancellation) =>
        this.#joiner.attempt(path, json, cancellation),
      );
      return { id, seq, duplicate };
    } catch (error) {
      throw withIds(error, [id]);
    }
  }

  /** Publishes an event that does not wait for room: a full channel refuses it at once. */
  async offer(path: string, { json }: Encoded, signal: AbortSignal): Promise<void> {
    const attempt: Attempt<Stored> = async (cancellation) => {
      const outcome = await this.#joiner.attempt(path, json, cancellation);
      return "problem" in outcome && isFull(outcome) ? { ...outcome, isFinal: true } : outcome;
    };
    await repeat(this.nodes, attempt, { signal, outlastsToken: true });
  }

  /** Publishes events in a request of their own, which `send` repeats. */
  async publishBatch(
    path: string,
    events: Encoded[],
    send: (request: Request) => Promise<Published>,
  ): Promise<Accepted[]> {
    return await acceptedOf(
      events,
      send(
        batchRequest(
          path,
          events.map((event) => event.json),
        ),
      ),
    );
  }

  /** Gives each event its own outcome. Only events that were certainly not taken are sent a second time. */
  async #send(path: string, all: Part<Stored>[], cancellation: Cancellation): Promise<void> {
    const parts = all.filter((part) => !part.isOver);
    if (parts.length === 0) return;
    const texts = parts.map((part) => part.text);
    const request = parts.length === 1 ? eventsRequest(path, "cloudevents", texts[0]) : batchRequest(path, texts);
    request.isShared = true;
    const outcome: Outcome<Published> = await this.nodes.attempt(request, cancellation);
    if ("value" in outcome)
      return parts.forEach((part, index) => part.finish({ value: outcome.value.accepted[index] }));
    const results = outcome.results as (Stored | { error: Problem })[] | undefined;
    const hasResults = results?.length === parts.length;
    const mayBlameOne = outcome.isFinal && REFUSALS_OF_ONE.includes(outcome.status ?? 0);
    if (parts.length === 1 || !(hasResults || mayBlameOne)) return parts.forEach((part) => part.finish(outcome));
    for (const [index, result] of (hasResults ? results : []).entries()) {
      if (!("error" in result)) parts[index].finish({ value: result });
      else if (result.error.code === "unknown")
        parts[index].finish({ ...outcome, problem: result.error, results: [result] });
    }
    if (hasResults && parts.some((part) => part.isOver)) return this.#send(path, parts, cancellation);
    const middle = Math.ceil(parts.length / 2);
    await this.#send(path, parts.slice(0, middle), cancellation);
    await this.#send(path, parts.slice(middle), cancellation);
  }
}

/** Adds the ids of the events to the outcome of their request. */
export async function acceptedOf(
  events: Encoded[],
  answer: Promise<Published & { repeated?: true }>,
): Promise<Accepted[]> {
  try {
    const { accepted, repeated } = await answer;
    return accepted.map(({ seq, duplicate }, index) => ({
      id: events[index].id,
      seq,
      duplicate: repeated ?? duplicate,
    }));
  } catch (error) {
    throw withIds(
      error,
      events.map((event) => event.id),
    );
  }
}

function eventsRequest(path: string, media: string, body: string): Request {
  return {
    method: "POST",
    path: `${path}/events`,
    headers: { "content-type": `application/${media}+json` },
    body,
    expects: "accepted",
  };
}

function batchRequest(path: string, events: string[]): Request {
  return eventsRequest(path, "cloudevents-batch", `[${events.join(",")}]`);
}

function withIds(error: unknown, ids: string[]): unknown {
  if (error instanceof OutcomeUnknown) error.ids = ids;
  return error;
}
