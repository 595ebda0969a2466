// Pages of a cluster with 10,000 channels. Times depend on the machine's load, so they are only
// reported. What is asserted is why they are short: few bytes, and few rows.

import assert from "node:assert/strict";

import { api, browserTest, until } from "./support.js";

const ANSWER_BYTES_MAX = 32 * 1024;
const ELEMENTS_MAX = 2000;

/** The sizes of what the page has fetched since it was loaded, by path. */
function fetched({ page }) {
  const read = () => performance.getEntriesByType("resource").map(({ name, encodedBodySize, transferSize }) => {
    return { path: new URL(name).pathname, bytes: encodedBodySize, transferred: transferSize };
  });
  return page.evaluate(read);
}

browserTest("each page fetches and draws little", async (open, context) => {
  assert.equal((await api("GET", "overview?max=0")).totals.channels, 10_000);
  const tab = await open("");
  for (const [route, heading] of [
    ["", "Overview"],
    ["channels", "Channels"],
    ["channels/shop.9999", "shop.9999"],
    ["dead-letters", "Dead letters"],
    ["clusters", "Clusters"],
  ]) {
    await tab.page.goto("about:blank");
    const started = performance.now();
    await tab.open(route);
    await tab.shows(heading);
    if (route === "") await tab.page.getByText("10,000").first().waitFor();
    context.diagnostic(`measured: ${heading} opens in ${Math.round(performance.now() - started)} ms`);

    const all = await fetched(tab);
    const answers = all.filter(({ path }) => path.startsWith("/v1/"));
    assert.ok(answers.length > 0);
    assert.deepEqual(answers.filter(({ bytes }) => bytes > ANSWER_BYTES_MAX), [], heading);
    // The browser has the files already, and only asks whether they have changed.
    const files = all.filter(({ path }) => path.endsWith(".js"));
    assert.deepEqual(files.filter(({ transferred }) => transferred > 1000), [], heading);
    const elements = await tab.page.locator("*").count();
    assert.ok(elements < ELEMENTS_MAX, `${heading} has ${elements} elements`);
  }
});

browserTest("any channel can be found, by paging or by searching", async (open) => {
  const tab = await open("channels");
  const ends = async () => {
    const names = await tab.keys("Channels");
    return [names[0], names.at(-1), names.length];
  };
  await until(ends, ["default", "shop.0049", 50]);
  await tab.find("link", "Next").click();
  await until(ends, ["shop.0050", "shop.0099", 50]);
  await tab.page.keyboard.press("/");
  await tab.page.keyboard.type("p.999");
  await until(ends, ["shop.9990", "shop.9999", 10]);
});
