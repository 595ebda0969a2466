// What the TypeScript package of release a67930a8 (0.4.0) offers beyond 99b86551, with its type.
// Nothing here runs: the test is that it compiles.

import { JobFailed, Snooze } from "aqueduct-client";
import type * as current from "aqueduct-client";
import { MemoryClient, type DeadLetter } from "aqueduct-client/testing";
import type { Gives, Holds, Takes } from "./since_37c257e8.js";

interface JobFields {
  channel: string;
  proxy: string;
  type: string;
  id: string;
  attempt: number;
  seq: number;
}

interface Schedule {
  name: string;
  schedule: string;
  zone: string;
  noOverlap: boolean;
  deadlineMs?: number;
  paused: boolean;
  next: Date[];
  fired: number;
  missed: number;
  overlapped: number;
  lastSeq: number | null;
}

type Log = (message: string, cause?: unknown, job?: JobFields) => void;
type Handler = (job: current.Job<Date>) => unknown;
type Handlers = Readonly<Record<string, Handler>>;
type Middleware = (job: current.Job, next: (job?: current.Job) => Promise<unknown>) => unknown;

export type Checks = [
  Holds<Takes<current.ClientOptions, { log?: Log }>>,
  Holds<Takes<current.WorkOptions, { middleware?: readonly Middleware[]; results?: string }>>,
  Holds<Takes<current.ScheduleOptions, { deadlineMs?: number }>>,
  Holds<Takes<current.CancelOptions, { pending?: boolean }>>,
  Holds<Takes<current.ResultOptions, { waitMs?: number; channel?: string; proxy?: string; signal?: AbortSignal }>>,
  Holds<Takes<current.Handlers, Handlers>>,
  Holds<Takes<current.Middleware, Middleware>>,
  Holds<Takes<current.WorkSource, readonly [string, string, Handler | Handlers]>>,
  Holds<Gives<current.JobFields, JobFields>>,
  Holds<Gives<current.Schedule, Schedule>>,
  Holds<Gives<current.Cancellation, { pending?: number[] }>>,
  Holds<Gives<DeadLetter, { event: current.Event; proxy: string; reason: string }>>,
  Holds<Gives<DeadLetter<Date>, { event: current.Event<Date> }>>,
];

export const logging: current.ClientOptions = { log: (_message, _cause, job) => job satisfies JobFields | undefined };

export function schedules(client: current.Client): [Promise<current.Schedule[]>, Promise<void>, Promise<void>, Promise<number>] {
  return [client.schedules("c"), client.pauseSchedule("c", "n"), client.resumeSchedule("c", "n"), client.runSchedule("c", "n")];
}

export function cancel(client: current.Client, options: current.CancelOptions): Promise<current.Cancellation> {
  return client.cancel("c", "s", options);
}

export function work(client: current.Client, handlers: current.Handlers, options: current.WorkOptions): Promise<void>[] {
  const byType = client.work("c", "p", { due: (job: current.Job<Date>) => job.data.getTime(), other: (job) => job.seq });
  return [byType, client.work("c", "p", handlers), client.work("c", "p", handlers, options)];
}

export function workMany(client: current.Client, sources: Iterable<current.WorkSource>, options: current.WorkOptions): Promise<void>[] {
  return [client.workMany(sources), client.workMany(sources, options), client.workMany([["c", "p", (job) => job.seq]])];
}

export function result(client: current.Client, job: current.Accepted | string, options: current.ResultOptions): Promise<Date>[] {
  return [client.result("r", job), client.result<Date>("r", job, options)];
}

export function errors(failed: JobFailed, snooze: Snooze): [Error[], string[], number] {
  return [[new JobFailed("id", "reason"), new Snooze(1000)], [failed.id, failed.reason], snooze.afterMs];
}

export function memoryClients(options: { log?: Log; toJson?: (value: object) => unknown }): current.Client[] {
  return [new MemoryClient(), new MemoryClient(options), new MemoryClient({ log: options.log, toJson: options.toJson })];
}

export function inspect(client: MemoryClient): [current.Event[], current.Event<Date>[], DeadLetter[], DeadLetter<Date>[]] {
  client.advance(1000);
  return [client.events("c"), client.events<Date>("c"), client.deadLetters("c"), client.deadLetters<Date>("c")];
}
