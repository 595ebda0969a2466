import assert from "node:assert/strict";
import { test } from "node:test";
import { Client } from "aqueduct-client";
import { access, api, setUp } from "./cluster.js";
import { reply, serve } from "./servers.js";

test("a schedule is listed, paused, run and resumed", async () => {
  const { client, channel } = await setUp();
  await client.ensureSchedule(channel, "s", "0 0 29 2 *", "leap", { deadlineMs: 5000 });
  await client.pauseSchedule(channel, "s");
  const settings = { name: "s", schedule: "0 0 29 2 *", zone: "UTC", noOverlap: false, deadlineMs: 5000 };
  assert.deepEqual(await client.schedules(channel), [
    { ...settings, paused: true, next: [], fired: 0, missed: 0, overlapped: 0, lastSeq: null },
  ]);
  assert.equal((await api("GET", `${channel}/events/${await client.runSchedule(channel, "s")}`)).event.data, "leap");
  await client.resumeSchedule(channel, "s");
  assert.equal((await client.schedules(channel))[0].next[0].getUTCDate(), 29);
  await assert.rejects(client.runSchedule(channel, "other"), { code: "unknown_schedule" });
});

test("a run whose answer is lost is not repeated", async (context) => {
  const node = await serve(context, ({ method }, response) =>
    method === "GET" ? reply(response, 200, { answered_by: 1 }) : response.destroy(),
  );
  await assert.rejects(new Client(node.url).runSchedule("c", "s"), { name: "OutcomeUnknown" });
  assert.equal(node.requests.filter(({ method }) => method === "POST").length, 1);
});

for (const right of ["consume", "publish"]) {
  test(`a user who may only ${right} can ensure what exists as described`, async () => {
    const { client, channel } = await setUp();
    const options = { priority: 0, expiresInMs: 500, deadlineMs: 5000, key: "k", attributes: { n: 1 } };
    const schedule = "TZ=Europe/Berlin 0 0 29 2 *";
    await client.ensureSchedule(channel, "s", schedule, { n: 1 }, options);
    const { token } = await api(
      "POST",
      "../users",
      JSON.stringify({ name: channel, [right]: [channel, `${channel}x`] }),
      201,
    );
    const user = new Client(process.env.NODE_URLS, { ...access, token });
    await user.ensureChannel(channel);
    for (const caller of [client, user])
      await caller.ensureProxy(channel, "q", { qos: { max_deliveries: 3 }, types: "a.*", filter: "data.n > 1" });
    await user.ensureProxy(channel, "p", { types: [], filter: "", update: true });
    await user.ensureSchedule(channel, "s", schedule, { n: 1 }, options);
    const refused = { code: "not_allowed" };
    await assert.rejects(user.ensureChannel(`${channel}x`), refused);
    await assert.rejects(user.ensureChannel(channel, { qos: { keep_last: true }, update: true }), refused);
    await assert.rejects(
      user.ensureSchedule(channel, "s", schedule, { n: 1 }, { ...options, deadlineMs: 6000 }),
      refused,
    );
    const withOtherData = user.ensureSchedule(channel, "s", schedule, { n: 2 }, options);
    await (right === "consume" ? assert.rejects(withOtherData, refused) : withOtherData);
  });
}
