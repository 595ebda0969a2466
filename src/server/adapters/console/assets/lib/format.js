// Numbers, sizes, times and foreign text, as people read them.

const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const short = new Intl.NumberFormat("en", { notation: "compact", maximumFractionDigits: 1 });

export const count = (value) => whole.format(value);
export const compact = (value) => short.format(value);
export const rate = (value) => (value < 10 ? compact(value) : count(value));
export const percent = (share) => `${Math.round(share * 100)}%`;

export function plural(value, noun, nouns = `${noun}s`) {
  return `${count(value)} ${value === 1 ? noun : nouns}`;
}

export function bytes(value) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  const power = Math.min(Math.floor(Math.log2(Math.max(value, 1)) / 10), units.length - 1);
  const scaled = value / 1024 ** power;
  return `${Number(scaled.toFixed(scaled < 100 ? 1 : 0))} ${units[power]}`;
}

const TIME_UNITS = [
  ["d", 86_400_000],
  ["h", 3_600_000],
  ["min", 60_000],
  ["s", 1000],
  ["ms", 1],
];
const SIZE_UNITS = [
  ["GiB", 2 ** 30],
  ["MiB", 2 ** 20],
  ["KiB", 2 ** 10],
  ["B", 1],
];

/** A duration, rounded down to its two largest units. Below a minute it has one, and below 10 s also tenths. */
export function duration(ms) {
  if (!Number.isFinite(ms)) return "unknown";
  if (ms < 1) return "0 s";
  if (ms < 1000) return `${Math.floor(ms)} ms`;
  if (ms < 10_000) return `${Math.floor(ms / 100) / 10} s`;
  if (ms < 60_000) return `${Math.floor(ms / 1000)} s`;
  const [[unit, size], [smallUnit, smallSize]] = TIME_UNITS.filter(([, size]) => ms >= size);
  const rest = Math.floor((ms % size) / smallSize);
  return `${count(Math.floor(ms / size))} ${unit}${rest > 0 ? ` ${rest} ${smallUnit}` : ""}`;
}

export const ago = (ms) => (ms < 1000 ? "just now" : `${duration(ms)} ago`);

/** A setting in the largest unit that keeps it exact. */
export function exact(value, unit) {
  if (typeof value !== "number" || value === 0) return String(value);
  const units = { ms: TIME_UNITS, bytes: SIZE_UNITS }[unit];
  if (!units) return count(value);
  const [name, size] = units.find(([, size]) => value % size === 0);
  return `${count(value / size)} ${name}`;
}

/** A duration as one types it, which `typedMs` reads back exactly. Empty if there is none. */
export const msToType = (ms) => (ms ? exact(ms, "ms").replaceAll(",", "") : "");

const TYPED_UNITS = [
  [/^(ms|msecs?|millis|milliseconds?)$/i, 1],
  [/^(s|secs?|seconds?)$/i, 1000],
  // To the node, a lone `M` is a month.
  [/^m$/, 60_000],
  [/^(mins?|minutes?)$/i, 60_000],
  [/^(h|hrs?|hours?)$/i, 3_600_000],
  [/^(d|days?)$/i, 86_400_000],
  [/^(w|weeks?)$/i, 7 * 86_400_000],
  [/^(y|years?)$/i, 365.25 * 86_400_000],
];

/** The milliseconds of a duration such as `90s` or `1 h 30 min`, or null for an empty text. `label` names its field. */
export function typedMs(label, text) {
  if (text === "") return null;
  let sum = 0;
  const rest = text.replace(/(\d+(?:\.\d+)?)\s*([a-z]+)\s*/giy, (_, number, unit) => {
    sum += number * TYPED_UNITS.find(([names]) => names.test(unit))?.[1];
    return "";
  });
  const ms = Math.round(sum);
  if (rest === "" && Number.isSafeInteger(ms)) return ms;
  const hint = "write a number and one of the units ms, s, min, h, d, w and y, as in 90s or 30d";
  throw Object.assign(new Error(`${label}: '${text}' is not a duration`), { hint });
}

/** The local time of day, with the date unless it is today, and with the year unless it is this one. */
export function clock(ms) {
  const date = new Date(ms);
  if (Number.isNaN(date.getTime())) return "";
  const time = date.toLocaleTimeString("en-GB");
  if (date.toDateString() === new Date().toDateString()) return time;
  const year = date.getFullYear() === new Date().getFullYear() ? undefined : "numeric";
  return `${date.toLocaleDateString("en", { year, month: "short", day: "numeric" })}, ${time}`;
}

/** A name such as `max_deliveries` stays as it is. */
export const capitalized = (text) => (/^[a-z]+[_=]/.test(text) ? text : text.charAt(0).toUpperCase() + text.slice(1));

/** A message of the API as a sentence. */
export function sentence(text) {
  return text ? capitalized(text) + (/[.!?]$/.test(text) ? "" : ".") : "";
}

/** Shows as escapes the characters that are invisible, or that reorder the text around them. */
export function visible(text) {
  // eslint-disable-next-line no-control-regex -- These are the characters to be found.
  const hidden = /[\0-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069\ufeff]/g;
  return text.replace(hidden, (c) => `\\u${c.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

const characters = new Intl.Segmenter();

/** The text, or at most `max` code units of it and an ellipsis. It is cut only between whole characters. */
export function cut(text, max) {
  if (text.length <= max) return text;
  // Two more units tell whether the last character goes on.
  return `${text.slice(0, characters.segment(text.slice(0, max + 2)).containing(max).index)}…`;
}

/** Type patterns as they are typed: without the prefix that stands for any domain. */
export const shortTypes = (types) => types.map((type) => type.replace(/^\*::/, ""));

/** The items of a list that was typed with commas or spaces. */
export const splitList = (text) => text.split(/[\s,]+/).filter(Boolean);
