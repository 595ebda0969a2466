// Spans and trace contexts, if the program has set up OpenTelemetry.
//
// All copies of OpenTelemetry's API 1.x share what is registered through one global. Reading it needs no import,
// so it works the same with ES modules, CommonJS and bundlers.

import { describe, isError } from "./errors.js";
import type { Delivery } from "./events.js";
import type { JobFields } from "./log.js";

type Attributes = Record<string, string | number | boolean | undefined>;

interface Context {
  getValue(key: symbol): unknown;
  setValue(key: symbol, value: unknown): Context;
  deleteValue(key: symbol): Context;
}

interface Span {
  spanContext(): { traceId: string; spanId: string; traceFlags: number; traceState?: { serialize(): string } };
  setAttributes(attributes: Attributes): void;
  setStatus(status: { code: number; message: string }): void;
  recordException(error: unknown): void;
  end(): void;
}

interface Registered {
  context?: { active(): Context; with<T>(context: Context, action: () => T): T };
  trace?: { getTracer(name: string): { startSpan(name: string, options: object, parent: Context): Span } };
  propagation?: { extract(context: Context, carrier: Attributes, getter: typeof GETTER): Context };
}

const API = Symbol.for("opentelemetry.js.api.1");
const SPAN = Symbol.for("OpenTelemetry Context Key SPAN");
const SUPPRESS = Symbol.for("OpenTelemetry SDK Context Key SUPPRESS_TRACING");
const SPAN_KINDS = { send: 3, process: 4 };
const STATUS_ERROR = 2;
const TRACEPARENT = /^(?!ff)[\da-f]{2}-(?!0{32})([\da-f]{32})-(?!0{16})([\da-f]{16})-([\da-f]{2})(?:-|$)/;
const GETTER = { keys: Object.keys, get: (carrier: Attributes, name: string) => carrier[name]?.toString() };

function registered(): Registered {
  return (globalThis as { [API]?: Registered })[API] ?? {};
}

function activeSpan(): Span | undefined {
  return registered().context?.active().getValue(SPAN) as Span | undefined;
}

/** The W3C trace context of the caller, as the attributes of an event. */
export function traceAttributes(): { traceparent: string; tracestate?: string } | undefined {
  const span = activeSpan()?.spanContext();
  if (!span) return undefined;
  const traceparent = `00-${span.traceId}-${span.spanId}-${span.traceFlags.toString(16).padStart(2, "0")}`;
  return TRACEPARENT.test(traceparent)
    ? { traceparent, tracestate: span.traceState?.serialize() || undefined }
    : undefined;
}

/** Hides a request from the HTTP instrumentation, which would make a trace of each pull. */
export function untraced<T>(action: () => T): T {
  const { context } = registered();
  return context ? context.with(context.active().setValue(SUPPRESS, true), action) : action();
}

/** Runs a publish in a span. A transaction has no single channel. */
export function inSendSpan<T>(channel: string | undefined, action: (span?: Span) => Promise<T>): Promise<T> {
  return inSpan("send", channel, {}, (active) => active, action);
}

/** Runs a job in a span that continues its event's trace, or else begins one. */
export function inJobSpan<T>(
  delivery: Delivery,
  { channel, proxy, id, type, attempt }: JobFields,
  action: () => Promise<T>,
): Promise<T> {
  if (!registered().trace) return action();
  const attributes = {
    "messaging.consumer.group.name": proxy,
    "messaging.aqueduct.attempt": attempt,
    ...eventAttributes(id, type),
  };
  return inSpan("process", channel, attributes, (active) => parentOf(delivery, active.deleteValue(SPAN)), action);
}

/** What a span says of its one event. */
export function eventAttributes(id: string, type: string): Attributes {
  return { "messaging.message.id": id, "cloudevents.event_type": type };
}

/** Marks the span of the current publish or job as failed. */
export function failSpan(thrown: unknown): void {
  const span = registered().trace && activeSpan();
  if (!span) return;
  const message = describe(thrown);
  span.setStatus({ code: STATUS_ERROR, message });
  span.setAttributes({ "error.type": isError(thrown) ? thrown.name : "_OTHER" });
  span.recordException(isError(thrown) ? thrown : message);
}

function parentOf({ attributes: { traceparent, tracestate } }: Delivery, root: Context): Context {
  const [, traceId, spanId, flags] = TRACEPARENT.exec(String(traceparent)) ?? [];
  if (!traceId) return root;
  const extracted = registered().propagation?.extract(root, { traceparent, tracestate }, GETTER);
  if (extracted?.getValue(SPAN)) return extracted;
  // The program's propagator reads another format, such as B3.
  return root.setValue(SPAN, {
    spanContext: () => ({ traceId, spanId, traceFlags: parseInt(flags, 16), isRemote: true }),
    isRecording: () => false,
  });
}

function inSpan<T>(
  operation: keyof typeof SPAN_KINDS,
  channel: string | undefined,
  details: Attributes,
  chooseParent: (active: Context) => Context,
  action: (span?: Span) => Promise<T>,
): Promise<T> {
  const { context, trace } = registered();
  if (!context || !trace) return action();
  const attributes = {
    "messaging.system": "aqueduct",
    "messaging.operation.name": operation,
    "messaging.operation.type": operation,
    "messaging.destination.name": channel,
    ...details,
  };
  const parent = chooseParent(context.active());
  const name = channel === undefined ? operation : `${operation} ${channel}`;
  const span = trace.getTracer("aqueduct-client").startSpan(name, { kind: SPAN_KINDS[operation], attributes }, parent);
  return context.with(parent.setValue(SPAN, span), async () => {
    try {
      return await action(span);
    } catch (error) {
      failSpan(error);
      throw error;
    } finally {
      span.end();
    }
  });
}
