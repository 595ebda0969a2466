// Publishes, pulls and settles with the types in `api.d.ts`, which openapi-typescript has generated.

import createClient from "openapi-fetch";
import type { components, paths } from "./api.js";

declare const process: { argv: string[] };

const [baseUrl, token] = process.argv.slice(2);
const client = createClient<paths>({ baseUrl, headers: { Authorization: `Bearer ${token}` } });
const path = { channel: "default", proxy: "typescript" };

function order(n: number): components["schemas"]["CloudEvent"] {
  return { specversion: "1.0", id: String(n), source: "/shop", type: "order", data: { n }, region: "eu" };
}

await client.PUT("/v1/channels/{channel}/proxies/{proxy}", {
  params: { path },
  body: { qos: { ack_wait: "1m", redelivery_delay: [100, "1s"] } },
});
await client.POST("/v1/channels/{channel}/events", { params: { path, query: { type: "order" } }, body: { n: 1 } });
await client.POST("/v1/channels/{channel}/events/batch", { params: { path }, body: [order(2), order(3)] });

const bodies: unknown[] = [];
while (bodies.length < 3) {
  const { data, error } = await client.POST("/v1/channels/{channel}/proxies/{proxy}/pull", {
    params: { path },
    body: { wait_ms: 20_000 },
  });
  if (!data?.deliveries.length) throw new Error(`no events: ${JSON.stringify(error)}`);
  bodies.push(...data.deliveries.map(({ event }) => event.data));
  await client.POST("/v1/channels/{channel}/proxies/{proxy}/settle", {
    params: { path },
    body: { ack: data.deliveries.map((delivery) => delivery.token) },
  });
}
if (JSON.stringify(bodies) !== '[{"n":1},{"n":2},{"n":3}]') throw new Error(JSON.stringify(bodies));
