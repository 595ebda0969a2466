// Forms change only what was edited, and the cluster's pages drop no warning and call nothing unknown zero.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { connect, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { after } from "node:test";

import { api, binary, browserTest, nodes, request, rootToken, settingsFile, until } from "./support.js";

const pressInRow = (tab, row, name) => tab.row(row).getByRole("button", { name, exact: true }).click();
const field = (tab, label) => tab.find("dialog").getByLabel(label, { exact: true });
const closed = (tab) => tab.find("dialog").waitFor({ state: "detached" });
const toast = (tab, text) => tab.page.locator("#toasts").getByText(text).first().waitFor();

const scratch = await mkdtemp(join(tmpdir(), "aqueduct-forms-"));
const tokenFile = join(scratch, "client.token");
await writeFile(tokenFile, rootToken, { mode: 0o600 });
const stops = [];
after(async () => {
  await Promise.all(stops.map((stop) => stop()));
  await rm(scratch, { recursive: true });
});

/** Runs the program until the tests have ended. Returns the lines of its output, as they come. */
function start(...words) {
  const child = spawn(binary, words, { stdio: ["ignore", "pipe", "ignore"] });
  const exited = once(child, "exit");
  stops.push(() => (child.kill("SIGKILL"), exited));
  const lines = [];
  createInterface(child.stdout).on("line", (line) => lines.push(line));
  return lines;
}

/** Starts a cluster of one node. By default it has the settings and tokens of the first. */
async function startCluster(settings = ["--config", settingsFile]) {
  const directory = await mkdtemp(join(scratch, "node-"));
  // The node chooses its ports, because another test could take one that was found free here.
  const flags = ["--listen", "--peer", "--admin", "--http"].flatMap((flag) => [flag, "127.0.0.1:0"]);
  const lines = start("node", "--bootstrap", "--data-dir", directory, ...settings, ...flags);
  await until(() => lines.length > 0);
  const { client_addr: listen, http_addr } = JSON.parse(lines[0]);
  const url = `http://${http_addr}`;
  await until(() => fetch(`${url}/readyz`).then(({ ok }) => ok, () => false));
  async function call(method, route, body = {}) {
    const headers = { Authorization: `Bearer ${rootToken}`, "Content-Type": "application/json" };
    const response = await fetch(`${url}/v1/${route}`, { method, headers, body: method === "GET" ? null : JSON.stringify(body) });
    const answer = await response.json();
    assert.ok(response.ok, `${method} ${route}: ${JSON.stringify(answer)}`);
    return answer;
  }
  return { listen, url, api: call };
}

/** A link to `address`. After `cut` it keeps its port, and closes each connection. */
async function linkTo(address) {
  const [host, port] = address.split(":");
  const sockets = [];
  let isCut = false;
  const server = createServer((near) => {
    if (isCut) return near.destroy();
    const far = connect(Number(port), host);
    for (const socket of [near, far]) sockets.push(socket.on("error", () => {}));
    near.pipe(far).pipe(near);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  function cut() {
    isCut = true;
    for (const socket of sockets) socket.destroy();
  }
  stops.push(() => (cut(), server.close()));
  return { address: `127.0.0.1:${server.address().port}`, cut };
}

const hub = await startCluster();

/** Adds a bridge to the hub, and waits until it runs. Its channels are created in both clusters. */
async function addBridge(name, legs, { address = hub.listen, token = rootToken } = {}) {
  for (const { local } of legs) for (const call of [api, hub.api]) await call("PUT", `channels/${local}`);
  await api("POST", "bridges", { name, servers: [address], token, legs });
  await until(async () => {
    const { state, lag_known } = await api("GET", `bridges/${name}`);
    return state === "running" && lag_known;
  });
}

browserTest("Edit user brings back no right that was revoked meanwhile", async (open) => {
  await api("POST", "users", { name: "clerk", publish: ["a", "b"], manage: ["a"], consume: ["a/x"], role: "monitor" });
  const tab = await open("users");
  await pressInRow(tab, "clerk", "Edit");
  await api("PATCH", "users/clerk", { publish: ["a"], manage: null, role: null });
  await tab.answer("Save", { Publish: "a, b, c", Read: "news" });
  await closed(tab);
  const { publish, manage, role, read, consume_proxies } = (await api("GET", "users/clerk")).rights;
  assert.deepEqual([publish, manage, role, read, consume_proxies], [["a", "c"], [], null, ["news"], ["a/x"]]);
});

browserTest("a token gets a lifetime, which a rotation keeps, changes or ends", async (open) => {
  const lifetime = async () => (await api("GET", "users/guest")).lifetime_ms;
  const tab = await open("users");
  await tab.find("button", "New user").click();
  await tab.answer("Create", { Name: "guest", "Token lifetime": "30" });
  await tab.alerts("Token lifetime: '30' is not a duration");
  await tab.answer("Create", { "Token lifetime": "30d" });
  await tab.answer("Done");
  assert.equal(await lifetime(), 30 * 86_400_000);

  for (const [shown, typed, ms] of [["30 d", "30 d", 30 * 86_400_000], ["30 d", "1h 30m", 5_400_000], ["90 min", "", null]]) {
    await tab.open("users");
    await pressInRow(tab, /^guest/, "Rotate token");
    assert.equal(await field(tab, "Token lifetime").inputValue(), shown);
    await tab.answer("Rotate", { "Token lifetime": typed });
    await tab.answer("Done");
    assert.equal(await lifetime(), ms);
  }
});

browserTest("Edit member brings back no right that was revoked meanwhile", async (open) => {
  await api("POST", "clusters", { name: "lyon", publish: ["a"], consume: ["a"] });
  const tab = await open("clusters");
  await pressInRow(tab, "lyon", "Edit");
  await api("PATCH", "clusters/lyon", { consume: null });
  await tab.answer("Save", { Publish: "a, b" });
  await closed(tab);
  const [{ publish, consume }] = (await api("GET", "clusters")).clusters;
  assert.deepEqual([publish, consume], [["a", "b"], []]);
  await api("DELETE", "clusters/lyon");
});

browserTest("a schedule that is edited or set again keeps all its other values", async (open) => {
  const route = "channels/reports/schedules/nightly";
  const data = '{"account":12345678901234567890}';
  const event = `{"type":"report.due","subject":"eu","source":"/billing","region":"north","data":${data}}`;
  const settings = '"schedule":"0 2 1 1 *","zone":"Asia/Tokyo","no_overlap":true,"deadline_ms":1500';
  await api("PUT", "channels/reports");
  await api("PUT", route, `{${settings},"event":${event}}`, { "Content-Type": "application/json" });
  async function others() {
    const text = await (await request("GET", route)).text();
    const { zone, no_overlap, deadline_ms, event: { id, time, ...rest } } = JSON.parse(text);
    return [zone, no_overlap, deadline_ms, rest, text.includes(data)];
  }
  const before = await others();
  const tab = await open("channels/reports/schedules");

  await pressInRow(tab, "nightly", "Edit");
  assert.equal(await field(tab, "Data").inputValue(), data);
  await tab.answer("Save", { Schedule: "0 3 1 1 *" });
  await tab.row("nightly").getByText("0 3 1 1 *").waitFor();
  assert.deepEqual(await others(), before);

  await tab.find("button", "Set a schedule").click();
  await tab.answer("Save", { Name: "nightly", Schedule: "0 4 1 1 *" });
  await tab.find("dialog", "Set a schedule").waitFor({ state: "detached" });
  const values = ["Schedule", "Time zone", "Type"].map((label) => field(tab, label).inputValue());
  assert.deepEqual(await Promise.all(values), ["0 4 1 1 *", "Asia/Tokyo", "report.due"]);
  await tab.answer("Save");
  await tab.row("nightly").getByText("0 4 1 1 *").waitFor();
  assert.deepEqual(await others(), before);

  await pressInRow(tab, "nightly", "Edit");
  assert.equal(await field(tab, "Deadline").inputValue(), "1500 ms");
  await tab.answer("Save", { Deadline: "2h" });
  await tab.row("nightly").getByText("deadline 2 h").waitFor();
});

browserTest("an edited schedule keeps fields and headers with integers above 2^53", async (open) => {
  const big = "9007199254740993";
  const run = (...words) => execFileSync(binary, [...words, "--servers", hub.listen, "--token-file", tokenFile], { encoding: "utf8" });
  await hub.api("PUT", "channels/ledger");
  await hub.api("PUT", "channels/ledger/proxies/reader");
  run("cron", "set", "ledger", "close", "@yearly", "--field", `account=${big}`, "--header", `batch=-${big}`);
  const tab = await open("channels/ledger/schedules", { node: { ...nodes[0], url: hub.url } });
  await pressInRow(tab, "close", "Edit");
  await tab.answer("Save", { Schedule: "@monthly", Type: "month.ended", Data: big });
  await tab.row("close").getByText("@monthly").waitFor();

  await hub.api("POST", "channels/ledger/schedules/close/run");
  const received = run("sub", "ledger", "--name", "reader", "--max", "1", "--output", "jsonl");
  for (const value of ['"month.ended"', `"account":${big}`, `"batch":-${big}`]) assert.ok(received.includes(value), received);
});

browserTest("a schedule's text keeps its format, and one who cannot read it is warned", async (open) => {
  const route = "channels/lists/schedules/rows";
  await api("PUT", "channels/lists");
  await api("PUT", route, { schedule: "@yearly", event: { datacontenttype: "text/csv", data: "1,2\n" } });
  const tab = await open("channels/lists/schedules");
  await pressInRow(tab, "rows", "Edit");
  assert.equal(await field(tab, "Data").inputValue(), "1,2\n");
  await tab.answer("Save", { Data: "3" });
  await closed(tab);
  const { datacontenttype, data } = (await api("GET", route)).event;
  assert.deepEqual([datacontenttype, data], ["text/csv", "3"]);

  const { token } = await api("POST", "users", { name: "planner", publish: ["lists"], manage: ["lists"] });
  const planner = await open("channels/lists/schedules", { token });
  await pressInRow(planner, "rows", "Edit");
  await planner.find("dialog").getByText("saving replaces it").waitFor();
});

browserTest("Run now leaves a link to its event", async (open) => {
  await api("PUT", "channels/manual");
  await api("PUT", "channels/manual/schedules/rare", { schedule: "@yearly" });
  const tab = await open("channels/manual/schedules");
  await pressInRow(tab, "rare", "Run now");
  await tab.answer("Run now");
  await tab.row("rare").getByText("1 run on request").getByRole("link", { name: "event 1" }).waitFor();
});

browserTest("setting a label again names the value that is replaced", async (open) => {
  await api("PUT", "channels/owned");
  await api("PATCH", "channels/owned/labels", { labels: { team: "shop" } });
  const tab = await open("channels/owned/labels");
  await tab.find("button", "Set a label").click();
  await tab.answer("Save", { Key: "team", Value: "billing" });
  await tab.confirm("Save", 'replaces the value "shop"');
  await tab.row("team").getByText("billing").waitFor();
});

browserTest("adding a bridge shows the API's errors and warnings", async (open) => {
  await api("PUT", "channels/outgoing");
  const tab = await open("clusters");
  await tab.find("button", "Add bridge").click();
  await tab.answer("Add", { Name: "refused", Servers: "ftp://127.0.0.1", Token: "not-the-token", Export: "outgoing" });
  await tab.alerts("Servers");
  await tab.answer("Add", { Servers: hub.listen });
  await toast(tab, "The other cluster refuses the bridge");
  await api("DELETE", "bridges/refused");
});

browserTest("adding a user shows the API's errors and warnings", async (open) => {
  const unguarded = await startCluster([]);
  await unguarded.api("POST", "users", { name: "taken" });
  const tab = await open("users", { token: null, node: { ...nodes[0], url: unguarded.url } });
  await tab.find("button", "New user").click();
  await tab.answer("Create", { Name: "taken" });
  await tab.alerts("taken");
  await tab.answer("Create", { Name: "free" });
  await tab.answer("Done");
  await toast(tab, "rights protect nothing");
});

browserTest("a paused bridge with a backlog is an alarm, and Edit names what it drops", async (open) => {
  const kept = { way: "export", local: "kept", filter: "type = 'a'" };
  await addBridge("hq", [kept, { way: "export", local: "dropped" }]);
  await api("PUT", "channels/added");
  await api("POST", "bridges/hq/pause");
  await api("POST", "channels/dropped/events", "waits");
  const tab = await open("");
  await tab.find("link", "Bridge hq is paused").click();

  await pressInRow(tab, "kept", "Edit");
  await tab.answer("Save", { Export: "kept, added" });
  await tab.confirm("Save", "1 event");
  await closed(tab);
  const { legs, filters } = await api("GET", "bridges/hq");
  assert.deepEqual(legs.map(({ local }) => local).sort(), ["added", "kept"]);
  assert.ok(filters.some(({ filter }) => filter === kept.filter));
  await api("DELETE", "bridges/hq");
});

browserTest("Edit bridge changes destinations, types and filters, and sends only what was edited", async (open) => {
  const legs = [
    { way: "export", local: "sales", types: ["sale.*"], filter: "type <> 'a'" },
    { way: "export", local: "stock", filter: "type <> 'b'\nAND type <> 'c'" },
    { way: "import", local: "rates", types: ["rate.set"], filter: "type <> 'd'" },
  ];
  await addBridge("branch", legs);
  for (const name of ["sales.eu", "rates.hq", "refunds"]) for (const call of [api, hub.api]) await call("PUT", `channels/${name}`);
  await api("PATCH", "bridges/branch", { priorities: { 1: 2, 3: 4 }, qos: { rate_limit: 50, max_deliveries: 9 } });
  const tab = await open("clusters");
  const ofLeg = (leg, label) => tab.find("group", leg).getByLabel(label, { exact: true });
  await pressInRow(tab, "sales", "Edit");
  const shown = ["Destination", "Types", "Filter"].map((label) => ofLeg("export sales", label).inputValue());
  assert.deepEqual(await Promise.all(shown), ["sales", "sale.*", "type <> 'a'"]);

  await ofLeg("export sales", "Destination").fill("sales.eu");
  await ofLeg("export sales", "Types").fill("sale.made, sale.undone");
  await field(tab, "Export").fill("sales, stock, refunds");
  await ofLeg("export refunds", "Filter").fill("type = 'refund'");
  await ofLeg("import rates", "Destination").fill("rates.hq");
  for (const label of ["Types", "Filter"]) await ofLeg("import rates", label).fill("");
  const sent = tab.page.waitForRequest((one) => one.method() === "PATCH" && !one.postDataJSON().dry_run);
  await tab.answer("Save", { "Known as": "lille", Priorities: "3=4, 5=-1", QoS: "max_deliveries=9, ack_wait=45s" });
  assert.deepEqual((await sent).postDataJSON(), {
    known_as: "lille",
    priorities: { 1: 1, 5: -1 },
    qos: { rate_limit: null, ack_wait: "45s" },
    remove_exports: [],
    legs: [
      { way: "export", channel: "sales", destination: "sales.eu", types: ["sale.made", "sale.undone"] },
      { way: "export", channel: "refunds", filter: "type = 'refund'" },
      { way: "import", channel: "rates", destination: "rates.hq", types: [], filter: "" },
    ],
  });
  await closed(tab);
  const { filters } = await api("GET", "bridges/branch");
  assert.deepEqual(filters.map(({ local, remote, filter }) => [local, remote, filter]).sort(), [
    ["rates.hq", "rates", null],
    ["refunds", "refunds", "type = 'refund'"],
    ["sales", "sales.eu", legs[0].filter],
    ["stock", "stock", legs[1].filter],
  ]);
  await api("DELETE", "bridges/branch");
});

browserTest("Edit bridge names what a filter drops, and brings back no removed channel", async (open) => {
  await addBridge("depot", [{ way: "export", local: "parcels" }, { way: "export", local: "pallets" }]);
  await api("POST", "bridges/depot/pause");
  for (const type of ["sent", "lost", "lost"]) await api("POST", `channels/parcels/events?type=${type}`, "waits");
  const tab = await open("clusters");
  const filterOf = (channel) => tab.find("group", `export ${channel}`).getByLabel("Filter");
  await pressInRow(tab, "parcels", "Edit");
  await api("PATCH", "bridges/depot", { remove_exports: ["pallets"] });
  await filterOf("pallets").fill("type = 'sent'");
  await tab.answer("Save");
  await tab.alerts("The export of pallets was removed meanwhile");

  await filterOf("pallets").fill("");
  await filterOf("parcels").fill("type = 'sent'");
  await tab.answer("Save");
  await tab.confirm("Save", "drops 2 of the 3 events");
  await closed(tab);
  const { filters } = await api("GET", "bridges/depot");
  assert.deepEqual(filters.map(({ local, filter }) => [local, filter]), [["parcels", "type = 'sent'"]]);
  await api("DELETE", "bridges/depot");
});

browserTest("the lag behind a cut link is unknown, and removing the member names its proxy", async (open) => {
  const link = await linkTo(hub.listen);
  const { token } = await hub.api("POST", "clusters", { name: "paris", consume: ["prices"] });
  await addBridge("uplink", [{ way: "import", local: "prices" }], { address: link.address, token });
  const tab = await open("clusters");
  await tab.row("prices").getByText("no lag").waitFor();
  link.cut();
  await hub.api("POST", "channels/prices/events", { price: 1 });
  await tab.row("prices").getByText(/^unknown for [\d.]+ (s|min)/).waitFor();
  await tab.find("group", "Picture of the clusters").getByText(/^unknown for [\d.]+ (s|min)/).waitFor();
  await tab.open("");
  await tab.page.getByText(/^Its lag is unknown for [\d.]+ (s|min)/).waitFor();

  const [{ name }] = (await hub.api("GET", "channels/prices/proxies")).proxies;
  const atHub = await open("clusters", { node: { ...nodes[0], url: hub.url } });
  await pressInRow(atHub, "prices", "Remove");
  await atHub.confirm("Remove", `prices/${name} (1 pending)`);
  await until(async () => (await hub.api("GET", "clusters")).clusters, []);
});

browserTest("only draining a pool's last host warns", async (open) => {
  const flags = ["--pool", "api", "--listen", "127.0.0.1:0", "--servers", hub.listen, "--token-file", tokenFile];
  for (const name of ["api1", "api2"]) start("agent", "--name", name, ...flags);
  await until(async () => (await hub.api("GET", "hosts")).hosts.filter(({ pool, weight }) => pool && weight > 0).length, 2);
  assert.equal((await hub.api("POST", "hosts/api1/drain")).warnings, undefined);
  const tab = await open("hosts", { node: { ...nodes[0], url: hub.url } });
  await pressInRow(tab, "api2", "Drain");
  await tab.confirm("Drain", "pool 'api' has no host that takes requests");
  await tab.row("api2").getByText("draining").waitFor();
});

browserTest("the overview says which part it cannot read", async (open) => {
  const tab = await open("users", {});
  const error = { code: "overloaded", message: "too many requests", hint: "" };
  await tab.page.route("**/v1/bridges", (route) => route.fulfill({ status: 429, json: { error } }));
  await tab.open("");
  await tab.find("link", "The bridges cannot be read").waitFor();
});
