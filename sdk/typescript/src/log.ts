// The program's log.

import { now } from "./timers.js";

/** A likely mistake or a passing failure, and what follows from it. */
export interface Warning {
  message: string;
  hint: string;
}

/** The job that a record of the log is about. */
export interface JobFields {
  channel: string;
  proxy: string;
  type: string;
  id: string;
  /** The number of the delivery, from 1. */
  attempt: number;
  seq: number;
}

type Write = (message: string, cause?: unknown, job?: JobFields) => void;

const QUIET_MS = 60_000;
const REMEMBERED_MAX = 100;

const toConsole = (...parts: unknown[]) => console.warn("aqueduct:", ...parts.filter((part) => part !== undefined));

/** Writes to the option `log`. It never throws, so a broken log cannot change what becomes of an event. */
export class Log {
  readonly #write: Write;
  readonly #quietUntil = new Map<string, number>();
  readonly #said = new Set<string>();

  constructor(write: Write = toConsole) {
    this.#write = write;
  }

  /** Logs a message. If the log throws or rejects, the console gets it. */
  write(...parts: Parameters<Write>): void {
    const attempt = async () => this.#write(...parts);
    attempt()
      .catch((error: unknown) => toConsole(...parts, "(the option log has failed)", error))
      .catch(() => {});
  }

  /** Logs a warning about the program's settings, unless it was ever logged. */
  warnOnce({ message, hint }: Warning): void {
    const text = hint ? `${message}; ${hint}` : message;
    if (this.#said.has(text)) return;
    if (this.#said.size === REMEMBERED_MAX) this.#said.clear();
    this.#said.add(text);
    this.write(text);
  }

  /** Logs a warning, unless one with its `topic` was logged within the last minute. By default that is its text. */
  warn({ message, hint }: Warning, topic?: string): void {
    const text = hint ? `${message}; ${hint}` : message;
    if (now() < (this.#quietUntil.get(topic ?? text) ?? 0)) return;
    if (this.#quietUntil.size === REMEMBERED_MAX) this.#quietUntil.clear();
    this.#quietUntil.set(topic ?? text, now() + QUIET_MS);
    this.write(text);
  }
}
