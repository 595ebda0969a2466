// Every page and dialog with long names, on a phone and at 1280 px. With CONSOLE_TEST_SCREENSHOTS set, each
// leaves its pictures there.

import assert from "node:assert/strict";
import { join } from "node:path";

import { api, browserTest, nodes, rootToken, until } from "./support.js";

const long = (start) => start.padEnd(64, "_of_western_europe");
const [channel, proxy, schedule, user, member] = ["orders", "billing", "nightly", "clerk", "paris"].map(long);
const bridge = long("uplink").slice(0, 36);
const ofChannel = `channels/${channel}`;
const ofProxy = `${ofChannel}/proxies/${proxy}`;

/** Runs in the page. Describes what reaches beyond the screen or its frame, and what is squeezed into a sliver. */
function findFlaws() {
  const root = document.querySelector("dialog[open]") ?? document.documentElement;
  const all = (selector) => [root, ...root.querySelectorAll(selector)].filter((one) => one.matches(selector));
  const isWide = (one) => one.scrollWidth > one.clientWidth + 1;
  const isOutside = (one) => one.getBoundingClientRect().right > innerWidth;
  const isSliver = (one) => one.clientWidth < 100 && one.innerText.length > 60;
  const isNarrow = (one) => one.clientWidth < 140;
  const flaws = [
    ...all("html, dialog, nav, .card, .scroll, .map-box").filter(isWide),
    ...all("button, input, select, textarea, .map-label").filter(isOutside),
    ...all("td, dd").filter(isSliver),
    ...all(".field input").filter(isNarrow),
  ];
  return flaws.map((one) => `${one.localName}.${one.className}: ${one.textContent.slice(0, 60)}`);
}

/** Returns the flaws of what the tab shows, at both widths. */
async function inspect({ page }, name) {
  const flaws = [];
  for (const width of [390, 1280]) {
    await page.setViewportSize({ width, height: 800 });
    flaws.push(...(await page.evaluate(findFlaws)).map((flaw) => `${name} at ${width} px: ${flaw}`));
    const directory = process.env.CONSOLE_TEST_SCREENSHOTS;
    if (!directory) continue;
    const fullPage = (await page.locator("dialog").count()) === 0;
    await page.screenshot({ path: join(directory, `${width}-${name.replace(/\W+/g, "-")}.png`), fullPage });
  }
  return flaws;
}

async function fillCluster() {
  const type = `com.example.${"international.".repeat(6)}changed`;
  const event = { specversion: "1.0", source: "/shop", type, subject: long("/customers/000123/"), data: { n: 1 } };
  await api("PUT", ofChannel);
  await api("PUT", ofProxy, { types: [type], filter: `subject <> '${long("nobody")}'` });
  await api("POST", `${ofChannel}/events/batch`, [1, 2, 3, 4].map((n) => ({ ...event, id: long(`job${n}`) })));
  const pull = async () => (await api("POST", `${ofProxy}/pull`, { max: 1, wait_ms: 30_000, lease_ms: 600_000 })).deliveries[0].token;
  const reason = `the server ${long("mail")} has refused the address`;
  await api("POST", `${ofProxy}/settle`, { give_up: [await pull()], reason });
  await api("POST", `${ofProxy}/settle`, { nack: [await pull()], reason, delay_ms: 600_000, stack_trace: type.repeat(3) });
  await pull();
  await api("PATCH", `${ofChannel}/labels`, { labels: { [long("team")]: long("shop").repeat(3), tier: "1" } });
  const times = { schedule: "0,15,30,45 2 1 JAN,APR,JUL,OCT *", zone: "America/Argentina/Buenos_Aires" };
  await api("PUT", `${ofChannel}/schedules/${schedule}`, { ...times, no_overlap: true, event: { type } });
  await api("POST", `${ofChannel}/schedules/${schedule}/run`);
  await api("POST", "users", { name: user, publish: [channel], consume: [`${channel}/${proxy}`], manage: [channel] });
  for (const name of [member, "lyon"]) await api("POST", "clusters", { name, publish: [channel], consume: [channel] });
  // The bridge never connects, because the node's port for peers takes no clients.
  const legs = [{ way: "export", local: channel, remote: long("archive") }];
  await api("POST", "bridges", { name: bridge, servers: [nodes[0].peer], legs });
}

/** The pages, each with the buttons that open its dialogs. */
const PAGES = {
  overview: ["", "Keyboard shortcuts"],
  channels: ["channels", "New channel"],
  proxies: [ofChannel, "Publish", "Delete channel", "New proxy"],
  events: [`${ofChannel}/events?seq=1`],
  letter: [`${ofChannel}/dead-letters?seq=1`, "Select", "Replay", "Drop all"],
  schedules: [`${ofChannel}/schedules`, "Set a schedule", "Edit", "Run now"],
  qos: [`${ofChannel}/qos`, "Edit"],
  labels: [`${ofChannel}/labels`, "Set a label", "Remove"],
  proxy: [ofProxy, "Seek", "Purge", "Delete proxy", "Edit", "Stack trace", "Give up"],
  letters: ["dead-letters"],
  clusters: ["clusters", "Add bridge", "Add member", "Edit", "Remove"],
  nodes: ["nodes", "Hand over leadership"],
  hosts: ["hosts"],
  users: ["users", "New user", "Edit", "Rotate token"],
  connections: ["connections"],
};

browserTest("every page and dialog fits a phone and 1280 px, with long names", async (open) => {
  await fillCluster();
  const tab = await open("", { token: null });
  await tab.signIn("wrong");
  await tab.alerts(/./);
  const flaws = await inspect(tab, "sign-in");
  await tab.signIn(rootToken);
  await tab.find("navigation", "Main").waitFor();

  for (const [name, [route, ...buttons]] of Object.entries(PAGES)) {
    await tab.open(route);
    await tab.shows(/./);
    flaws.push(...(await inspect(tab, name)));
    for (const button of buttons) {
      // Of the two buttons Edit on the page of the clusters, the bridge's is the last.
      await (name === "clusters" ? tab.find("button", button).last() : tab.find("button", button).first()).click();
      await tab.find("dialog").waitFor();
      await until(() => tab.find("dialog").locator("button:disabled").count(), 0);
      flaws.push(...(await inspect(tab, `${name}, ${button}`)));
      await tab.page.keyboard.press("Escape");
      await tab.page.locator("dialog").waitFor({ state: "detached" });
    }
  }
  await api("DELETE", `bridges/${bridge}`);
  assert.deepEqual(flaws, []);
});
