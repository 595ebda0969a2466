// Publishing, reading and filtering events, and dead letters.

import assert from "node:assert/strict";

import { api, browserTest, until } from "./support.js";

const MARKUP = `<script>alert(1)</script><img src=x onerror="alert(2)">`;

const body = (tab, region) => tab.find("region", region).locator("pre.body").textContent();

/** Makes a channel with the proxy `worker`, which gives up each of these events. */
async function deadLetters(channel, events, reason) {
  const worker = `channels/${channel}/proxies/worker`;
  await api("PUT", `channels/${channel}`);
  await api("PUT", worker);
  for (const event of events) {
    await api("POST", `channels/${channel}/events`, event);
    const { deliveries } = await api("POST", `${worker}/pull`, { wait_ms: 30_000 });
    await api("POST", `${worker}/settle`, { give_up: [deliveries[0].token], reason });
  }
}

browserTest("an event is published, decoded and explained", async (open) => {
  await api("PUT", "channels/notes");
  await api("PUT", "channels/notes/proxies/archive");
  const tab = await open("channels/notes/events");
  const text = '{"id": 12345678901234567890, "item": "crème"}';
  await tab.find("button", "Publish").click();
  await tab.answer("Publish", { Type: "note.added", Body: text });
  await tab.find("dialog").waitFor({ state: "detached" });

  const stored = await api("GET", "channels/notes/events/1");
  assert.equal(stored.event.type, "note.added");
  assert.equal(Buffer.from(stored.body_base64, "base64").toString(), text);

  await tab.find("table", "Events").getByRole("link", { name: "1", exact: true }).click();
  // A number that JavaScript cannot hold keeps its digits.
  assert.match(await body(tab, "Event 1"), /"id": 12345678901234567890,\n/);
  await tab.find("region", "Event 1").getByText("archive").first().waitFor();
  await tab.find("button", "Text").click();
  assert.equal(await body(tab, "Event 1"), text);
  await tab.find("button", "Hex").click();
  await tab.page.reload();
  assert.match(await body(tab, "Event 1"), /7b 22 69 64/);
});

browserTest("the list shows bytes as text if they are text, and otherwise as hex", async (open) => {
  await api("PUT", "channels/raw");
  const untyped = { "Content-Type": "application/octet-stream" };
  for (const bytes of [Buffer.from("crème ".repeat(50)), Buffer.from([0, 255, 16])]) {
    await api("POST", "channels/raw/events", bytes, untyped);
  }
  const table = (await open("channels/raw/events")).find("table", "Events");
  await table.getByText("crème crème").waitFor();
  await table.getByText("00 ff 10").waitFor();
});

browserTest("a filter is tried, followed live and applied to a proxy", async (open) => {
  await api("PUT", "channels/orders");
  await api("PUT", "channels/orders/proxies/review");
  const publish = (total) => api("POST", "channels/orders/events", { total });
  for (const total of [250, 40, 900]) await publish(total);
  const tab = await open("channels/orders/events");
  await until(() => tab.keys("Events"), ["3", "2", "1"]);

  async function tryFilter(filter) {
    await tab.page.getByLabel("Filter", { exact: true }).fill(filter);
    await tab.find("button", "Try").click();
  }
  await tryFilter("data.total >");
  await tab.alerts(/column/);
  await tryFilter("data.total > 100");
  await until(() => tab.keys("Events"), ["3", "1"]);

  await tab.find("button", "Live").click();
  for (const total of [5, 500]) await publish(total);
  await until(() => tab.keys("Events"), ["5", "3", "1"]);

  await tab.find("button", "Apply to proxy").click();
  await tab.answer("Apply", { Proxy: "review" });
  await tab.page.getByText(/This drops 2 of the 5 events/).waitFor();
  await tab.answer("Apply");
  await until(async () => (await api("GET", "channels/orders/proxies/review")).filter, "data.total > 100");
});

browserTest("one dead letter is replayed, and another is dropped", async (open) => {
  await deadLetters("mail", [{ to: "ada" }, { to: "bob" }], "the mailbox is full");
  const tab = await open("channels/mail/dead-letters");
  await until(async () => (await tab.keys("Dead letters")).sort(), ["1", "2"]);
  async function choose(seq, action) {
    await tab.find("table", "Dead letters").getByRole("link", { name: seq, exact: true }).click();
    const letter = tab.find("region", `Dead letter ${seq}`);
    await letter.getByText("the mailbox is full").first().waitFor();
    await letter.getByRole("button", { name: action, exact: true }).click();
  }

  await choose("1", "Replay");
  await tab.answer("Replay");
  const { deliveries } = await api("POST", "channels/mail/proxies/worker/pull", { wait_ms: 30_000 });
  assert.deepEqual(deliveries.map(({ event }) => event.data), [{ to: "ada" }]);
  await until(() => tab.keys("Dead letters"), ["2"]);

  const kept = async () => (await api("GET", "channels/mail/dead-letters")).kept;
  await choose("2", "Drop");
  await tab.find("dialog").waitFor();
  assert.equal(await kept(), 1);
  await tab.answer("Drop");
  await until(kept, 0);
});

browserTest("markup in events, reasons and addresses stays text", async (open) => {
  await deadLetters("comments", [MARKUP], MARKUP);
  const attributes = new URLSearchParams({ type: MARKUP, subject: MARKUP });
  await api("POST", `channels/comments/events?${attributes}`, { [MARKUP]: MARKUP });

  const tab = await open("");
  const escaped = encodeURIComponent(MARKUP);
  for (const [route, place] of [
    ["channels/comments/events?seq=1", "pre.body"],
    ["channels/comments/events?seq=2", "pre.body.json"],
    ["channels/comments/events", "tbody"],
    ["channels/comments/dead-letters?seq=1", "pre.body"],
    ["channels/comments/dead-letters", "tbody"],
    [`channels?q=${escaped}`, ".card"],
    [`channels/${escaped}`, "h1"],
  ]) {
    await tab.open(route);
    await tab.page.locator(`main ${place}`).filter({ hasText: "<script>alert(1)" }).first().waitFor();
    assert.equal(await tab.page.locator("main script, main img").count(), 0, route);
  }
});

browserTest("the policy refuses markup, even if a page should try to insert it", async (open) => {
  const tab = await open("", { token: null });
  const insert = (markup) => (document.body.innerHTML = markup);
  await assert.rejects(tab.page.evaluate(insert, MARKUP), /TrustedHTML/);
  // This also shows that the other tests would notice a violation.
  await until(() => tab.faults.some((fault) => fault.includes("TrustedHTML")));
  tab.faults.length = 0;
});

browserTest("a search goes on until it is stopped, and a history is entered at a time", async (open) => {
  await api("PUT", "channels/long", { qos: { history_events: 100_000 } });
  const event = { specversion: "1.0", source: "/shop", type: "tick" };
  const batch = (from) => Array.from({ length: 1000 }, (_, index) => ({ ...event, id: `e${from + index}` }));
  for (let from = 1; from <= 20_000; from += 1000) await api("POST", "channels/long/events/batch", batch(from));

  // The last range is held back, so that the search is seen under way.
  let release;
  const released = new Promise((resolve) => (release = resolve));
  const tab = await open("channels/long/events", {});
  await tab.page.route(/events\?from=1&until=/, (route) => released.then(() => route.continue()));
  await tab.page.getByLabel("Filter", { exact: true }).fill("id = 'e7'");
  await tab.find("button", "Try").click();
  await tab.page.getByText(/^Searched [\d,]+ of 20,000 events$/).waitFor();
  await tab.find("button", "Stop").click();
  await tab.page.getByText(/Older events were not searched/).waitFor();
  release();
  await tab.find("button", "Try").click();
  await until(() => tab.keys("Events"), ["7"]);

  await tab.open("channels/long/events");
  await until(async () => (await tab.keys("Events"))[0], "20000");
  await tab.page.getByLabel("Time", { exact: true }).fill("2020-01-01T00:00");
  await tab.find("button", "Go to local time").click();
  await tab.find("region", "Event 1").waitFor();
  await until(async () => (await tab.keys("Events"))[0], "11");
  await tab.find("link", "Newer").click();
  await until(async () => (await tab.keys("Events"))[0], "61");
});

browserTest("the events of one key are listed, with its version", async (open) => {
  const key = `a/b ${MARKUP}`;
  await api("PUT", "channels/keyed", { qos: { index_keys: true, retention: "1h" } });
  for (const [n, one] of [key, "other", key, "other"].entries())
    await api("POST", `channels/keyed/events?key=${encodeURIComponent(one)}`, { n });
  const tab = await open("channels/keyed/events");
  await tab.find("textbox", "Key").fill(key);
  await tab.find("button", "List this key").click();
  await tab.page.getByText("2 events shown, oldest first. The key has version 3.").waitFor();
  assert.deepEqual(await tab.find("table", "Events").getByRole("link").allTextContents(), ["1", "3"]);
  await tab.find("table", "Events").getByRole("link", { name: "3", exact: true }).click();
  assert.match(await body(tab, "Event 3"), /"n": 2/);
});
