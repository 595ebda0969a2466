// Creates the channels and the proxy of a queue.

import { channelPath, proxyPath } from "./addresses.js";
import { checkType, given, givenEntries } from "./arguments.js";
import { AqueductError } from "./errors.js";
import type { Log } from "./log.js";
import type { Send } from "./nodes.js";
import type { QueueOptions } from "./queue.js";
import { QUEUE } from "./rules.js";
import {
  ensureChannel,
  ensureProxy,
  reportRequest,
  type ChannelOptions,
  type ProxyReport,
  type Qos,
} from "./settings.js";

type Changes = Pick<ChannelOptions, "update" | "acceptLosses">;

/** A channel or the proxy of a queue. */
interface Part {
  /** Where its properties are reported. */
  report: string;
  /** What the program has asked for. */
  qos: Qos;
  /** What it gets besides, if it is new. */
  defaults: Qos;
  ensure(send: Send, qos: Qos, changes?: Changes): Promise<void>;
  /** A user who only enqueues needs no right on it. */
  isOptional?: boolean;
}

function channelPart(name: string, qos: Qos, defaults: Qos = {}): Part {
  const path = channelPath(name);
  return {
    report: `${path}/qos`,
    qos,
    defaults,
    ensure: (send, qos, changes) => ensureChannel(send, path, { qos, ...changes }),
  };
}

function proxyPart(channel: string, qos: Qos, ofChannel: Qos): Part {
  const path = proxyPath(channel, QUEUE.proxy);
  // Without a start, it gets the events that wait for it, and none that have ended before.
  const ensure: Part["ensure"] = (send, qos, changes) => ensureProxy(send, path, { qos, ...changes });
  // A proxy's own default would hide what the program has given for the channel.
  const defaults = Object.fromEntries(Object.entries(QUEUE.qos).filter(([name]) => !(name in ofChannel)));
  return { report: path, qos, defaults: forOrder(defaults, ofChannel), ensure };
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

/** A property's name in a form that is the same for `order_policy` and `OrderPolicy`. */
function plainName(name: string): string {
  return name.replace(/[_-]/g, "").toLowerCase();
}

/** The given properties that have no stored value, or only the default of a new queue. */
async function unchosen(send: Send, part: Part): Promise<Qos> {
  const { properties } = await send<ProxyReport>(reportRequest(part.report));
  const chosen = new Set(properties.filter(({ own }) => own !== null).map(({ property }) => plainName(property)));
  for (const [name, value] of Object.entries(part.defaults)) {
    if (!(await refusalOf(part.ensure(send, { [name]: value }), 403, 409))) chosen.delete(plainName(name));
  }
  const qos = Object.fromEntries(Object.entries(part.qos).filter(([name]) => !chosen.has(plainName(name))));
  const isNamed = [...chosen, ...Object.keys(part.qos).map(plainName)].includes("maxdeliveries");
  return "max_deliveries" in part.defaults && !isNamed && keepsOrder(qos) ? { ...qos, max_deliveries: 0 } : qos;
}

/** Whether the given properties add an order to a proxy that has the limit of attempts of a new queue. */
async function liftsLimit(send: Send, part: Part): Promise<boolean> {
  const isNamed = Object.keys(part.qos).map(plainName).includes("maxdeliveries");
  if (!("max_deliveries" in part.defaults) || isNamed || !keepsOrder(part.qos)) return false;
  const { properties } = await send<ProxyReport>(reportRequest(part.report));
  const stored = Object.fromEntries(properties.map(({ property, own }) => [property, own]));
  return stored.max_deliveries === QUEUE.qos.max_deliveries && !keepsOrder(stored);
}

function keepsOrder(qos: Record<string, unknown>): boolean {
  const orders = ["orderbykey=true", "exclusiveconsumer=true", "maxinflight=1"];
  return Object.entries(qos).some(([name, value]) => orders.includes(plainName(`${name}=${String(value)}`)));
}

/** A queue that keeps an order has no limit of attempts, which would let later jobs pass. */
function forOrder(defaults: Qos, given: Qos): Qos {
  return Object.fromEntries(
    Object.entries(defaults).filter(([name]) => name !== "max_deliveries" || !keepsOrder(given)),
  );
}

/** The settings of a queue. */
export class QueueSetup {
  /** The name of the channel of results, if the queue keeps them. */
  readonly results?: string;
  readonly #parts: Part[];
  readonly #changes: Changes;

  constructor(
    private readonly name: string,
    options: QueueOptions | undefined,
    private readonly log: Log,
  ) {
    const { keepResults, qos, channelQos, update, acceptLosses } = given(options, [
      "keepResults",
      "qos",
      "channelQos",
      "update",
      "acceptLosses",
    ]);
    checkType("update", update, "boolean");
    checkType("acceptLosses", acceptLosses, "boolean");
    this.#changes = { update, acceptLosses };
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

  /** Creates what is missing. A worker throws if somebody has chosen another value. A refused job could be lost. */
  async ensure(send: Send, isWorker = false): Promise<void> {
    for (const part of this.#parts) await this.#ensurePart(send, part, isWorker);
  }

  /** Creates only the channel of results, if the queue keeps them. */
  async ensureResults(send: Send): Promise<void> {
    for (const part of this.#parts) if (part.isOptional) await this.#ensurePart(send, part, false);
  }

  async #ensurePart(send: Send, part: Part, isWorker: boolean): Promise<void> {
    const unseen = await refusalOf(send(reportRequest(part.report)), 403, 404);
    // The user may still have the right for its own call, which otherwise says what is lacking.
    if (unseen?.status === 403) return;
    if (unseen) {
      const refusal = await refusalOf(
        part.ensure(send, { ...forOrder(part.defaults, part.qos), ...part.qos }),
        403,
        409,
      );
      // A quota refuses with the same status as a missing right, and then the part is certainly missing.
      if (!refusal || (refusal.status === 403 && !refusal.quota && part.isOptional)) return;
      // Otherwise another process has just created it.
      if (!refusal.code.endsWith("_exists")) throw refusal;
    }
    if (Object.keys(part.qos).length === 0) return;
    const refusal = await refusalOf(this.#change(send, part, isWorker), 409);
    if (!refusal) return;
    // With this status, the code means that the change needs consent.
    if (isWorker || refusal.code !== "not_allowed") throw refusal;
    this.#warn(refusal, "give the present values or none, or acceptLosses: true");
  }

  /** Gives a part that exists its properties. */
  async #change(send: Send, part: Part, isWorker: boolean): Promise<void> {
    const { update } = this.#changes;
    const statuses = !update ? [403, 409] : isWorker ? [] : [403];
    const qos = update && (await liftsLimit(send, part)) ? { ...part.qos, max_deliveries: 0 } : part.qos;
    if (!(await refusalOf(part.ensure(send, qos, this.#changes), ...statuses))) return;
    await part.ensure(send, await unchosen(send, part), { ...this.#changes, update: true });
    const refusal = await refusalOf(part.ensure(send, part.qos), 403, 409);
    if (!refusal) return;
    const hint = "give the present values or none, or update: true as a user with the right manage";
    if (isWorker) throw new AqueductError({ code: refusal.code, message: refusal.message, hint }, refusal.status);
    this.#warn(refusal, hint);
  }

  #warn(refusal: AqueductError, hint: string): void {
    this.log.warnOnce({ message: `queue '${this.name}' keeps its present settings: ${refusal.message}`, hint });
  }
}
