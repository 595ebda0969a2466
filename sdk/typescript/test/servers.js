// Servers on loopback that stand for a node, or stand in front of the nodes.

import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { Agent, request } from "node:https";
import { text } from "node:stream/consumers";
import { access } from "./cluster.js";

/** Serves until the test ends. `answer` gets each request, with its `body` as text, and the response. */
export async function serve(context, answer) {
  const server = createServer(async (request, response) => {
    request.body = await text(request).catch(() => undefined);
    if (request.body === undefined) return;
    served.requests.push(request);
    await answer(request, response);
  });
  const served = { server, requests: [], connections: 0 };
  server.on("connection", () => served.connections++);
  await once(server.listen(0, "127.0.0.1"), "listening");
  context.after(() => server.close().closeAllConnections());
  served.url = `http://127.0.0.1:${server.address().port}`;
  return served;
}

export const reply = (response, status, json) => response.writeHead(status).end(JSON.stringify(json));

export const problem = (code) => ({ code, message: code, hint: "", retryable: false });

/** The events of a publish request. */
export const eventsOf = (request) => [JSON.parse(request.body)].flat();

/** Answers a publish as a node does that takes all events. Each event's sequence is its data. */
export function accept(request, response) {
  reply(response, 200, { accepted: eventsOf(request).map(({ data }) => ({ seq: data, duplicate: false })) });
}

const agent = new Agent({ keepAlive: true, ca: readFileSync(access.ca) });

/** Passes a request on to a node of the cluster, and its answer back. Without `passesClose`, the request outlasts its client. */
export function forward(url, { method, url: path, headers, body }, response, { passesClose = true } = {}) {
  const options = { method, agent, headers: { ...headers, host: new URL(url).host } };
  const passed = request(url + path, options, (answer) =>
    answer.pipe(response.writeHead(answer.statusCode, answer.headers)),
  );
  passed.on("error", () => response.destroy()).end(body);
  if (passesClose) response.on("close", () => response.writableFinished || passed.destroy());
}
