// JSON that keeps all digits of long numbers, and refuses values that it would lose.

import { randomUUID } from "node:crypto";
import { types } from "node:util";
import { typeName } from "./arguments.js";

/** A number with a fraction or an exponent that a `number` would round. It is published as `text`. */
export class LongNumber {
  constructor(readonly text: string) {
    if (!/^-?(0|[1-9]\d*)(\.\d+)?(e[+-]?\d+)?$/i.test(text)) throw new TypeError(`${text} is not a number`);
  }

  toString(): string {
    return this.text;
  }
}

/** JSON that `stringify` writes as it is. */
export class JsonText {
  constructor(readonly text: string) {
    JSON.parse(text);
  }
}

/** Gives what is written in place of an instance of a class, or `undefined` to leave it as it is. */
export type ToJson = (value: object) => unknown;

// JSON.parse and JSON.stringify of Node.js 20 have no access to a number's text. So it passes them as a
// string that begins with this mark, which no data has.
const MARK = randomUUID();
const MARKED = new RegExp(`"${MARK}(\\d+)"`, "g");
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;
/**
 * A `number` holds every value of up to 15 digits without an exponent. This finds the others without their sign, and
 * also text in strings that looks like them. It begins with a digit, because the search is then quicker.
 */
const MAYBE_LONG_NUMBER = /\d(?<=(?:^|[:,[\s])-?\d)(?:[\d.]{15}|[\d.]{0,14}[eE])[\d.eE+-]*/g;
const INTEGER = /^-?\d+$/;
/** From here on, JavaScript writes a number with an exponent. Below it, it pads a long integer with zeros. */
const EXPONENT_FROM = 1e21;

/** Like `JSON.stringify`. Writes a `bigint` or a `LongNumber` as a number, and throws where a value would be lost. */
export function stringify(root: unknown, toJson?: ToJson): string {
  const texts: string[] = [];
  const json = JSON.stringify(root, function (this: Record<string, unknown>, key, original: unknown) {
    if (typeof original === "string" || original === undefined) return original;
    if (original === null && types.isDate(this[key])) throw new TypeError("JSON has no invalid Date");
    const value = toJson ? converted(original, toJson) : original;
    const text = exactText(value);
    if (text !== undefined) return MARK + (texts.push(text) - 1);
    // A method is left out as usual. The event's own `data` is no method.
    if (typeof value === "function" && key !== "" && this !== root && !Array.isArray(this)) return undefined;
    check(value);
    return value;
  });
  return texts.length === 0 ? json : json.replace(MARKED, (_, index: string) => texts[Number(index)]);
}

function converted(value: unknown, toJson: ToJson): unknown {
  // A hook such as `String` would hide a forgotten `await`.
  if (!isInstance(value) || isThenable(value) || exactText(value) !== undefined) return value;
  const result = toJson(value) as { toJSON?: () => unknown } | undefined;
  if (result === undefined) return value;
  if (types.isMap(value) && typeName(result) === "Object") checkKeys(value, result);
  return typeof result?.toJSON === "function" ? result.toJSON() : result;
}

/** Refuses what `Object.fromEntries` makes of the keys `1` and `"1"`, or of two objects as keys. */
function checkKeys(map: ReadonlyMap<unknown, unknown>, result: object): void {
  if (Object.keys(result).length >= map.size) return;
  const names = new Set<string>();
  for (const name of Array.from(map.keys(), String)) {
    if (names.has(name))
      throw new TypeError(`two keys are both ${JSON.stringify(name)} in JSON, so one would be lost; rename one`);
    if (Object.hasOwn(result, name)) names.add(name);
  }
}

function isThenable(value: unknown): boolean {
  return typeof value === "object" && value !== null && "then" in value && typeof value.then === "function";
}

function exactText(value: unknown): string | undefined {
  if (typeof value === "bigint") return String(value);
  if (value instanceof LongNumber || value instanceof JsonText) return value.text;
  if (typeof value !== "number") return undefined;
  const size = Math.abs(value);
  return size > Number.MAX_SAFE_INTEGER && size < EXPONENT_FROM ? String(BigInt(value)) : undefined;
}

function check(value: unknown): void {
  if (typeof value === "number" && !Number.isFinite(value)) throw new TypeError(`JSON has no ${value}`);
  if (typeof value === "function" || typeof value === "symbol") throw new TypeError(`JSON has no ${typeof value}`);
  if (isThenable(value)) throw new TypeError("JSON has no Promise; await it first");
  if (!isInstance(value)) return;
  if (types.isNumberObject(value)) check(value.valueOf());
  if (hidesContent(value)) {
    const name = value.constructor?.name || typeName(value);
    throw new TypeError(`JSON has no ${name}; use an object or an array, or give the client the option toJson`);
  }
}

/** Whether it is an object other than an array or a plain object of any realm. */
function isInstance(value: unknown): value is object {
  if (typeof value !== "object" || value === null || Array.isArray(value)) return false;
  const prototype = Object.getPrototypeOf(value);
  return prototype !== null && Object.getPrototypeOf(prototype) !== null;
}

/** Whether its content is not in its own properties, which are all that JSON writes. */
function hidesContent(value: object): boolean {
  if (types.isMap(value) || types.isSet(value)) return true;
  const isError = value instanceof Error || typeName(value) === "Error";
  if (isError && (value as Error).message && !Object.keys(value).includes("message")) return true;
  if (types.isBoxedPrimitive(value) || types.isTypedArray(value) || Object.keys(value).length > 0) return false;
  const members = Object.values(Object.getOwnPropertyDescriptors(Object.getPrototypeOf(value)));
  return typeName(value) !== "Object" || Symbol.iterator in value || members.some((member) => member.get);
}

/** Like `JSON.parse`, and reads what a `number` would round as a `bigint` or a `LongNumber`. */
export function parse<T>(json: string): T {
  if (!json.match(MAYBE_LONG_NUMBER)?.some(wouldRound)) return JSON.parse(json);
  const numbers: (bigint | LongNumber)[] = [];
  const marked = json.replace(STRING_OR_NUMBER, (token) => {
    if (token.startsWith('"') || !wouldRound(token)) return token;
    return `"${MARK}${numbers.push(INTEGER.test(token) ? BigInt(token) : new LongNumber(token)) - 1}"`;
  });
  const root = { value: JSON.parse(marked) };
  // A reviver would overflow the stack on deeply nested data.
  const holders: Record<string, unknown>[] = numbers.length > 0 ? [root] : [];
  for (const holder of holders) {
    for (const [key, value] of Object.entries(holder)) {
      if (typeof value === "object" && value !== null) holders.push(value as Record<string, unknown>);
      if (typeof value === "string" && value.startsWith(MARK)) holder[key] = numbers[Number(value.slice(MARK.length))];
    }
  }
  return root.value;
}

function wouldRound(text: string): boolean {
  const number = Number(text);
  if (INTEGER.test(text)) return !Number.isSafeInteger(number);
  const shortest = String(number);
  return text !== shortest && significantDigits(text) !== significantDigits(shortest);
}

function significantDigits(number: string): string | undefined {
  return /[1-9](\d*[1-9])?/.exec(number.split(/e/i)[0].replace(".", ""))?.[0];
}
