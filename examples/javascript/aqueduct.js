// Calls the HTTP API of Aqueduct, and repeats a request at another node until one answers.
// NODE_URLS lists the nodes, separated by commas. TOKEN is a user's token, if the cluster needs one.

import { setTimeout as sleep } from "node:timers/promises";

const nodes = (process.env.NODE_URLS ?? "http://127.0.0.1:7403").split(",");
const authorization = process.env.TOKEN ? { authorization: `Bearer ${process.env.TOKEN}` } : {};
// Below the channel's dedup_window (2 minutes), within which a repeated event is recognised.
const RETRY_MS = 60_000;
// Above the time for which a node holds a request during a failover or a long poll.
const TIMEOUT_MS = 40_000;

/** A message whose body is this value in JSON. */
export function json(value) {
  return { headers: { "content-type": "application/json" }, body: JSON.stringify(value) };
}

/** Sends a message and returns the JSON answer. */
export async function call(method, path, { headers, body }) {
  const request = { method, body, headers: { ...headers, ...authorization } };
  const deadline = Date.now() + RETRY_MS;
  for (;;) {
    let response, problem;
    try {
      response = await fetch(new URL(path, nodes[0]), { ...request, signal: AbortSignal.timeout(TIMEOUT_MS) });
      if (response.ok) return await response.json();
      problem = `${response.status} ${await response.text()}`;
    } catch (error) {
      [response, problem] = [undefined, error.cause ?? error];
    }
    const refused = response && ![429, 503, 504].includes(response.status);
    const pause = 1000 * (response?.headers.get("retry-after") ?? 0.2);
    if (refused || Date.now() + pause > deadline) throw new Error(`${method} ${path}: ${problem}`);
    console.error(`${nodes[0]}: ${problem}; trying again`);
    nodes.push(nodes.shift());
    await sleep(pause);
  }
}
