// Signing in at a real OpenID provider, and again when its token has expired.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { after, mock } from "node:test";

import { startProvider } from "../issuers/provider.mjs";
import { api, browserTest, nodes, profile, rootToken, until } from "./support.js";

const { CONSOLE_TEST_ISSUER_MODULES: modules, CONSOLE_TEST_OIDC_FILE: oidcFile } = process.env;
const home = `${nodes[0].url}/`;
const accounts = {
  ada: { groups: ["ops"], email: "ada@example.com" },
  bob: { groups: ["ops"], email: "<b>bob</b>@example.com" },
  eve: { groups: ["guests"], email: "eve@example.com" },
};
const clientSecret = "the-secret-of-the-console";
const provider = await startProvider({ modules, redirectUrls: [home], accounts, clientSecret });
after(provider.close);

await api("POST", "users", { name: "ops", role: "operator" });
writeFileSync(`${oidcFile}.secret`, clientSecret);
writeFileSync(
  oidcFile,
  `[[issuer]]
  name = "company"
  url = "${provider.url}"
  audiences = ["${provider.clientId}"]
  name_claim = "email"
  rules = [{ when = { groups = "ops" }, user = "ops" }]
  [issuer.console]
  client_id = "${provider.clientId}"
  client_secret_file = "${oidcFile}.secret"
  redirect_url = "${home}"
  scopes = ["openid", "email"]\n`,
);
await until(async () => (await fetch(`${home}v1/sign-in`)).status, 200);

const twoHoursAgo = Date.now() - 7_200_000;
const clock = mock.method(Date, "now", () => twoHoursAgo);
const expiredToken = await provider.idToken("ada");
clock.mock.restore();

const storedToken = (tab) => tab.page.evaluate(() => sessionStorage.getItem("aqueduct.token"));
const who = (tab) => tab.page.locator(".who").innerText();

/** Opens a page in a browser that the issuer does not know. */
async function visit(open, route) {
  await profile.clearCookies();
  return open(route, { token: null, issuer: provider.url });
}

async function answerIssuer(page, account, button = "Sign in") {
  await page.getByLabel("Account").fill(account);
  await page.getByRole("button", { name: button }).click();
}

async function signInAs(tab, ...answer) {
  await tab.find("button", "Sign in with company").click();
  await answerIssuer(tab.page, ...answer);
}

/** From now on, the node gets an expired token in place of the tab's present one. Real time would take a minute. */
async function expire(tab) {
  const present = `Bearer ${await storedToken(tab)}`;
  await tab.page.route(/\/v1\//, (route) => {
    const headers = route.request().headers();
    if (headers.authorization === present) headers.authorization = `Bearer ${expiredToken}`;
    return route.continue({ headers });
  });
}

/** Returns a function that says how often the tab has gone to the issuer since. */
function countAttempts(tab) {
  let count = 0;
  tab.page.on("request", (sent) => (count += sent.url().startsWith(`${provider.url}/auth?`)));
  return () => count;
}

async function renewInWindow(tab) {
  const [second] = await Promise.all([profile.waitForEvent("page"), tab.find("button", "Sign in again").click()]);
  return second;
}

browserTest("a person signs in at the issuer, returns to the page, is named, and signs out", async (open) => {
  const tab = await visit(open, "channels/default/events?filter=true");
  await signInAs(tab, "bob");
  await tab.shows("default");
  assert.equal(tab.page.url(), `${home}#/channels/default/events?filter=true`);
  assert.equal(await who(tab), "<b>bob</b>@example.com\nas ops (operator)");

  const token = await storedToken(tab);
  await tab.open("users");
  await tab.row("ops").getByRole("button", { name: /^Rotate/ }).click();
  await tab.answer("Rotate");
  await tab.answer("Done");
  await tab.page.reload();
  await tab.shows("Users");
  assert.equal(await storedToken(tab), token);

  await tab.find("button", "Sign out").click();
  await tab.find("button", "Sign in with company").waitFor();
  assert.ok(!(await tab.page.evaluate(() => JSON.stringify([{ ...localStorage }, { ...sessionStorage }]))).includes(token));
  await tab.signIn(rootToken);
  await tab.shows("Users");
});

browserTest("refusals of the issuer and of the node are shown as text, and a foreign state is not redeemed", async (open) => {
  const tab = await visit(open, "channels");
  await signInAs(tab, "ada", "Cancel");
  await tab.alerts(/The issuer has not signed you in: access_denied/);
  assert.equal(tab.page.url(), `${home}#/channels`);

  async function returnWith(answer) {
    const [sent] = await Promise.all([tab.page.waitForRequest(/\/auth\?/), tab.find("button", "Sign in with company").click()]);
    await tab.page.getByLabel("Account").waitFor();
    const state = new URL(sent.url()).searchParams.get("state");
    await tab.page.goto(`${home}?${new URLSearchParams({ state, ...answer })}`);
  }
  await returnWith({ error: "server_error", error_description: "<img src=x>" });
  await tab.alerts("server_error: <img src=x>");
  await returnWith({ code: "unknown" });
  await tab.alerts(/invalid_grant/);

  const posts = [];
  tab.page.on("request", (sent) => sent.method() === "POST" && posts.push(sent.url()));
  await returnWith({ code: "any", state: "of-somebody-else" });
  await tab.alerts(/no sign-in that began in this tab/);
  assert.deepEqual([tab.page.url(), posts], [home, []]);

  await signInAs(tab, "eve");
  await tab.alerts(/rule/);
  assert.equal(await storedToken(tab), null);
  await tab.signIn(expiredToken);
  await tab.alerts(/expired/);
});

browserTest("an expired token is renewed at the issuer, but not twice in a row", async (open) => {
  const tab = await visit(open, "channels");
  await signInAs(tab, "ada");
  await tab.shows("Channels");
  const attempts = countAttempts(tab);
  await Promise.all([tab.page.waitForResponse((answer) => answer.request().method() === "POST"), expire(tab)]);
  await tab.shows("Channels");
  assert.equal(attempts(), 1);

  // However slow this machine is, the next expiry comes just after that renewal.
  await tab.page.evaluate(() => {
    const now = Number(sessionStorage.getItem("aqueduct.renewed-at"));
    Date.now = () => now;
  });
  await expire(tab);
  await tab.alerts(/no longer valid.*expired/);
  assert.equal(attempts(), 1);
});

browserTest("a half-filled form outlasts an expiry, and only the same person can go on with it", async (open) => {
  const tab = await visit(open, "channels");
  await signInAs(tab, "ada");
  await tab.find("button", "New channel").click();
  await tab.find("dialog").getByLabel("Name", { exact: true }).fill("half-filled");
  const attempts = countAttempts(tab);
  await expire(tab);
  await tab.alerts("Your sign-in has ended.");

  await profile.clearCookies();
  await answerIssuer(await renewInWindow(tab), "bob");
  await tab.alerts(/belongs to another sign-in/);
  await profile.clearCookies();
  await answerIssuer(await renewInWindow(tab), "ada");
  await tab.find("button", "Sign in again").waitFor({ state: "detached" });
  await until(() => profile.pages().length, 1);

  await tab.answer("Create");
  await tab.shows("half-filled");
  assert.equal(attempts(), 0);
});

browserTest("the page says why single sign-on cannot begin without crypto.subtle, or at another address", async (open) => {
  const tab = await visit(open, "nodes");
  await tab.page.evaluate(() => delete Crypto.prototype.subtle);
  await tab.find("button", "Sign in with company").click();
  await tab.alerts(/Single sign-on needs HTTPS/);

  await tab.page.route(/\/v1\/sign-in/, async (route) => {
    const offer = await (await route.fetch()).json();
    await route.fulfill({ json: { ...offer, redirect_url: "https://aqueduct.example.com/" } });
  });
  await tab.page.reload();
  assert.equal(await tab.find("link", "aqueduct.example.com").getAttribute("href"), "https://aqueduct.example.com/#/nodes");
});
