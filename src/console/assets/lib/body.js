// The body of an event, from an answer that `parseWithRawData` has read.

import { visible } from "./format.js";

const PREVIEW_CHARACTERS = 160;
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

/** The beginning of the body, for one line of a table. */
export function preview(event) {
  if (event.data_base64) return hexBytes(fromBase64(event.data_base64.slice(0, 64)));
  return visible(dataText(event).slice(0, PREVIEW_CHARACTERS));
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
