import assert from "node:assert/strict";
import { test } from "node:test";

const { LongNumber, parse } = await import(new URL("json.js", import.meta.resolve("aqueduct-client")));

test("JSON whose numbers all fit a `number` is parsed without being rewritten", (context) => {
  const data = [0.1 + 0.2, -1 / 3, 1e-7, 1.5e300, 2 ** 53 - 1, { id: "1234-5e67" }];
  const json = JSON.stringify(data);
  const replace = context.mock.method(String.prototype, "replace");
  const parsed = parse(json);
  replace.mock.restore();
  assert.deepEqual(parsed, data);
  assert.equal(replace.mock.callCount(), 0);
});

test("a long number is found after others that fit, and text that looks like one stays text", () => {
  const texts = ["3eggs", "a 3e", "v 1.2.3.4.5.6.7.8.9", "n: 12345678901234567890"];
  assert.deepEqual(parse(JSON.stringify(texts)), texts);
  assert.deepEqual(parse("[0.30000000000000004,-9007199254740993]"), [0.1 + 0.2, -9007199254740993n]);
  assert.deepEqual(parse("-1E-400"), new LongNumber("-1E-400"));
});
