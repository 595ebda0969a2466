// Tokens that come from a file or a function, and end while they are in use.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test } from "node:test";
import { inspect } from "node:util";
import { Client } from "aqueduct-client";
import { access, api, gate, nightly, order, setUp, take, until } from "./cluster.js";

/** A channel with a user, whose `token` and `file` lag behind `expire` until `renew`. */
async function setUpUser(context) {
  const { client, channel } = await setUp();
  const name = randomUUID();
  const directory = mkdtempSync(join(tmpdir(), "token-"));
  context.after(() => rmSync(directory, { recursive: true }));
  const rights = { name, publish: [channel], consume: [channel] };
  let valid = (await api("POST", "/v1/users", JSON.stringify(rights), 201)).token;
  const urls = await order("urls");
  const user = {
    name,
    file: join(directory, "token"),
    reads: 0,
    logged: [],
    async expire(overlap_ms = 0) {
      valid = (await api("POST", `/v1/users/${name}/rotate`, JSON.stringify({ overlap_ms }))).token;
    },
    renew: () => writeFileSync(user.file, `${(user.token = valid)}\n`),
    read: async () => (user.reads++, user.token),
    client: (options) => new Client(urls, { ca: access.ca, log: (message) => user.logged.push(message), ...options }),
  };
  user.renew();
  return { client, channel, user };
}

async function awaitRenewal(proxy) {
  const leaseEnd = async () => (await api("GET", `${proxy}/jobs`)).jobs[0].lease_ends_us;
  const former = await leaseEnd();
  await until(async () => (await leaseEnd()) > former);
}

/** Of two reads in a row, the first has certainly ended with the former token. */
async function awaitRefusals(user) {
  const { reads } = user;
  await until(() => user.reads >= reads + 2);
}

/** Blocks the event loop, while another process replaces the file's token `count` times and awaits a renewal each time. */
function blockForRenewals(proxy, user, count) {
  const program = `
    import { writeFileSync } from "node:fs";
    import { api, until } from ${JSON.stringify(import.meta.resolve("./cluster.js"))};
    const awaitRenewal = ${awaitRenewal};
    for (let left = ${count}; left > 0; left--) {
      const { token } = await api("POST", "/v1/users/${user.name}/rotate", '{"overlap_ms": 0}');
      writeFileSync(${JSON.stringify(user.file)}, "\\ufeff" + token + "\\r\\n");
      await awaitRenewal("${proxy}");
    }
    if (${count} === 0) await awaitRenewal("${proxy}");`;
  execFileSync(process.execPath, ["--input-type=module", "-e", program]);
}

/** Works until the proxy is empty, and returns the attempt and the interruption of each run. */
async function runsOf(client, channel, handle) {
  const runs = [];
  const run = async (job) => {
    try {
      if (runs.length === 0) await handle(job);
    } finally {
      runs.push([job.delivery, job.interruption]);
    }
  };
  await client.work(channel, "p", run, { concurrency: 2, interrupt: true, untilEmpty: true });
  return runs;
}

test("a job that blocks the event loop outlasts three tokens of a file with one attempt", async (context) => {
  const { client, channel, user } = await setUpUser(context);
  await client.publish(channel, 1);
  const handle = () => blockForRenewals(`${channel}/proxies/p`, user, 3);
  assert.deepEqual(await runsOf(user.client({ tokenFile: user.file }), channel, handle), [[1, undefined]]);
});

test("a job that blocks the event loop is renewed with a function's latest token", nightly(), async (context) => {
  const { client, channel, user } = await setUpUser(context);
  await client.publish(channel, 1);
  const handle = async () => {
    await user.expire();
    user.renew();
    await awaitRenewal(`${channel}/proxies/p`);
    blockForRenewals(`${channel}/proxies/p`, user, 0);
  };
  assert.deepEqual(await runsOf(user.client({ token: user.read }), channel, handle), [[1, undefined]]);
});

describe("with a source of tokens", { concurrency: true }, () => {
  test("a job outlasts three tokens with one attempt", async (context) => {
    const { client, channel, user } = await setUpUser(context);
    await client.publish(channel, 1);
    const handle = async () => {
      for (let count = 0; count < 3; count++) {
        await user.expire();
        user.renew();
        await awaitRenewal(`${channel}/proxies/p`);
      }
    };
    assert.deepEqual(await runsOf(user.client({ token: user.read }), channel, handle), [[1, undefined]]);
  });

  for (const publishes of [false, true]) {
    test(`${publishes ? "a transaction" : "an ack"} waits for the new token`, async (context) => {
      const { client, channel, user } = await setUpUser(context);
      await client.publish(channel, 1);
      const expired = gate();
      const runs = runsOf(user.client({ token: user.read }), channel, async (job) => {
        if (publishes) job.publish(channel, 2);
        await user.expire().finally(expired.open);
      });
      await expired.opened;
      await awaitRefusals(user);
      user.renew();
      assert.deepEqual(await runs, Array(1 + publishes).fill([1, undefined]));
    });
  }

  test("a stream misses nothing", async (context) => {
    const { client, channel, user } = await setUpUser(context);
    await client.publish(channel, 1);
    const stream = user.client({ token: user.read }).stream(channel, { start: "all" });
    context.after(() => stream.return());
    const items = await take(stream, 1);
    const rest = take(stream, 2);
    await user.expire();
    await awaitRefusals(user);
    await client.publish(channel, 2);
    user.renew();
    await client.publish(channel, 3);
    assert.deepEqual(
      [...items, ...(await rest)].map(({ data }) => data),
      [1, 2, 3],
    );
  });

  test("a long wait goes on with the new token", async (context) => {
    const { client, channel, user } = await setUpUser(context);
    await client.ensureChannel(channel, { qos: { keep_last: true }, update: true });
    const former = user.token;
    // It has the new token as soon as the former is refused.
    let token = former;
    const own = user.client({ token: () => (user.reads++, token), timeoutMs: 4_000 });
    const waiting = own.last(channel, "s", { waitMs: 60_000 });
    // This wait lasts until the other has had a heartbeat.
    assert.equal(await client.last(channel, "s", { waitMs: 1_200 }), undefined);
    const { reads } = user;
    token = user.expire().then(() => (user.renew(), user.token));
    await until(() => user.reads > reads);
    await client.publish(channel, 1, { subject: "s" });
    assert.equal((await waiting).data, 1);
  });

  test("a call is repeated only with another token", async (context) => {
    const { channel, user } = await setUpUser(context);
    const own = user.client({ token: user.read });
    const began = Date.now();
    for (let number = 0; number < 20; number++) await own.publish(channel, number);
    assert.ok(user.reads <= 1 + (Date.now() - began) / 1_000);
    await user.expire();
    await assert.rejects(own.publish(channel, "refused"), { name: "AqueductError", code: "unauthorized" });
    user.renew();
    assert.equal((await own.publish(channel, "accepted")).seq, 21);
  });

  test("a worker that was never admitted ends", async (context) => {
    const { channel, user } = await setUpUser(context);
    const own = user.client({ token: () => "x".repeat(16 << 10) });
    await assert.rejects(own.work(channel, "p", assert.fail), { code: "unauthorized" });
  });

  test("a file is taken as an editor saves it", async (context) => {
    const { channel, user } = await setUpUser(context);
    for (const encoding of ["utf8", "utf16le"]) {
      writeFileSync(user.file, `\ufeff${user.token}\r\n`, encoding);
      await user.client({ tokenFile: user.file }).publish(channel, 1);
    }
  });

  for (const [problem, spoil] of [
    ["has given no token", ({ file }) => writeFileSync(file, " \n")],
    ["line break", ({ file, token }) => writeFileSync(file, `${token}\n${token}`)],
    ["cannot be read: ENOENT", ({ file }) => rmSync(file)],
  ]) {
    test(`a broken file leaves the former token: ${problem}`, async (context) => {
      const { channel, user } = await setUpUser(context);
      const own = user.client({ tokenFile: user.file });
      await own.publish(channel, 1);
      spoil(user);
      await until(async () => (await own.publish(channel, 1)) && user.logged.length > 0);
      assert.match(user.logged[0], new RegExp(`${user.file}.*${problem}.*former token`));
      assert.ok(!user.logged.join().includes(user.token));
      const refusal = { code: "no_token", message: new RegExp(problem) };
      await assert.rejects(user.client({ tokenFile: user.file }).publish(channel, 1), refusal);
    });
  }

  test("an error says why there is no token, and quotes none", async (context) => {
    const { channel, user } = await setUpUser(context);
    for (const [options, problem] of [
      [{ token: () => Promise.reject(new RangeError(user.token)) }, "has failed: RangeError"],
      [{ token: () => ({ token: user.token }) }, "has given no token"],
      [{ token: () => new Promise(() => {}), timeoutMs: 2_000 }, "has not answered in time"],
      [{ tokenFile: user.token }, "cannot be read"],
    ]) {
      const error = await user
        .client(options)
        .publish(channel, 1)
        .catch((error) => error);
      assert.match(error.message, new RegExp(problem));
      assert.ok(!inspect(error).includes(user.token));
    }
    assert.throws(() => user.client({ token: "secret", tokenFile: user.file }), /either/);
  });

  test("a function that hangs holds up no renewal", async (context) => {
    const { client, channel, user } = await setUpUser(context);
    await client.publish(channel, 1);
    const token = () => (user.reads++ === 0 ? user.token : new Promise(() => {}));
    const handle = async () => {
      await until(() => user.reads > 1);
      await awaitRenewal(`${channel}/proxies/p`);
    };
    assert.deepEqual(await runsOf(user.client({ token }), channel, handle), [[1, undefined]]);
  });
});
