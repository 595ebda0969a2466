// The node says what a user may do, a sign-in ends in all its tabs, and a refusal is no outage.

import assert from "node:assert/strict";
import { execFileSync, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { connect, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { api, browserTest, nodes, request, rootToken, until } from "./support.js";

const OUTAGE = /does not answer|no leader|out of service|Not connected/i;

const addUser = async (name, rights) => (await api("POST", "users", { name, ...rights })).token;
const tabNames = (tab) => tab.find("navigation", "Channel").getByRole("link").allTextContents();

function tooManyRequests(route) {
  const error = { code: "overloaded", message: "user 'busy' has too many requests", hint: "send fewer" };
  return route.fulfill({ status: 429, json: { error } });
}

async function freePort() {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address();
  await once(server.close(), "close");
  return port;
}

async function listens(port) {
  const socket = connect(port, "127.0.0.1");
  const isOpen = await once(socket, "connect").then(() => true, () => false);
  socket.destroy();
  return isOpen;
}

/** Runs HAProxy with TLS in front of the node until the test ends, and returns its URL. */
async function startHaproxy(context) {
  const dir = mkdtempSync(join(tmpdir(), "aqueduct-console-"));
  context.after(() => rmSync(dir, { recursive: true, force: true }));
  const certify = "req -x509 -newkey rsa:2048 -nodes -subj /CN=127.0.0.1 -out tls.pem -keyout tls.pem.key";
  execFileSync("openssl", certify.split(" "), { cwd: dir, stdio: "ignore" });
  const port = await freePort();
  const settings = `
    global
      maxconn 100
    listen console
      mode http
      option abortonclose
      option http-no-delay
      timeout connect 5s
      timeout client 1m
      timeout server 1m
      bind 127.0.0.1:${port} ssl crt tls.pem alpn h2,http/1.1
      server node ${new URL(nodes[0].url).host}\n`;
  writeFileSync(join(dir, "haproxy.cfg"), settings);
  const haproxy = spawn("haproxy", ["-db", "-f", "haproxy.cfg"], { cwd: dir, stdio: "ignore" });
  context.after(() => haproxy.kill("SIGKILL"));
  await until(() => listens(port));
  return `https://127.0.0.1:${port}`;
}

browserTest("a user with only the right read sees its channels and their events", async (open) => {
  await api("PUT", "channels/board.prices");
  await api("PUT", "channels/wages");
  await api("POST", "channels/board.prices/events?type=price.changed", "42");
  const tab = await open("channels", { token: await addUser("screen", { read: ["board.*"] }) });
  await until(() => tab.keys("Channels"), ["board.prices"]);

  await tab.find("link", "board.prices").click();
  await tab.row("price.changed").waitFor();
  assert.deepEqual(await tabNames(tab), ["Events"]);
  assert.deepEqual(await tab.find("alert").allTextContents(), []);
  assert.equal(await tab.find("button", "Publish").count(), 0);
});

browserTest("the node says what a user may do with a channel and a proxy", async () => {
  const token = await addUser("mailer", { append: ["shop.*"], consume: ["jobs/mail"], read: ["news"] });
  async function allowed(channel, proxy) {
    const route = `whoami/rights?channels=${channel}${proxy ? `&proxy=${proxy}` : ""}`;
    const { channels } = await api("GET", route, undefined, { Authorization: `Bearer ${token}` });
    return Object.keys(channels[channel]).filter((right) => channels[channel][right]);
  }
  assert.deepEqual(await allowed("shop.eu"), ["view", "append"]);
  assert.deepEqual(await allowed("news"), ["read"]);
  assert.deepEqual(await allowed("news.dead"), []);
  assert.deepEqual(await allowed("jobs"), ["view", "consume_proxy", "open_dead_letters"]);
  assert.deepEqual(await allowed("jobs", "mail"), ["view", "consume_proxy", "open_dead_letters"]);
  assert.deepEqual(await allowed("jobs", "print"), ["view"]);
  assert.equal((await request("GET", "whoami/rights?channels=a%20b")).status, 400);
});

browserTest("a page offers what the node allows, and follows a change of rights", async (open) => {
  await api("PUT", "channels/offers");
  const tab = await open("channels/offers", { token: await addUser("clerk", { consume: ["offers"] }) });
  await tab.shows("offers");
  assert.equal(await tab.find("button", "Publish").count(), 0);
  await api("PATCH", "users/clerk", { publish: ["offers"] });
  await tab.find("button", "Publish").waitFor();

  await tab.page.route(/whoami\/rights/, async (route) => {
    const json = await (await route.fetch()).json();
    if (json.channels.offers) json.channels.offers.publish = json.channels.offers.append = false;
    await route.fulfill({ json });
  });
  await tab.page.reload();
  await tab.shows("offers");
  assert.equal(await tab.find("button", "Publish").count(), 0);
});

browserTest("signing out ends all tabs of that sign-in, and no other", async (open) => {
  const token = await addUser("traveller", { role: "monitor" });
  const other = await open("", { token });
  const first = await open("", { token: null });
  await first.page.getByLabel("Stay signed in on this device").check();
  await first.signIn(token);
  await first.shows("Overview");
  const second = await open("channels", { token: null });
  await second.shows("Channels");

  await first.find("button", "Sign out").click();
  await second.find("button", "Sign in").waitFor();
  await other.page.reload();
  await other.shows("Overview");

  // A tab that a page opens gets a copy of its storage, as a duplicated one does.
  const [copy] = await Promise.all([other.page.waitForEvent("popup"), other.page.evaluate(() => void open(location.href))]);
  await copy.getByRole("button", { name: "Sign out" }).click();
  await other.find("button", "Sign in").waitFor();
  assert.ok(!(await other.page.evaluate(() => JSON.stringify({ ...sessionStorage }))).includes(token));
  await copy.close();
});

browserTest("a removed user gets the refusal, also behind an open dialog", async (open) => {
  const tab = await open("channels", { token: await addUser("leaver", { manage: ["*"] }) });
  await tab.find("button", "New channel").click();
  await api("DELETE", "users/leaver");
  await tab.page.locator(".banner").filter({ hasText: "its user was removed" }).waitFor();
  assert.doesNotMatch(await tab.page.locator("body").innerText(), OUTAGE);

  await tab.answer("Cancel");
  await tab.find("button", "Sign in").waitFor();
  await tab.alerts(/no longer valid.*its user was removed/);
});

browserTest("a 429 is shown as the refusal that it is, until it ends", async (open) => {
  for (const rights of [{ role: "monitor" }, { consume: ["*"] }]) {
    const tab = await open("channels", { token: await addUser(`busy-${Object.keys(rights)}`, rights) });
    await tab.shows("Channels");
    await tab.page.route(/\/v1\//, tooManyRequests);
    await tab.alerts(/This node refuses your requests.*has too many requests.*Send fewer/);
    await tab.page.locator("main").getByText(/has too many requests/).waitFor();
    assert.doesNotMatch(await tab.page.locator("body").innerText(), OUTAGE);

    await tab.page.reload();
    await tab.alerts(/This node refuses your requests.*has too many requests/);
    await tab.page.unroute(/\/v1\//);
    await tab.shows("Channels");
    assert.deepEqual(await tab.find("alert").allTextContents(), []);
  }
});

browserTest("an error in a body names its field, and no column", async (open) => {
  const refusal = async (body) => (await (await request("POST", "users", body)).json()).error.message;
  assert.match(await refusal({ name: "ann", max_connections: "many" }), /^the field `max_connections` is not valid: .*u32$/);
  assert.equal(await refusal({}), "the body is not valid: missing field `name`");
  assert.match(await refusal('{"name":'), /^the body is not JSON: .*column 8$/);

  const tab = await open("users");
  await tab.find("button", "New user").click();
  await tab.answer("Create", { Name: "ann", Publish: "orders/eu" });
  await tab.alerts(/field .?publish.* is not valid/);
  assert.doesNotMatch(await tab.find("dialog").innerText(), /column/);
  await tab.answer("Cancel");
});

browserTest("the console works behind TLS and HAProxy, and shows stack traces there", async (open, context) => {
  if (["haproxy", "openssl"].some((tool) => spawnSync(tool, ["-v"]).error)) {
    assert.ok(!process.env.AQUEDUCT_REQUIRE_TOOLS, "haproxy and openssl are required");
    return context.skip("haproxy or openssl is not installed");
  }
  const url = await startHaproxy(context);
  // The browser can be told to take the certificate only once there is a tab.
  const node = { ...nodes[0] };
  const tab = await open("", { node, token: null });
  await tab.find("button", "Sign in").waitFor();
  const browser = await tab.page.context().newCDPSession(tab.page);
  await browser.send("Security.setIgnoreCertificateErrors", { ignore: true });
  node.url = url;

  const proxy = "channels/balanced/proxies/work";
  await api("PUT", "channels/balanced");
  await api("PUT", proxy);
  await tab.open("channels/balanced/events");
  await tab.signIn(rootToken);
  await tab.shows("balanced");
  const traces = {
    typescript: "RangeError: no such user\n    at lookUp (file:///app/work.ts:3:9)",
    go: "main.(*Mailer).send\n\t/app/main.go:17\n",
  };
  for (const [id, stack_trace] of Object.entries(traces)) {
    await tab.open("channels/balanced/events?live=1");
    await tab.shows("balanced");
    await api("POST", "channels/balanced/events/batch", [{ specversion: "1.0", source: "/shop", type: `from.${id}`, id }]);
    await tab.row(`from.${id}`).waitFor();
    const { deliveries } = await api("POST", `${proxy}/pull`, { max: 1, wait_ms: 30_000 });
    await api("POST", `${proxy}/settle`, { nack: [deliveries[0].token], reason: "it broke", delay_ms: 600_000, stack_trace });
    await tab.open(proxy);
    await tab.row(id).getByRole("button", { name: "Stack trace" }).click();
    assert.equal(await tab.find("dialog").locator("pre").textContent(), stack_trace);
    await tab.answer("Close");
  }
});
