// Joins the attempts of concurrent calls into few requests.

import type { Outcome } from "./outcomes.js";
import { Cancellation } from "./signals.js";
import type { Slots } from "./slots.js";
import { nextTurn } from "./timers.js";

/** One caller's part of a request. */
export class Part<T> {
  /** Whether it has its outcome, or its caller has left. */
  isOver = false;
  readonly bytes: number;

  constructor(
    readonly text: string,
    readonly cancellation: Cancellation,
    private readonly resolve: (outcome: Outcome<T> | Promise<Outcome<T>>) => void,
  ) {
    this.bytes = Buffer.byteLength(text);
  }

  /** Gives the caller its outcome. */
  finish(outcome: Outcome<T> | Promise<Outcome<T>>): void {
    this.isOver = true;
    this.resolve(outcome);
  }
}

/** Makes one attempt for parts with the same key, and finishes each. */
type Send<T> = (key: string, parts: Part<T>[], cancellation: Cancellation) => Promise<void>;

interface Queue<T> {
  key: string;
  waiting: Set<Part<T>>;
  waitingBytes: number;
  requests: number;
  /** Whether one of the requests has yet to take its parts. */
  isPreparing: boolean;
}

const PARTS_MAX = 1_000;
/** The size of a joined request. nginx takes 1 MiB by default. */
export const BYTES_MAX = 512 * 1024;
/** The requests of one key that are under way. With more, each would carry fewer parts. */
const REQUESTS = 2;
/** The same while enough waits to fill a request. */
const FULL_REQUESTS = 8;

/** Sends a part in this turn of the event loop if few requests for its key are under way, and else with the next one. */
export class Joiner<T> {
  readonly #queues = new Map<string, Queue<T>>();

  constructor(
    private readonly slots: Slots,
    private readonly send: Send<T>,
  ) {}

  /** Makes one attempt for `text`, together with others of the same key. */
  attempt(key: string, text: string, cancellation: Cancellation): Promise<Outcome<T>> {
    const queue = this.#queues.get(key) ?? {
      key,
      waiting: new Set(),
      waitingBytes: 0,
      requests: 0,
      isPreparing: false,
    };
    this.#queues.set(key, queue);
    return new Promise((resolve) => {
      const part = new Part(text, cancellation, resolve);
      queue.waiting.add(part);
      queue.waitingBytes += part.bytes;
      cancellation.onCancel = () => remove(queue, part);
      this.#advance(queue);
    });
  }

  /** Removes the parts of one request that has yet to leave. The caller finishes them, or puts them back. */
  takeWaiting(key: string): Part<T>[] {
    const queue = this.#queues.get(key);
    return queue ? take(queue) : [];
  }

  /** Sends parts that were taken, unless their callers have left. */
  putBack(key: string, parts: Part<T>[]): void {
    for (const part of parts) {
      if (!part.cancellation.isCancelled) part.finish(this.attempt(key, part.text, part.cancellation));
    }
  }

  #advance(queue: Queue<T>): void {
    const isFull = queue.waiting.size >= PARTS_MAX || queue.waitingBytes >= BYTES_MAX;
    if (queue.waiting.size === 0) {
      if (queue.requests === 0) this.#queues.delete(queue.key);
    } else if (!queue.isPreparing && queue.requests < (isFull ? FULL_REQUESTS : REQUESTS)) {
      queue.isPreparing = true;
      queue.requests++;
      void nextTurn().then(() => this.slots.run(() => this.#request(queue)));
    }
  }

  async #request(queue: Queue<T>): Promise<void> {
    const parts = take(queue);
    queue.isPreparing = false;
    this.#advance(queue);
    const cancellation = new Cancellation();
    for (const part of parts) {
      part.cancellation.onCancel = () => {
        part.isOver = true;
        if (parts.every((each) => each.isOver)) cancellation.cancel();
      };
    }
    try {
      if (parts.length > 0) await this.send(queue.key, parts, cancellation);
    } catch (error) {
      parts.filter((part) => !part.isOver).forEach((part) => part.finish(Promise.reject(error)));
    }
    queue.requests--;
    this.#advance(queue);
  }
}

function take<T>(queue: Queue<T>): Part<T>[] {
  const parts: Part<T>[] = [];
  let bytes = 0;
  for (const part of queue.waiting) {
    bytes += part.bytes;
    if (parts.length === PARTS_MAX || (parts.length > 0 && bytes > BYTES_MAX)) break;
    parts.push(part);
    remove(queue, part);
  }
  return parts;
}

function remove<T>(queue: Queue<T>, part: Part<T>): void {
  if (queue.waiting.delete(part)) queue.waitingBytes -= part.bytes;
}
