// A client for the HTTP API of Aqueduct.

export { Client, type ClientOptions } from "./client.js";
export { makeDelivery } from "./cloud-events.js";
export type { Erased, EraseOptions } from "./erasure.js";
export {
  AqueductError,
  EventsMissing,
  GiveUp,
  JobFailed,
  OutcomeUnknown,
  Retry,
  Snooze,
  VersionConflict,
} from "./errors.js";
export type {
  Accepted,
  AddressedEvent,
  Delivery,
  Event,
  EventOptions,
  Gap,
  Interruption,
  Job,
  NewEvent,
  Position,
  PublishOptions,
  QueueJob,
} from "./events.js";
export type { Handler, Handlers, Middleware } from "./handlers.js";
export { LongNumber } from "./json.js";
export type { KeyEventsOptions } from "./keys.js";
export type { JobFields } from "./log.js";
export type { JobAttempt, JobPhase, JobStatus } from "./queue-jobs.js";
export type { Queue, QueueHandler, QueueHandlers, QueueOptions, QueueWorkOptions } from "./queue.js";
export type { ResultOptions } from "./results.js";
export type { Schedule, ScheduleOptions } from "./schedules.js";
export type { Backlog, ProxyOptions, Qos } from "./settings.js";
export type { StreamOptions } from "./stream.js";
export type { Cancellation, CancelOptions, LastOptions, SubjectsOptions } from "./subjects.js";
export type { TokenFunction } from "./token-source.js";
export type { Ack, TransactionOptions } from "./transactions.js";
export type { WorkOptions, WorkSource } from "./work-options.js";
