// Erasing the events of a key, or those that pass a filter.

import { checkType, given } from "./arguments.js";
import { keyText } from "./cloud-events.js";
import type { Send } from "./nodes.js";

/** Which events to erase. Give either `key` or `filter`. */
export interface EraseOptions {
  key?: string;
  filter?: string;
  /** Only counts the events. */
  dryRun?: boolean;
  /** Lets the filter read a name that no event has. Otherwise that is refused, as a likely mistake. */
  ifAny?: boolean;
}

/** What `erase` has removed. The counts leave out a step whose answer was lost. */
export interface Erased {
  /** Whether the events were only counted. */
  dryRun: boolean;
  /** The number of the channel's events. */
  erased: number;
  deadLetters: number;
  /** The copies in other channels, to which dead letters were forwarded or events moved. */
  forwarded: number;
  /** The results, failures and progress of the erased jobs. */
  results: number;
  /** The attempts from the history of the erased jobs. */
  attempts: number;
  /** The schedules that are removed, because their events match. */
  schedules: string[];
  /** The places that may have copies, and need an erasure of their own. */
  notReached: string[];
}

/** A node's answer to the last step. The others have `resume`. */
export interface ErasureAnswer {
  resume?: string;
  dry_run: boolean;
  erased: number;
  dead_letters: number;
  forwarded: number;
  results: number;
  attempts?: number;
  schedules: string[];
  not_reached: string[];
}

/** Sends the steps of an erasure in the channel at `path`. Each has the client's timeout, and can be repeated. */
export async function erase(send: Send, path: string, options: EraseOptions): Promise<Erased> {
  const { key, filter, dryRun, ifAny } = given(options, ["key", "filter", "dryRun", "ifAny"]);
  if ((key === undefined) === (filter === undefined)) throw new TypeError("give either key or filter");
  checkType("filter", filter, "string");
  checkType("dryRun", dryRun, "boolean");
  checkType("ifAny", ifAny, "boolean");
  const fields = {
    key: key === undefined ? key : keyText(key),
    filter,
    dry_run: dryRun,
    if_any: ifAny,
    in_steps: true,
  };
  for (let resume: string | undefined; ;) {
    const body = JSON.stringify({ ...fields, resume });
    const answer = await send<ErasureAnswer>({
      method: "POST",
      path: `${path}/events/erase`,
      body,
      expects: "dry_run",
    });
    resume = answer.resume;
    if (resume !== undefined) continue;
    return {
      dryRun: answer.dry_run,
      erased: answer.erased,
      deadLetters: answer.dead_letters,
      forwarded: answer.forwarded,
      results: answer.results,
      attempts: answer.attempts ?? 0,
      schedules: answer.schedules,
      notReached: answer.not_reached,
    };
  }
}
