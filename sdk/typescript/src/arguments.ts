// Checks of arguments, because plain JavaScript lets any value through.

import { types } from "node:util";

/** The name of a built-in type, such as `Map`. Unlike `instanceof`, it also works across realms, as in Jest. */
export function typeName(value: unknown): string {
  return Object.prototype.toString.call(value).slice("[object ".length, -1);
}

/** The options that are neither null nor undefined. Refuses a misspelled one. */
export function given<T extends object>(
  options: T | null | undefined,
  known: readonly (keyof T & string)[],
): Partial<T> {
  const present: Partial<T> = {};
  if (options === undefined || options === null) return present;
  checkRecord("the options", options);
  const unknown = Object.keys(options).find((name) => !(known as readonly string[]).includes(name));
  if (unknown) throw new TypeError(`there is no option '${unknown}', only: ${known.join(" ")}`);
  for (const name of known) {
    if (options[name] !== undefined && options[name] !== null) present[name] = options[name];
  }
  return present;
}

/** The entries that are neither null nor undefined. */
export function givenEntries<T>(what: string, record: Record<string, T> = {}): Record<string, T> {
  checkRecord(what, record);
  return Object.fromEntries(Object.entries(record).filter(([, value]) => value !== undefined && value !== null));
}

function checkRecord(what: string, value: object): void {
  const type = typeName(value);
  if (type !== "Object" && type !== "Module") throw new TypeError(`${what} must be an object, not of type ${type}`);
}

/** Refuses an option that is given with another type. */
export function checkType(what: string, value: unknown, type: "boolean" | "function" | "number" | "string"): void {
  if (value !== undefined && typeof value !== type)
    throw new TypeError(`${what} must be a ${type}, not of type ${typeName(value)}`);
}

/** The text of an id, a key or a name. Refuses a value whose text is also that of other values. */
export function distinctText(what: string, value: unknown): string {
  if (typeof value === "string") return value;
  if (typeof value === "bigint" || Number.isFinite(value)) return String(value);
  if (typeof value === "object" && value !== null && "toString" in value) {
    const text = String(value);
    // The text of a Date has no milliseconds, and that of a Buffer replaces bytes that are not UTF-8.
    const losesParts = types.isDate(value) ? value.getMilliseconds() !== 0 : /\[object |\uFFFD/.test(text);
    if (Array.isArray(value))
      value
        .filter((part) => typeof part === "function" || types.isDate(part))
        .forEach((part) => distinctText(what, part));
    if (!losesParts) return text;
  }
  throw new TypeError(`${what} must be text or a finite number: this ${typeName(value)} has no text of its own`);
}

/** The option `start` or `until` as a node takes it. */
export function positionText(what: string, position: string | number | Date): string {
  if (!types.isDate(position)) return String(position);
  if (Number.isNaN(position.getTime())) throw new TypeError(`${what} must be a valid Date`);
  return position.toISOString();
}

/** One type pattern or several, as a list. */
export function typeList(patterns: string | readonly string[] = []): string[] {
  return [patterns].flat().map((pattern) => distinctText("a type", pattern));
}
