// Every name and argument of the TypeScript package of release 37c257e8 (0.2.0), with its type.
// Nothing here runs: the test is that it compiles.

import { AqueductError, Client, GiveUp, LongNumber, OutcomeUnknown, Retry } from "aqueduct-client";
import type * as current from "aqueduct-client";

type Qos = Record<string, string | number | boolean>;

interface ClientOptions {
  token?: string;
  ca?: string | Uint8Array;
  timeoutMs?: number;
  log?: (message: string, cause?: unknown) => void;
}

interface Selection {
  start?: "new" | "all" | number;
  types?: string | readonly string[];
  filter?: string;
}

interface ProxyOptions extends Selection {
  qos?: Qos;
}

interface StreamOptions extends Selection {
  signal?: AbortSignal;
}

interface WorkOptions {
  concurrency?: number;
  signal?: AbortSignal;
}

export interface EventOptions {
  type?: string;
  id?: string;
  source?: string;
  subject?: string;
  key?: string;
  priority?: number;
  delayMs?: number;
  expiresInMs?: number;
  contentType?: string;
  attributes?: Record<string, string | number | boolean>;
}

interface NewEvent extends EventOptions {
  data: unknown;
}

interface Accepted {
  id: string;
  seq: number | null;
  duplicate: boolean;
}

interface Event<T> {
  kind: "event";
  seq: number;
  id: string;
  source: string;
  type: string;
  subject?: string;
  key?: string;
  data: T;
  attributes: Record<string, string | number | boolean>;
}

export interface Delivery<T> extends Event<T> {
  body: Uint8Array;
  delivery: number;
  maybeRedelivered: boolean;
  fencing?: number;
}

interface Gap {
  kind: "gap";
  first?: number;
  last?: number;
  channelRemade: boolean;
}

type Handler<T> = (delivery: Delivery<T>) => unknown;

// Assignability alone would let an optional field disappear.
type HasFields<Now, Then> = keyof Then extends keyof Now ? true : false;
/** Whether the package still takes every value of a released type. */
export type Takes<Now, Then> = [Then] extends [Now] ? HasFields<Now, Then> : false;
/** Whether the package's values still are of a released type. */
export type Gives<Now, Then> = [Now] extends [Then] ? HasFields<Now, Then> : false;
export type Holds<Check extends true> = Check;

export type Checks = [
  Holds<Takes<current.Qos, Qos>>,
  Holds<Takes<current.ClientOptions, ClientOptions>>,
  Holds<Takes<current.ProxyOptions, ProxyOptions>>,
  Holds<Takes<current.StreamOptions, StreamOptions>>,
  Holds<Takes<current.WorkOptions, WorkOptions>>,
  Holds<Takes<current.EventOptions, EventOptions>>,
  Holds<Takes<current.NewEvent, NewEvent>>,
  Holds<Takes<current.Handler, Handler<unknown>>>,
  Holds<Takes<current.Handler<Date>, Handler<Date>>>,
  Holds<Gives<current.Accepted, Accepted>>,
  Holds<Gives<current.Event, Event<unknown>>>,
  Holds<Gives<current.Event<Date>, Event<Date>>>,
  Holds<Gives<current.Delivery, Delivery<unknown>>>,
  Holds<Gives<current.Delivery<Date>, Delivery<Date>>>,
  Holds<Gives<current.Gap, Gap>>,
];

export function connect(urls: string | readonly string[], options: current.ClientOptions): Client[] {
  return [new Client(urls), new Client(urls, options)];
}

export function ensure(client: Client, qos: Qos, options: current.ProxyOptions): Promise<void>[] {
  const channels = [client.ensureChannel("c"), client.ensureChannel("c", {}), client.ensureChannel("c", { qos })];
  return [...channels, client.ensureProxy("c", "p"), client.ensureProxy("c", "p", options)];
}

export function publish(client: Client, data: unknown, options: current.EventOptions): Promise<current.Accepted>[] {
  return [client.publish("c", data), client.publish("c", data, options)];
}

export function publishBatch(client: Client, events: Iterable<current.NewEvent>): Promise<current.Accepted[]> {
  return client.publishBatch("c", events);
}

export function work(client: Client, handler: current.Handler<Date>, options: current.WorkOptions): Promise<void>[] {
  return [client.work("c", "p", handler), client.work<Date>("c", "p", handler, options)];
}

export class Subclass extends Client {
  override work<T = unknown>(channel: string, proxy: string, handler: current.Handler<T>, options?: current.WorkOptions): Promise<void> {
    return super.work(channel, proxy, handler, options);
  }
}

export function fake(work: <T>(channel: string, proxy: string, handler: Handler<T>) => Promise<void>): Pick<Client, "work"> {
  return { work };
}

export function stream(client: Client, options: current.StreamOptions): AsyncGenerator<current.Event<Date> | current.Gap>[] {
  return [client.stream("c"), client.stream<Date>("c", options)];
}

export function errors(problem: { code: string; message: string; hint: string }, results: unknown[]): Error[] {
  const refusals: AqueductError[] = [new AqueductError(problem), new AqueductError(problem, 400, results)];
  refusals.push(new OutcomeUnknown(refusals[0]));
  return [...refusals, new GiveUp(), new GiveUp("reason"), new Retry(1000)];
}

export function fields(error: AqueductError, unknown: OutcomeUnknown, retry: Retry) {
  const long = new LongNumber("1.5");
  const texts: string[] = [error.code, error.hint, ...unknown.ids, long.text, long.toString()];
  const answer: [number | undefined, unknown[]] = [error.status, error.results];
  return [texts, answer, retry.afterMs satisfies number];
}
