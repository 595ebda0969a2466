// What the TypeScript package of release f96c17d2 (0.5.0) offers beyond a67930a8, with its type.
// Nothing here runs: the test is that it compiles.

import { makeDelivery } from "aqueduct-client";
import type * as current from "aqueduct-client";
import type { Gives, Holds, Takes } from "./since_37c257e8.js";

type Time = Date | `-${string}` | `${number}-${number}-${string}` | `time:${string}`;
type Position = "new" | "all" | number | `last:${number}` | `seq:${number}` | Time;
type Interruption = "cancelled" | "lease_lost" | "timeout" | "stop";
type Handler = (job: current.QueueJob<Date>) => number | PromiseLike<number>;
type Queue = current.Queue<Date, number>;
type JobName = current.Accepted | string;

interface QueueOptions {
  keepResults?: string | number;
  qos?: current.Qos;
  channelQos?: current.Qos;
  update?: boolean;
}

interface QueueWorkOptions {
  concurrency?: number;
  signal?: AbortSignal;
  jobTimeoutMs?: number;
  interrupt?: boolean;
  stopTimeoutMs?: number;
  untilEmpty?: boolean;
  middleware?: readonly current.Middleware[];
}

export type Checks = [
  Holds<Takes<current.Position, Position>>,
  Holds<Takes<current.ProxyOptions, { start?: Position }>>,
  Holds<Takes<current.StreamOptions, { start?: Position; until?: Exclude<Position, "all"> | "now" }>>,
  Holds<Takes<current.WorkOptions, { interrupt?: boolean; stopTimeoutMs?: number }>>,
  Holds<Takes<current.QueueOptions, QueueOptions>>,
  Holds<Takes<current.QueueWorkOptions, QueueWorkOptions>>,
  Holds<Takes<current.QueueHandler, (job: current.QueueJob) => unknown>>,
  Holds<Takes<current.QueueHandler<Date, number>, Handler>>,
  Holds<Takes<current.QueueHandlers, Readonly<Record<string, Handler>>>>,
  Holds<Takes<current.QueueHandlers<Date, number>, Readonly<Record<string, Handler>>>>,
  Holds<Takes<current.Interruption, Interruption>>,
  Holds<Gives<current.Interruption, Interruption>>,
  Holds<Gives<current.Event, { acceptedAt?: Date }>>,
  Holds<Gives<current.Delivery, { interruption?: Interruption }>>,
  Holds<Gives<current.Job, { progress?: (value: unknown) => void }>>,
  Holds<Gives<current.QueueJob<Date>, current.Job<Date>>>,
  Holds<Gives<current.QueueJob, { signal: AbortSignal; progress: (value: unknown) => void }>>,
];

export function queues(client: current.Client, options: current.QueueOptions): [current.Queue, current.Queue<Date>, Queue] {
  return [client.queue("q"), client.queue<Date>("q"), client.queue<Date, number>("q", options)];
}

export function manage(queue: Queue): [string, Promise<void>, Promise<current.Backlog>] {
  return [queue.name, queue.ensure(), queue.backlog()];
}

export function enqueue(queue: Queue, data: Date, options: current.EventOptions): Promise<current.Accepted>[] {
  return [queue.enqueue(data), queue.enqueue(data, options)];
}

export function enqueueBatch(queue: Queue, jobs: Iterable<current.EventOptions & { data: Date }>): Promise<current.Accepted[]> {
  return queue.enqueueBatch(jobs);
}

export function work(queue: Queue, handler: Handler, options: current.QueueWorkOptions): Promise<void>[] {
  return [queue.work((job) => job.data.getTime()), queue.work(handler, options), queue.work({ due: handler }, options)];
}

export function result(queue: Queue, job: JobName, signal: AbortSignal): Promise<number>[] {
  return [queue.result(job), queue.result(job, {}), queue.result(job, { waitMs: 1000, signal })];
}

export function progress(queue: Queue, job: JobName): [Promise<unknown>, Promise<string | undefined>] {
  return [queue.progress(job), queue.progress<string>(job)];
}

export function cancel(queue: Queue, job: JobName): Promise<"waiting" | "running" | "ended"> {
  return queue.cancel(job);
}

export function delivery(acceptedAt: Date, interruption: Interruption): current.QueueJob<number> {
  return makeDelivery(1, { acceptedAt, interruption });
}
