// A page of another origin uses the API, in a cluster whose `cors_allow` lets it.

import assert from "node:assert/strict";
import { test } from "node:test";

import { nodes, profile, rootToken } from "./support.js";

test("a page of another origin streams and publishes", async () => {
  const page = await profile.newPage();
  await page.goto(`${nodes[1].url}/livez`);
  const exchange = ([events, token]) =>
    new Promise((resolve, reject) => {
      const stream = new EventSource(`${events}?access_token=${encodeURIComponent(token)}`);
      const headers = { Authorization: `Bearer ${token}`, "Content-Type": "application/json" };
      stream.addEventListener("position", () => fetch(events, { method: "POST", headers, body: "[7]" }).catch(reject));
      stream.onmessage = ({ lastEventId, data }) => resolve([lastEventId.split("-").at(-1), JSON.parse(data).event.data]);
      stream.onerror = () => reject(new Error("the stream has failed"));
    });
  const events = `${nodes[0].url}/v1/channels/default/events`;
  assert.deepEqual(await page.evaluate(exchange, [events, rootToken]), ["1", [7]]);
});
