// A client for the HTTP API of Aqueduct.

export { Client, type ClientOptions } from "./client.js";
export { makeDelivery } from "./cloud-events.js";
export { AqueductError, GiveUp, OutcomeUnknown, Retry } from "./errors.js";
export type { Accepted, Delivery, Event, EventOptions, Gap, NewEvent } from "./events.js";
export { LongNumber } from "./json.js";
export type { Backlog, ProxyOptions, Qos } from "./settings.js";
export type { StreamOptions } from "./stream.js";
export type { Handler, WorkOptions } from "./worker.js";
