// What the browser tests share. `tests/cluster/console.rs` starts the cluster, and describes it in
// CONSOLE_TEST_SETUP. With CONSOLE_TEST_SCREENSHOTS set to a directory, a failed test leaves a
// picture there. CONSOLE_TEST_WAIT_MS makes it fail sooner. CONSOLE_TEST_ASSETS names a folder whose
// files take the place of those in the program, so that an edit needs no build.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { after, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";

/** How long a condition may take to come true: a deadline, not an expectation. */
const SOON_MS = Number(process.env.CONSOLE_TEST_WAIT_MS ?? 45_000);

const setup = JSON.parse(process.env.CONSOLE_TEST_SETUP);
export const { binary, nodes, settingsFile, token: rootToken } = setup;

const { chromium } = createRequire(join(setup.modules, "/"))("playwright-core");
const browser = await chromium.launch({
  executablePath: setup.chromium,
  args: [
    "--disable-gpu",
    "--disable-quic",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--no-proxy-server",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
  ],
});
after(() => browser.close());
// Tabs share the cache of files, but each has its own token.
export const profile = await browser.newContext({ viewport: { width: 1280, height: 720 }, reducedMotion: "reduce" });
profile.setDefaultTimeout(SOON_MS);
const assets = process.env.CONSOLE_TEST_ASSETS;
if (assets) {
  await profile.route("**/console/**", (route) => {
    const path = join(assets, new URL(route.request().url()).pathname.replace("/console/", ""));
    return existsSync(path) ? route.fulfill({ path }) : route.continue();
  });
}

/** Calls the API as root, and returns the response. */
export function request(method, route, body, headers = {}) {
  const isRaw = body === undefined || typeof body === "string" || body instanceof Uint8Array;
  const type = isRaw ? {} : { "Content-Type": "application/json" };
  return fetch(`${nodes[0].url}/v1/${route}`, {
    method,
    headers: { Authorization: `Bearer ${rootToken}`, ...type, ...headers },
    body: isRaw ? body : JSON.stringify(body),
  });
}

/** Like `request`, which must succeed. Returns the parsed answer. */
export async function api(method, route, ...rest) {
  const response = await request(method, route, ...rest);
  const answer = await response.json();
  assert.ok(response.ok, `${method} ${route}: ${JSON.stringify(answer)}`);
  return answer;
}

export const exists = async (route) => (await request("GET", route)).ok;

/** Waits until `read` returns `expected`. */
export async function until(read, expected = true) {
  const deadline = Date.now() + SOON_MS;
  for (;;) {
    const actual = await read();
    try {
      return assert.deepEqual(actual, expected);
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
    await pause(50);
  }
}

/**
 * Runs in a page, and returns when the console has drawn the page at `newURL`. A browser does nothing for the
 * address that it is at, so the rows would stay as the last poll has left them.
 */
function changeHash(newURL) {
  return new Promise((resolve) => {
    window.addEventListener("hashchange", () => resolve(), { once: true });
    if (location.href === newURL) window.dispatchEvent(new HashChangeEvent("hashchange", { newURL }));
    else location.href = newURL;
  });
}

/** A browser tab. It records everything that no page of the console may do. */
class Tab {
  faults = [];

  /** `issuer` is an origin to which the tab may go, but which a page of the console may not call. */
  constructor(page, node, issuer) {
    Object.assign(this, { page, node });
    page.on("pageerror", (error) => this.faults.push(`uncaught: ${error.stack}`));
    page.on("dialog", (dialog) => {
      this.faults.push(`a script opened a dialog: ${dialog.message()}`);
      return dialog.dismiss();
    });
    page.on("request", (sent) => {
      const { origin } = new URL(sent.url());
      const isAllowed = origin === node.url || (origin === issuer && sent.isNavigationRequest());
      if (!isAllowed) this.faults.push(`a request to another origin: ${sent.url()}`);
      if (sent.url().includes(rootToken)) this.faults.push("the token is in a URL");
    });
    page.on("response", (answer) => {
      const isFile = !/^\/(v1\/|readyz$)/.test(new URL(answer.url()).pathname);
      if (isFile && answer.status() >= 400) this.faults.push(`a missing file: ${answer.url()}`);
    });
    page.on("console", (message) => {
      // The browser also logs refusals of the API, which pages expect and show.
      const isError = message.type() === "error" && !/^Failed to load resource/.test(message.text());
      if (isError) this.faults.push(`logged: ${message.text()}`);
    });
  }

  /** Opens an address such as `channels/orders`. Afterwards the page has nothing that it has read before. */
  async open(route) {
    const { href } = new URL(`${this.node.url}/#/${route}`);
    if (this.page.url().startsWith(`${this.node.url}/#`)) await this.page.evaluate(changeHash, href);
    else await this.page.goto(href);
  }

  async signIn(token) {
    await this.page.getByLabel("Token", { exact: true }).fill(token);
    await this.page.keyboard.press("Enter");
  }

  /** The element with this role and, if one is given, this name. */
  find(role, name) {
    return this.page.getByRole(role, { name, exact: true });
  }

  /** Waits until a page with this heading has loaded all its parts. */
  async shows(heading) {
    await this.page.getByRole("heading", { level: 1, name: heading }).waitFor();
    await until(() => this.page.locator("main .loading").count(), 0);
  }

  /** The row of a table that has a cell with this text. */
  row(text) {
    return this.page.locator("tbody tr").filter({ has: this.page.getByText(text, { exact: true }) });
  }

  /** The text of the first link in each row of a table, or of its first cell if the user may follow none. */
  keys(table) {
    const read = (rows) => rows.map((row) => (row.querySelector("a") ?? row.cells[0]).textContent);
    return this.find("table", table).locator("tbody tr").evaluateAll(read);
  }

  /** Fills the fields of the open dialog, by label, and presses one of its buttons. */
  async answer(button, fields = {}) {
    const dialog = this.find("dialog");
    for (const [label, value] of Object.entries(fields)) {
      const field = dialog.getByLabel(label, { exact: true });
      const isChoice = await field.evaluate((element) => element.tagName === "SELECT");
      await (isChoice ? field.selectOption(value) : field.fill(value));
    }
    await dialog.getByRole("button", { name: button, exact: true }).click();
  }

  /** Waits until the open dialog names a loss with this text, and consents to it. */
  async confirm(button, loss) {
    await this.find("dialog").getByRole("status").filter({ hasText: loss }).waitFor();
    await this.answer(button);
  }

  /** Waits for an alert with this text. */
  alerts(text) {
    return this.find("alert").filter({ hasText: text }).first().waitFor();
  }
}

/** A tab of root at the first node that an earlier test has left. A new one takes a new process. */
let spareTab = null;

async function newTab(route, { token = rootToken, node = nodes[0], colorScheme = "light", issuer }, tabs) {
  const tab = new Tab(await profile.newPage(), node, issuer);
  tabs.push(tab);
  await tab.page.emulateMedia({ colorScheme });
  await tab.open(route);
  if (token === null) return tab;
  await tab.signIn(token);
  await tab.find("navigation", "Main").waitFor();
  return tab;
}

/**
 * A test that gets `open(route, options)`, which returns a tab that is signed in, unless `token` is
 * null. The test fails if a tab has recorded a fault.
 */
export function browserTest(name, body) {
  test(name, async (context) => {
    const tabs = [];
    let rootTab = spareTab;
    spareTab = null;
    if (rootTab) tabs.push(rootTab);
    let hasOldToasts = rootTab !== null;
    async function open(route, options) {
      if (options) return newTab(route, options, tabs);
      // Those of an earlier test would cover buttons, and could be taken for this test's.
      if (hasOldToasts) await rootTab.page.evaluate(() => document.getElementById("toasts").replaceChildren());
      hasOldToasts = false;
      if (rootTab) await rootTab.open(route);
      return (rootTab ??= await newTab(route, {}, tabs));
    }
    try {
      await body(open, context);
      assert.deepEqual(tabs.flatMap((tab) => tab.faults), []);
      spareTab = rootTab;
    } catch (error) {
      for (const tab of tabs) await describe(tab, `${name} ${tabs.indexOf(tab)}`, context);
      throw error;
    } finally {
      await Promise.all(tabs.filter((tab) => tab !== spareTab).map((tab) => tab.page.close()));
    }
  });
}

async function describe({ page, faults }, name, context) {
  context.diagnostic([page.url(), ...faults, await page.locator("body").ariaSnapshot()].join("\n"));
  const directory = process.env.CONSOLE_TEST_SCREENSHOTS;
  if (directory) await page.screenshot({ path: join(directory, `${name.replace(/\W+/g, "-")}.png`) });
}
