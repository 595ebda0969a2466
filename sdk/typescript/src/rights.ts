// A worker's right to store results. A node would refuse each result only after its job has run.

import { repeat, type Attempt } from "./calls.js";
import { AqueductError } from "./errors.js";
import type { Nodes } from "./nodes.js";

interface Caller {
  name: string;
  rights: { publish: string[]; role?: string | null };
}

/** Whether a text fits a pattern, in which `*` is any text. */
export function matches(pattern: string, text: string): boolean {
  const parts = pattern.split("*").map((part) => part.replace(/\W/g, "\\$&"));
  return new RegExp(`^${parts.join(".*")}$`, "s").test(text);
}

/** Throws if the user is known to lack `publish` on a channel of results. */
export async function checkPublish(nodes: Nodes, channel: string, stop: AbortSignal): Promise<void> {
  const attempt: Attempt<Caller | undefined> = async (cancellation) => {
    const outcome = await nodes.attempt<Caller>({ method: "GET", path: "/v1/whoami", expects: "rights" }, cancellation);
    // A gateway may pass only the routes that a worker cannot do without.
    return "problem" in outcome && (outcome.isFinal || (outcome.status ?? 500) < 500) ? { value: undefined } : outcome;
  };
  const caller = await repeat(nodes, attempt, { signal: stop, isEndless: true });
  if (!caller || caller.rights.role === "operator") return;
  if (caller.rights.publish.some((pattern) => matches(pattern, channel))) return;
  const message = `user '${caller.name}' lacks the right \`publish\` on channel '${channel}', which a worker needs to store results`;
  const hint = `an operator can grant it with \`aqueduct user set ${caller.name} --publish ${channel}\`; a flag replaces what it was before, so repeat the patterns that are to stay`;
  throw new AqueductError({ code: "not_allowed", message, hint }, 403);
}
