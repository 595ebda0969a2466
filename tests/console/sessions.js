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
/** The folder in which `tests/cluster/console.rs` has built the programs of `workers`. */
const WORKERS = process.env.CONSOLE_TEST_WORKERS;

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

/** Runs HAProxy with TLS in front of the node until the test ends, and returns its URL and its certificate's file. */
async function startHaproxy(context) {
  const dir = mkdtempSync(join(tmpdir(), "aqueduct-console-"));
  context.after(() => rmSync(dir, { recursive: true, force: true }));
  const certify = "req -x509 -newkey rsa:2048 -nodes -subj /CN=127.0.0.1 -out tls.pem -keyout tls.pem.key";
  execFileSync("openssl", [...certify.split(" "), "-addext", "subjectAltName=IP:127.0.0.1"], { cwd: dir, stdio: "ignore" });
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
  return { url: `https://127.0.0.1:${port}`, certificate: join(dir, "tls.pem") };
}

browserTest("a user with only the right read sees its channels and their events", async (open) => {
  await api("PUT", "channels/board.prices");
  await api("PUT", "channels/wages");
  await api("POST", "channels/board.prices/events?type=price.changed", "42");
  const token = await addUser("screen", { read: ["board.*"] });
  const tab = await open("channels", { token });
  await until(() => tab.keys("Channels"), ["board.prices"]);

  await tab.find("link", "board.prices").click();
  await tab.row("price.changed").waitFor();
  assert.deepEqual(await tabNames(tab), ["Events"]);
  assert.deepEqual(await tab.find("alert").allTextContents(), []);
  assert.equal(await tab.find("button", "Publish").count(), 0);

  await tab.find("link", "Overview").click();
  await tab.page.getByText("Backlogs and alarms are not shown").waitFor();
  assert.equal(await tab.page.getByText("Backlog", { exact: true }).count(), 0);
  const { channels } = await api("GET", "channels", undefined, { Authorization: `Bearer ${token}` });
  assert.deepEqual(channels.map(({ name }) => name), ["board.prices"]);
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

browserTest("behind TLS and HAProxy, the console shows the stack traces of TypeScript and Go workers", async (open, context) => {
  if (!WORKERS || ["haproxy", "openssl"].some((tool) => spawnSync(tool, ["-v"]).error)) {
    assert.ok(!process.env.AQUEDUCT_REQUIRE_TOOLS, "the workers, haproxy and openssl are required");
    return context.skip("the workers are not built, or haproxy or openssl is not installed");
  }
  const { url, certificate } = await startHaproxy(context);
  const workers = [
    ["typescript", [process.execPath, "--enable-source-maps", "worker.js"], /^RangeError\n +at lookUp \(.*worker\.ts:8:9\)/],
    ["go", ["./worker"], /main\.lookUp\n\t.*worker\.go:13\n/],
  ];
  for (const [queue, [program, ...words]] of workers) {
    await api("PUT", `channels/${queue}`);
    await api("PUT", `channels/${queue}/proxies/workers`, { qos: { redelivery_delay: "10m" } });
    const options = { cwd: WORKERS, env: { TOKEN: rootToken }, stdio: ["ignore", "ignore", "inherit"] };
    const worker = spawn(program, [...words, url, certificate, queue], options);
    context.after(() => worker.kill("SIGKILL"));
  }

  // The browser can be told to take the certificate only once there is a tab.
  const node = { ...nodes[0] };
  const tab = await open("", { node, token: null });
  await tab.find("button", "Sign in").waitFor();
  const browser = await tab.page.context().newCDPSession(tab.page);
  await browser.send("Security.setIgnoreCertificateErrors", { ignore: true });
  node.url = url;
  await tab.open("");
  await tab.signIn(rootToken);
  await tab.shows("Overview");

  for (const [queue, , frame] of workers) {
    await tab.open(`channels/${queue}/events?live=1`);
    await tab.shows(queue);
    await api("POST", `channels/${queue}/events/batch`, [{ specversion: "1.0", source: "/shop", type: "greet", id: "ada", data: "Ada" }]);
    await tab.row("greet").waitFor();
    await tab.open(`channels/${queue}/proxies/workers`);
    await tab.row("ada").getByRole("button", { name: "Stack trace" }).click();
    const shown = await tab.find("dialog").locator("pre").textContent();
    assert.match(shown, frame);
    assert.equal(shown, (await api("GET", `channels/${queue}/explain?seq=1`)).proxies[0].stack_trace);
    await tab.answer("Close");
  }
});
