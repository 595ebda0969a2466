// One HTTP request to one address.

import { AsyncResource } from "node:async_hooks";
import * as http from "node:http";
import * as https from "node:https";
import type { Address } from "./addresses.js";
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
  /** Whether it has begun with a heartbeat. Then it may be `null`. */
  hasHeartbeats?: boolean;
  /** The unread body, in place of `text`, if a stream was asked for and has begun. */
  stream?: http.IncomingMessage;
  /** The longest time without progress. */
  silenceMs: number;
}

/** A request without a complete answer. */
export interface Broken {
  /** That of Node.js, or `SILENT`, `TOO_LONG` or `CANCELLED`. */
  code: string;
  message: string;
  /** Whether any of the request can have left this machine. */
  wasSent: boolean;
}

/** The limit on an answer, and on one message of a stream. */
export const ANSWER_BYTES_MAX = 256 << 20;
export const EVENT_STREAM = "text/event-stream";
/** The preference for a long wait with heartbeats. */
export const KEEP_WAITING = "keep-waiting";
/** A long body is written in parts, each of which shows progress. */
const PART_BYTES = 64 * 1024;
const SILENT = { code: "SILENT", message: "no answer in time" };
/** Why a request has ended that nobody awaits any more. */
export const CANCELLED = { code: "CANCELLED", message: "no answer in time" };
const TOO_LONG = { code: "TOO_LONG", message: "the answer is too long" };
const outsideCalls = new AsyncResource("AqueductRequest");

/** Behind a TCP load balancer, only a new connection reaches another node. */
function needsOtherNode(status: number): boolean {
  return status === 421 || status >= 500;
}

/** Sends a request, and gives it up after `limitMs` without progress in either direction. */
export function exchange(
  address: Address,
  agent: http.Agent,
  message: Message,
  limitMs: number,
  cancellation: Cancellation,
) {
  return new Promise<Answer | Broken>((resolve) => {
    const { method, body: text = "" } = message;
    const length = Buffer.byteLength(text);
    // `node:http` joins a text to the head in the text's encoding. So only ASCII goes as text, in that of the head.
    const body = length === text.length && length <= PART_BYTES ? text : Buffer.from(text);
    const { protocol, hostname, port } = address.target;
    const isSecure = protocol === "https:";
    const headers = { "content-type": "application/json", "content-length": length };
    Object.assign(headers, address.headers, message.headers);
    const options = { protocol, hostname, port, agent, method, path: address.prefix + message.path, headers };
    const open = () => untraced(() => (isSecure ? https : http).request(options));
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
      const hasHeartbeats = String(response.headers["preference-applied"]).startsWith(KEEP_WAITING);
      cancellation.hasHeartbeats = hasHeartbeats;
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
          text: (parts.length === 1 ? parts[0] : Buffer.concat(parts)).toString(),
          repeated: "aqueduct-repeated" in response.headers,
          hasHeartbeats,
          silenceMs: silence.longestMs,
        });
      });
    }

    function write(body: Buffer, from: number): void {
      const to = from + PART_BYTES;
      if (to >= body.length) return void request.end(body.subarray(from));
      request.write(body.subarray(from, to), (error) => {
        if (error || isOver) return;
        silence.reset();
        write(body, to);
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
    if (typeof body === "string") request.end(body, "latin1");
    else write(body, 0);
  });
}
