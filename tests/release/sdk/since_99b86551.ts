// What the TypeScript package of release 99b86551 (0.3.0) offers beyond 37c257e8, with its type.
// Nothing here runs: the test is that it compiles.

import { Client, makeDelivery } from "aqueduct-client";
import type * as current from "aqueduct-client";
import type { Delivery, EventOptions, Gives, Holds, Takes } from "./since_37c257e8.js";

interface AddressedEvent extends EventOptions {
  channel: string;
  data: unknown;
  at?: Date;
}

interface ScheduleOptions extends Omit<EventOptions, "id" | "delayMs"> {
  zone?: string;
  noOverlap?: boolean;
}

interface Ack {
  channel: string;
  proxy: string;
  token: string;
}

interface Job<T> extends Delivery<T> {
  signal?: AbortSignal;
  publish: (channel: string, data: unknown, options?: current.EventOptions) => void;
  readonly published: readonly AddressedEvent[];
}

export type Checks = [
  Holds<Takes<current.ClientOptions, { toJson?: (value: object) => unknown }>>,
  Holds<Takes<current.ProxyOptions, { update?: boolean }>>,
  Holds<Takes<current.WorkOptions, { jobTimeoutMs?: number; untilEmpty?: boolean }>>,
  Holds<Takes<current.EventOptions, { at?: Date }>>,
  Holds<Takes<current.NewEvent, { data: unknown; at?: Date }>>,
  Holds<Takes<current.AddressedEvent, AddressedEvent>>,
  Holds<Takes<current.ScheduleOptions, ScheduleOptions>>,
  Holds<Takes<current.Ack, Ack>>,
  Holds<Takes<current.TransactionOptions, { ack?: readonly Ack[]; id?: string }>>,
  Holds<Takes<current.LastOptions, { waitMs?: number; after?: number; signal?: AbortSignal }>>,
  Holds<Takes<current.SubjectsOptions, { types?: string | readonly string[]; filter?: string }>>,
  Holds<Takes<current.JobHandler, (job: Job<unknown>) => unknown>>,
  Holds<Takes<current.JobHandler<Date>, (job: Job<Date>) => unknown>>,
  Holds<Gives<current.Delivery, { signal?: AbortSignal }>>,
  Holds<Gives<current.Job, Job<unknown>>>,
  Holds<Gives<current.Job<Date>, Job<Date>>>,
  Holds<Gives<current.Backlog, { ready: number; leased: number; delayed: number }>>,
  Holds<Gives<current.Cancellation, { cancelled: number | null; forgotten: number | null; mayHaveBeenDelivered: boolean }>>,
];

export function ensure(client: Client, update: boolean): Promise<void> {
  return client.ensureChannel("c", { update });
}

export function backlog(client: Client): Promise<current.Backlog> {
  return client.backlog("c", "p");
}

export function schedule(client: Client, data: unknown, options: current.ScheduleOptions): Promise<void>[] {
  return [client.ensureSchedule("c", "n", "@daily"), client.ensureSchedule("c", "n", "@daily", data, options), client.removeSchedule("c", "n")];
}

export function transact(client: Client, events: Iterable<current.AddressedEvent>, options: current.TransactionOptions): Promise<current.Accepted[]>[] {
  return [client.transact(events), client.transact(events, options)];
}

export function cancel(client: Client): Promise<current.Cancellation> {
  return client.cancel("c", "s");
}

export function last(client: Client, options: current.LastOptions): Promise<current.Event<Date> | undefined>[] {
  return [client.last("c", "s"), client.last<Date>("c", "s", options)];
}

export function subjects(client: Client, options: current.SubjectsOptions): AsyncGenerator<current.Event<Date>>[] {
  return [client.subjects("c"), client.subjects<Date>("c", options)];
}

export function work(client: Client, handler: current.JobHandler<Date>, options: current.EventOptions): Promise<void>[] {
  return [client.work("c", "p", handler), client.work("c", "p", (job) => job.publish("c", job.data, options))];
}

export class Subclass extends Client {
  override work<T = unknown>(channel: string, proxy: string, handler: current.JobHandler<T>, options?: current.WorkOptions): Promise<void> {
    return super.work(channel, proxy, handler, options);
  }
}

export function deliveries(data: Date, signal: AbortSignal): current.Job<Date>[] {
  return [
    makeDelivery(data),
    makeDelivery(data, { seq: 1, id: "id", source: "source", type: "type", subject: "s", key: "k", attributes: { n: 1 } }),
    makeDelivery<Date>(data, { delivery: 2, maybeRedelivered: true, fencing: 1, signal }),
  ];
}

export function mocks(job: current.Job<never>): Client["work"][] {
  const call = (...[, , handler]: Parameters<Client["work"]>) => handler(job);
  call("c", "p", () => {});
  return [async (_channel, _proxy, handler) => void handler(job)];
}
