// The body of an event, from an answer that `parseWithRawData` has read.

import { cut, visible } from "./format.js";

const PREVIEW_CHARACTERS = 160;
const PREVIEW_BYTES = 64;
/** So much base64 has more than a preview shows, so that a longer body is always marked as cut. */
const PREVIEW_BASE64 = 8 * PREVIEW_CHARACTERS;
const HEX_COLUMNS = 16;

function fromBase64(text) {
  return Uint8Array.from(atob(text), (character) => character.charCodeAt(0));
}

/** A body that is text comes as a JSON string, and one that is JSON as itself. */
function dataText({ data = "", datacontenttype = "" }) {
  const isText = data.startsWith('"') && !/json/i.test(datacontenttype);
  return isText ? JSON.parse(data) : data;
}

/** Only `body_base64` has the line breaks of a JSON body, and only single events come with it. */
export function bodyBytes({ event, body_base64 }) {
  const base64 = body_base64 ?? event.data_base64;
  return base64 === undefined ? new TextEncoder().encode(dataText(event)) : fromBase64(base64);
}

/** The bytes as text, or null if they are not UTF-8. */
export function strictText(bytes) {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    return null;
  }
}

const hex = (value, digits) => value.toString(16).padStart(digits, "0");
const hexBytes = (bytes) => Array.from(bytes, (byte) => hex(byte, 2)).join(" ");

/** The beginning of a body as text, or null if it looks binary. It may end inside a character. */
function beginningAsText(bytes) {
  try {
    const text = new TextDecoder("utf-8", { fatal: true }).decode(bytes, { stream: true });
    // eslint-disable-next-line no-control-regex -- These characters show that it is no text.
    return text === "" || /[\x00-\x08\x0e-\x1a\x1c-\x1f]/.test(text) ? null : text;
  } catch {
    return null;
  }
}

/** The beginning of the body, for one line of a table. A body without a media type may be text. */
export function preview(event) {
  if (!event.data_base64) return visible(cut(dataText(event), PREVIEW_CHARACTERS));
  const bytes = fromBase64(event.data_base64.slice(0, PREVIEW_BASE64));
  const text = beginningAsText(bytes);
  if (text !== null) return visible(cut(text, PREVIEW_CHARACTERS));
  return hexBytes(bytes.subarray(0, PREVIEW_BYTES)) + (bytes.length > PREVIEW_BYTES ? " …" : "");
}

export function hexDump(bytes) {
  const printable = (byte) => (byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : ".");
  const lines = [];
  for (let offset = 0; offset < bytes.length; offset += HEX_COLUMNS) {
    const line = bytes.subarray(offset, offset + HEX_COLUMNS);
    const digits = hexBytes(line).padEnd(HEX_COLUMNS * 3 - 1);
    lines.push(`${hex(offset, 4)}  ${digits}  ${Array.from(line, printable).join("")}`);
  }
  return lines.join("\n");
}
