// Calls that are valid, but probably not what was meant.

import { typeName } from "./arguments.js";
import type { Log } from "./log.js";

/** The options whose names ordinary data is unlikely to have. */
const TELLING = ["delayMs", "expiresInMs", "zone", "noOverlap", "deadlineMs"];

/** The workers that run in this process. */
export const runningWorkers = new Set<object>();

/** Warns or throws if a call has no options, and its data consists of some of the `known` ones. */
export function checkForOptionsAsData(
  log: Log,
  data: unknown,
  options: object | undefined,
  known: readonly string[],
): void {
  if (typeName(data) !== "Object" || Object.keys(options ?? {}).length > 0) return;
  const names = Object.keys(data as object);
  if (!names.every((name) => name === "data" || known.includes(name))) return;
  const isTelling = names.some((name) => TELLING.includes(name));
  const isEnvelope = names.includes("data") && names.length > 1;
  // Ordinary data may be either, but hardly both.
  if (isTelling && isEnvelope) {
    const advice = "give options in the argument after the data, or give the event a type if they are data";
    throw new TypeError(`the data looks like options (${names.join(", ")}), which have no effect there; ${advice}`);
  }
  if (isTelling || isEnvelope) {
    log.warn({
      message: `the data looks like options (${names.join(", ")}), but is published as data`,
      hint: "give options in the argument after the data",
    });
  }
}

/** Refuses a publish on a hand-made delivery, unless no worker runs, as in the test of a handler. */
export function refuseUnsentPublish(channel: string): void {
  if (runningWorkers.size === 0) return;
  const cause = `no worker would send the event for '${channel}', because its delivery comes from makeDelivery`;
  throw new TypeError(`${cause}; publish on the delivery that the worker gave to the handler`);
}
