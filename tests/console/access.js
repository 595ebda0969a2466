// Signing in, and what each user sees.

import assert from "node:assert/strict";

import { api, browserTest, nodes, rootToken, until } from "./support.js";

const sections = (tab) => tab.find("navigation", "Main").getByRole("link").allTextContents();

browserTest("a shared link asks for a token, and then opens its page", async (open) => {
  const tab = await open("channels/default/qos", { token: null });
  await tab.signIn("not-the-token");
  await tab.alerts(/token/i);
  assert.equal(await tab.find("navigation", "Main").count(), 0);

  await tab.signIn(` ${rootToken} `);
  await tab.shows("default");
  await tab.page.reload();
  await tab.shows("default");
  assert.equal(tab.page.url(), `${nodes[0].url}/#/channels/default/qos`);

  await tab.find("button", "Sign out").click();
  await tab.find("button", "Sign in").waitFor();
  const stored = await tab.page.evaluate(() => JSON.stringify([{ ...localStorage }, { ...sessionStorage }]));
  assert.ok(!stored.includes(rootToken), stored);
});

browserTest("a restricted user sees only what it may, and only until it is removed", async (open) => {
  await api("PUT", "channels/prices");
  await api("PUT", "channels/salaries");
  await api("POST", "channels/salaries/events", "confidential");
  const { token } = await api("POST", "users", { name: "reader", consume: ["prices"] });

  const tab = await open("channels", { token });
  await until(() => tab.keys("Channels"), ["prices"]);
  for (const section of ["Clusters", "Nodes", "Hosts", "Users", "Connections"]) {
    assert.ok(!(await sections(tab)).includes(section), section);
  }
  assert.equal(await tab.find("button", "New channel").count(), 0);

  await tab.open("channels/prices/events");
  await tab.shows("prices");
  for (const button of ["Publish", "Delete channel", "Apply to proxy"]) {
    assert.equal(await tab.find("button", button).count(), 0, button);
  }

  await tab.open("channels/salaries/events?seq=1");
  await tab.page.getByText(/right|not allowed|may not/i).first().waitFor();
  assert.ok(!(await tab.page.content()).includes("confidential"));

  await api("DELETE", "users/reader");
  await tab.find("button", "Sign in").waitFor();
});

browserTest("every page opens, in light for root and in dark for a monitor", async (open) => {
  const monitor = await api("POST", "users", { name: "watcher", role: "monitor" });
  const backgrounds = new Set();
  for (const options of [undefined, { colorScheme: "dark", token: monitor.token }]) {
    const tab = await open("", options);
    const names = await sections(tab);
    assert.ok(names.length >= 8, `${names}`);
    for (const name of names) {
      await tab.find("navigation", "Main").getByRole("link", { name, exact: true }).click();
      await until(() => tab.page.locator("nav[aria-label=Main] [aria-current]").textContent(), name);
      await until(() => tab.page.locator("main .loading").count(), 0);
      assert.deepEqual(await tab.find("alert").allTextContents(), [], name);
      const changes = tab.find("button", /^(New|Add|Remove|Delete|Drain|Hand over|Make leader)/);
      if (options) assert.deepEqual(await changes.allTextContents(), [], name);
    }
    await tab.open("channels/@system/events");
    await tab.row("aqueduct.leader.elected").first().waitFor();
    backgrounds.add(await tab.page.evaluate(() => getComputedStyle(document.body).backgroundColor));
  }
  assert.equal(backgrounds.size, 2);
});
