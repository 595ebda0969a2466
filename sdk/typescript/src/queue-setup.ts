// Creates the channels and the proxy of a queue.

import { channelPath, proxyPath } from "./addresses.js";
import { checkType, given, givenEntries } from "./arguments.js";
import { AqueductError } from "./errors.js";
import type { Log } from "./log.js";
import type { Send } from "./nodes.js";
import type { QueueOptions } from "./queue.js";
import { QUEUE } from "./rules.js";
import { ensureChannel, ensureProxy, reportRequest, type Qos } from "./settings.js";

/** A channel or the proxy of a queue. */
interface Part {
  /** Where its properties are reported. */
  report: string;
  /** What the program has asked for. */
  qos: Qos;
  /** What it gets besides, if it is new. */
  defaults: Qos;
  ensure(send: Send, qos: Qos, update?: boolean): Promise<void>;
  /** A user who only enqueues needs no right on it. */
  isOptional?: boolean;
}

function channelPart(name: string, qos: Qos, defaults: Qos = {}): Part {
  const path = channelPath(name);
  return {
    report: `${path}/qos`,
    qos,
    defaults,
    ensure: (send, qos, update) => ensureChannel(send, path, { qos, update }),
  };
}

function proxyPart(channel: string, qos: Qos, ofChannel: Qos): Part {
  const path = proxyPath(channel, QUEUE.proxy);
  const ensure: Part["ensure"] = (send, qos, update) => ensureProxy(send, path, { qos, update, start: "all" });
  // A proxy's own default would hide what the program has given for the channel.
  const defaults = Object.fromEntries(Object.entries(QUEUE.qos).filter(([name]) => !(name in ofChannel)));
  return { report: path, qos, defaults, ensure };
}

/** Resolves with the refusal of a call if it has one of these statuses. */
async function refusalOf(call: Promise<unknown>, ...statuses: number[]): Promise<AqueductError | undefined> {
  try {
    await call;
  } catch (error) {
    if (error instanceof AqueductError && statuses.includes(error.status ?? 0)) return error;
    throw error;
  }
}

/** The settings of a queue. */
export class QueueSetup {
  /** The name of the channel of results, if the queue keeps them. */
  readonly results?: string;
  readonly #parts: Part[];
  readonly #update?: boolean;

  constructor(
    private readonly name: string,
    options: QueueOptions | undefined,
    private readonly log: Log,
  ) {
    const { keepResults, qos, channelQos, update } = given(options, ["keepResults", "qos", "channelQos", "update"]);
    checkType("update", update, "boolean");
    this.#update = update;
    const ofChannel = givenEntries("channelQos", channelQos);
    this.#parts = [channelPart(name, ofChannel), proxyPart(name, givenEntries("qos", qos), ofChannel)];
    if (keepResults === undefined) return;
    if (typeof keepResults !== "string" && typeof keepResults !== "number") {
      throw new TypeError('keepResults must be a duration, such as "1d", or a number of milliseconds');
    }
    this.results = `${name}.results`;
    const part = channelPart(this.results, { keep_last: true, keep_last_age: keepResults }, { history_events: 0 });
    this.#parts.push({ ...part, isOptional: true });
  }

  /** Creates what is missing. */
  async ensure(send: Send): Promise<void> {
    for (const part of this.#parts) await this.#ensurePart(send, part);
  }

  async #ensurePart(send: Send, part: Part): Promise<void> {
    const unseen = await refusalOf(send(reportRequest(part.report)), 403, 404);
    // The user may still have the right for its own call, which otherwise says what is lacking.
    if (unseen?.status === 403) return;
    if (unseen) {
      const refusal = await refusalOf(part.ensure(send, { ...part.defaults, ...part.qos }), 403, 409);
      // A quota refuses with the same status as a missing right, and then the part is certainly missing.
      if (!refusal || (refusal.status === 403 && !refusal.quota && part.isOptional)) return;
      // Otherwise another process has just created it.
      if (!refusal.code.endsWith("_exists")) throw refusal;
    }
    if (Object.keys(part.qos).length === 0) return;
    const refusal = await refusalOf(part.ensure(send, part.qos, this.#update), 403, 409);
    if (!refusal) return;
    const message = `queue '${this.name}' keeps its present settings: ${refusal.message}`;
    this.log.warnOnce({ message, hint: "to change them, give it update: true, as a user with the right manage" });
  }
}
