// Finding events, and reading them. These tests need only one node.

import assert from "node:assert/strict";

import { api, browserTest, until } from "./support.js";

const publish = (channel, events) =>
  api(
    "POST",
    `channels/${channel}/events/batch`,
    events.map((event) => ({ specversion: "1.0", source: "/shop", type: "tick", id: crypto.randomUUID(), ...event })),
  );

const numbered = (length) => Array.from({ length }, (_, index) => ({ data: { n: index + 1 } }));

async function search(tab, text) {
  await tab.page.getByLabel("Filter", { exact: true }).fill(text);
  await tab.find("button", "Try").click();
}

async function goToTime(tab, time) {
  await tab.page.getByLabel("Time", { exact: true }).fill(time);
  await tab.find("button", "Go to local time").click();
}

/** The parts of the page that reach beyond their frame to the side. */
const tooWide = (tab) =>
  tab.page
    .locator("html, main .scroll, main .card")
    .evaluateAll((all) => all.filter((one) => one.scrollWidth > one.clientWidth + 1).map((one) => one.textContent));

browserTest("the loss is counted before a filter is applied, and again if it grows", async (open) => {
  const proxy = "channels/sieved/proxies/review";
  await api("PUT", "channels/sieved");
  await api("PUT", proxy);
  await publish("sieved", numbered(100));
  const tab = await open("channels/sieved/events");
  await search(tab, "data.n <= 10");
  await tab.find("button", "Apply to proxy").click();
  await tab.answer("Apply");
  await tab.find("dialog").getByText("drops 90 of the 100 events").waitFor();
  await publish("sieved", numbered(50));
  await tab.answer("Apply");
  await tab.find("dialog").getByText("drops 130 of the 150 events").waitFor();
  assert.ok(!(await api("GET", proxy)).filter);
  await tab.confirm("Apply", "drops 130 of the 150 events");
  await until(async () => (await api("GET", proxy)).filter, "data.n <= 10");
});

browserTest("a search prefers an id that was given to the sequence of an event without one", async (open) => {
  await api("PUT", "channels/numbers");
  await api("POST", "channels/numbers/events", "1");
  await publish("numbers", [{ id: "1" }]);
  const tab = await open("channels/numbers/events");
  await search(tab, "1");
  await tab.page.waitForURL(/seq=2/);
});

browserTest("a time before the history says that events are no longer retained", async (open) => {
  await api("PUT", "channels/short", { qos: { history_events: 5 } });
  await publish("short", numbered(20));
  await until(async () => (await api("GET", "channels/short/events")).first_retained, 16);
  const tab = await open("channels/short/events");
  await goToTime(tab, "2020-01-01T00:00");
  await tab.page.getByText(/^Event 16 is the first retained event from Jan 1, 2020/).waitFor();
  await tab.page.getByText(/no longer retained/).waitFor();
});

browserTest("a time and a filter combine, in either order", async (open) => {
  await api("PUT", "channels/timed");
  await publish("timed", numbered(200));
  const tab = await open("channels/timed/events");
  const newest = async () => (await tab.keys("Events"))[0];
  await search(tab, "data.n > 30");
  await tab.page.waitForURL(/filter=/);
  await goToTime(tab, "2020-01-01T00:00");
  await tab.page.getByText(/^Event 31 is the first event from .* that passes the filter/).waitFor();
  await until(newest, "41");
  await search(tab, "data.n > 100");
  await tab.find("region", "Event 101").waitFor();
  await until(newest, "111");
  await tab.find("button", "Newer").click();
  await until(newest, "161");
  await tab.find("link", "Newest").click();
  await until(newest, "200");
});

browserTest("the search finds ids that are numbers or have spaces, and still finds sequences", async (open) => {
  await api("PUT", "channels/named");
  await publish("named", [{ id: "100045" }, { id: "order 17" }, { id: "1" }, { id: "last" }]);
  const tab = await open("channels/named/events");
  for (const [text, seq] of [["100045", 1], ["order 17", 2], ["4", 4], ["1", 3]]) {
    await search(tab, text);
    await tab.find("region", `Event ${seq}`).waitFor();
  }
  await tab.page.locator("#toasts").getByRole("link", { name: "Show sequence 1", exact: true }).click();
  await tab.find("region", "Event 1").waitFor();
  assert.equal(await tab.page.locator("#toasts a").count(), 0);
  await search(tab, "order 18");
  await tab.page.getByText(/No retained event or dead letter has this id/).waitFor();
});

browserTest("the list shows that newer events exist", async (open) => {
  await api("PUT", "channels/growing");
  await publish("growing", numbered(1));
  const tab = await open("channels/growing/events");
  await until(() => tab.keys("Events"), ["1"]);
  await publish("growing", numbered(2));
  await tab.find("button", "2 newer events").click();
  await until(() => tab.keys("Events"), ["3", "2", "1"]);
  await tab.find("button", "2 newer events").waitFor({ state: "detached" });
});

browserTest("a text is cut with a mark, and between characters", async (open) => {
  const family = "👨‍👩‍👧";
  await api("PUT", "channels/cut");
  await publish("cut", [{ datacontenttype: "text/plain", data: `a${family.repeat(9000)}` }]);
  await api("POST", "channels/cut/events", new Uint8Array(500), { "Content-Type": "application/octet-stream" });
  const tab = await open("channels/cut/events?seq=1");
  const whole = new RegExp(`^a(${family})+…$`, "u");
  assert.match(await tab.row("1").getByRole("cell").last().textContent(), whole);
  assert.match(await tab.row("2").getByRole("cell").last().textContent(), /^(00 )+…$/);
  assert.match(await tab.page.locator("pre.body").textContent(), whole);
});

browserTest("long names leave the body and the buttons in view", async (open) => {
  const [channel, proxy] = ["c".repeat(64), "p".repeat(64)];
  const worker = `channels/${channel}/proxies/${proxy}`;
  const type = `com.example.${"international.".repeat(8)}changed`;
  const subject = "/tenants/acme/regions/europe/customers/000123/orders/456";
  await api("PUT", `channels/${channel}`);
  await api("PUT", worker);
  await publish(channel, [1, 2].map((n) => ({ id: String(n).repeat(100), type, subject, data: { n } })));
  const { deliveries } = await api("POST", `${worker}/pull`, { wait_ms: 30_000 });
  await api("POST", `${worker}/settle`, { give_up: [deliveries[0].token], reason: "r".repeat(200) });

  const tab = await open(`channels/${channel}/events`, {});
  await tab.row("1").getByText(subject, { exact: true }).waitFor();
  assert.ok((await tab.row("1").getByRole("cell").last().boundingBox()).width > 200);
  const tabs = ["events", "events?seq=1", "proxies", "dead-letters", "dead-letters?seq=1"];
  for (const route of ["", "channels", "dead-letters", worker, ...tabs.map((name) => `channels/${channel}/${name}`)]) {
    await tab.open(route);
    await tab.page.reload();
    await tab.shows(/./);
    for (const width of [1280, 390]) {
      await tab.page.setViewportSize({ width, height: 720 });
      assert.deepEqual(await tooWide(tab), [], `${route} at ${width} px`);
    }
  }
});

browserTest("a user who may only read finds and opens events", async (open) => {
  await api("PUT", "channels/public");
  await publish("public", [{ id: "first" }, { id: "second" }]);
  const { token } = await api("POST", "users", { name: "only-reads", read: ["public"] });
  const tab = await open("channels/public/events", { token });
  await search(tab, "2");
  await tab.find("region", "Event 2").getByText("second", { exact: true }).waitFor();
  await tab.shows("public");
  assert.equal(await tab.find("alert").count(), 0);
});

browserTest("a duration has its units, and is not rounded by half", async (open) => {
  const tab = await open("");
  const shown = await tab.page.evaluate(async (values) => {
    const { duration } = await import(new URL("lib/format.js", document.querySelector("script[type=module]").src));
    return values.map(duration);
  }, [0, 250, 1950, 59_999, 119_000, 3_600_000, 6_960_000, 169_200_000]);
  assert.deepEqual(shown, ["0 s", "250 ms", "1.9 s", "59 s", "1 min 59 s", "1 h", "1 h 56 min", "1 d 23 h"]);
});

browserTest("a duration is read as people type it, and never guessed", async (open) => {
  const tab = await open("");
  const taken = { "": null, "250ms": 250, "1.5 Hours": 5_400_000, "1h30m": 5_400_000, "2 min 5 s": 125_000, "1w": 604_800_000 };
  const refused = ["30", "1h 30", "1M", "1,5h", "-1s", "in 1h", "3 fortnights", `${"9".repeat(20)}d`];
  const read = await tab.page.evaluate(async (texts) => {
    const { typedMs } = await import(new URL("lib/format.js", document.querySelector("script[type=module]").src));
    return Promise.all(texts.map(async (text) => typedMs("Age", text)).map((ms) => ms.catch(({ message }) => message)));
  }, [...Object.keys(taken), ...refused]);
  assert.deepEqual(read, [...Object.values(taken), ...refused.map((text) => `Age: '${text}' is not a duration`)]);
});
