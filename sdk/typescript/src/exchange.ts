// One HTTP request to one address.

import { AsyncResource } from "node:async_hooks";
import { channel } from "node:diagnostics_channel";
import * as http from "node:http";
import * as https from "node:https";
import type { Address } from "./addresses.js";
import { ANSWER_BYTES_MAX, AnswerReader, TOO_LONG } from "./answer-reader.js";
import type { Pool } from "./pool.js";
import type { Cancellation } from "./signals.js";
import { Silence } from "./timers.js";
import { untraced } from "./tracing.js";

/** What is sent. */
export interface Message {
  method: string;
  path: string;
  headers?: Record<string, string>;
  body?: string;
  /** It may carry the events of several callers, so it is sent in the context of none. */
  isShared?: boolean;
}

/** An HTTP answer, from a node or from anything else. */
export interface Answer {
  status: number;
  text: string;
  /** Whether it is the answer to an earlier request with the same id. */
  repeated?: boolean;
  /** The unread body, in place of `text`, if a stream was asked for and has begun. */
  stream?: http.IncomingMessage;
  /** The longest time without progress. */
  silenceMs: number;
}

/** A request without a complete answer. */
export interface Broken {
  /** That of Node.js, or `SILENT`, `MALFORMED`, `TOO_LONG` or `CANCELLED`. */
  code: string;
  message: string;
  /** Whether any of the request can have left this machine. */
  wasSent: boolean;
}

export const EVENT_STREAM = "text/event-stream";
/** A long body is written in parts, each of which shows progress. */
const PART_BYTES = 64 * 1024;
const SILENT = { code: "SILENT", message: "no answer in time" };
const CANCELLED = { code: "CANCELLED", message: "no answer in time" };
const HUNG_UP = { code: "ECONNRESET", message: "socket hang up" };
const UNUSUAL_PATH = /[^\x21-\x7e]/;
const UNUSUAL_VALUE = /[^\x20-\x7e]/;
const outsideCalls = new AsyncResource("AqueductRequest");
const observers = ["request.created", "request.start", "response.finish"].map((name) => channel(`http.client.${name}`));
const isNode = !process.versions.bun && !process.versions.deno;
/** The functions of Node.js itself, unless something has replaced them before this package was loaded. A wrapper may have their name. */
const ownRequests = [http.request, https.request].filter(
  (request) => isNode && request.name === "request" && /\bClientRequest\b/.test(String(request)),
);

/**
 * Sends a request, and gives it up after `limitMs` without progress in either direction.
 * A short one is written to a socket, because `node:http` would take more processor time than all the rest of a call.
 */
export function exchange(
  address: Address,
  pool: Pool,
  message: Message,
  limitMs: number,
  cancellation: Cancellation,
): Promise<Answer | Broken> {
  const text = isHttpIntercepted() ? undefined : shortRequest(address, message);
  return text
    ? overSocket(pool, text, limitMs, cancellation)
    : overHttp(address, pool.agent, message, limitMs, cancellation);
}

/** Whether a mock, a proxy's agent or a tracer expects to see the requests. */
function isHttpIntercepted(): boolean {
  return (
    http.request !== ownRequests[0] ||
    https.request !== ownRequests[1] ||
    observers.some((observer) => observer.hasSubscribers)
  );
}

/** Behind a TCP load balancer, only a new connection reaches another node. */
function needsOtherNode(status: number): boolean {
  return status === 421 || status >= 500;
}

/** The text of a request, unless it is long, opens a stream, or has characters that `node:http` must encode or refuse. */
function shortRequest(address: Address, { method, path, headers, body = "" }: Message): string | undefined {
  const bytes = Buffer.byteLength(body);
  const target = address.prefix + path;
  if (bytes > PART_BYTES || headers?.accept === EVENT_STREAM || UNUSUAL_PATH.test(target)) return undefined;
  const fields: Record<string, string> = { "content-type": "application/json", ...address.headers, ...headers };
  let head = `${method} ${target} HTTP/1.1\r\nhost: ${address.host}\r\ncontent-length: ${bytes}\r\n`;
  for (const name of Object.keys(fields)) {
    if (UNUSUAL_VALUE.test(fields[name])) return undefined;
    head += `${name}: ${fields[name]}\r\n`;
  }
  return `${head}\r\n${body}`;
}

function overSocket(pool: Pool, text: string, limitMs: number, cancellation: Cancellation) {
  return new Promise<Answer | Broken>((resolve) => {
    const connection = pool.take() ?? outsideCalls.runInAsyncScope(() => untraced(() => pool.connect()));
    let wasSent = false;
    send();
    const reader = new AnswerReader();
    const silence = new Silence(limitMs, () => fail(SILENT));

    /** Credentials must not leave before the peer's certificate is checked. */
    function send(): void {
      if (wasSent || !connection.isEstablished) return;
      wasSent = true;
      connection.socket.write(text);
    }

    function finish(result: Answer | Broken, idleMs: number): void {
      silence.end();
      cancellation.onCancel = undefined;
      pool.release(connection, idleMs);
      resolve(result);
    }

    function fail({ code = "", message }: { code?: string; message: string }): void {
      finish({ code, message: message || code, wasSent }, 0);
    }

    function succeed(): void {
      const { status, text, repeated, idleMs } = reader;
      finish({ status, text, repeated, silenceMs: silence.longestMs }, needsOtherNode(status) ? 0 : idleMs);
    }

    cancellation.onCancel = () => fail(CANCELLED);
    connection.user = {
      onProgress() {
        silence.reset();
        send();
      },
      onData(bytes) {
        silence.reset();
        try {
          if (reader.read(bytes)) succeed();
        } catch (error) {
          fail(error as Error);
        }
      },
      onEnd: (error) => (!error && reader.endsAtClose ? succeed() : fail(error ?? HUNG_UP)),
    };
  });
}

function overHttp(address: Address, agent: http.Agent, message: Message, limitMs: number, cancellation: Cancellation) {
  return new Promise<Answer | Broken>((resolve) => {
    const body = Buffer.from(message.body ?? "");
    const isSecure = address.target.protocol === "https:";
    const headers = {
      "content-type": "application/json",
      "content-length": body.length,
      ...address.headers,
      ...message.headers,
    };
    const path = address.prefix + message.path;
    const open = () =>
      untraced(() =>
        (isSecure ? https : http).request({ ...address.target, agent, method: message.method, path, headers }),
      );
    const request = message.isShared ? outsideCalls.runInAsyncScope(open) : open();
    // Other tracers than OpenTelemetry add this header too, and a node would give it to all of the events.
    if (message.isShared && !request.headersSent) request.removeHeader("traceparent");
    const silence = new Silence(limitMs, () => fail(SILENT));
    let wasSent = false;
    let isOver = false;

    function finish(result: Answer | Broken): void {
      isOver = true;
      silence.end();
      cancellation.onCancel = undefined;
      resolve(result);
    }

    function fail({ code = "", message }: { code?: string; message: string }): void {
      if (isOver) return;
      finish({ code, message: message || code, wasSent });
      request.destroy();
    }

    function read(response: http.IncomingMessage): void {
      const { statusCode: status = 0, socket } = response;
      silence.reset();
      response.on("error", fail);
      if (
        status === 200 &&
        message.headers?.accept === EVENT_STREAM &&
        response.headers["content-type"]?.startsWith(EVENT_STREAM)
      ) {
        return finish({ status, text: "", stream: response, silenceMs: silence.longestMs });
      }
      const parts: Buffer[] = [];
      let bytes = 0;
      response.on("data", (part: Buffer) => {
        bytes += part.length;
        if (bytes > ANSWER_BYTES_MAX) return fail(TOO_LONG);
        parts.push(part);
        silence.reset();
      });
      response.on("end", () => {
        if (needsOtherNode(status) || !request.writableEnded) socket.destroy();
        finish({
          status,
          text: Buffer.concat(parts).toString(),
          repeated: "aqueduct-repeated" in response.headers,
          silenceMs: silence.longestMs,
        });
      });
    }

    function write(from: number): void {
      const to = from + PART_BYTES;
      if (to >= body.length) return void request.end(body.subarray(from));
      request.write(body.subarray(from, to), (error) => {
        if (error || isOver) return;
        silence.reset();
        write(to);
      });
    }

    cancellation.onCancel = () => fail(CANCELLED);
    request.on("error", fail).on("response", read);
    request.on("socket", (socket) => {
      wasSent = request.reusedSocket;
      if (wasSent) return;
      socket.once("connect", silence.reset).once(isSecure ? "secureConnect" : "connect", () => {
        wasSent = true;
        silence.reset();
      });
    });
    write(0);
  });
}
