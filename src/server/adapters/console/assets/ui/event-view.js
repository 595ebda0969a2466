// One event: its attributes, and its body as JSON, text or hex.

import { bodyBytes, hexDump, strictText } from "../lib/body.js";
import { bytes as size, cut, visible } from "../lib/format.js";
import { indented, isJson } from "../lib/json.js";
import { currentRoute, remember } from "../lib/route.js";
import { h, patch } from "./dom.js";
import { actions, button, detail, facts, muted, segmented } from "./parts.js";

/** A longer body is cut. The download has all of it. */
const SHOWN_BYTES = 64 * 1024;
const VIEWS = [
  ["json", "JSON"],
  ["text", "Text"],
  ["hex", "Hex"],
];
const FIRST_ATTRIBUTES = ["type", "subject", "source", "id", "time"];
const NOT_LISTED = ["data", "data_base64", "specversion"];

export const part = (title, ...content) => h("div", { class: "part" }, h("h3", {}, title), content);

function attributes(event) {
  const names = new Set([...FIRST_ATTRIBUTES, ...Object.keys(event)]);
  const listed = [...names].filter((name) => name in event && !NOT_LISTED.includes(name));
  return facts(listed.map((name) => [name, visible(String(event[name]))]));
}

function highlighted(json) {
  const pieces = [];
  let length = 0;
  for (const [kind, text] of indented(json)) {
    if (length > SHOWN_BYTES) return [...pieces, "…"];
    const shown = visible(cut(text, SHOWN_BYTES));
    pieces.push(kind ? h("span", { class: `json-${kind}` }, shown) : shown);
    length += text.trim().length;
  }
  return pieces;
}

function download(bytes, name) {
  const href = URL.createObjectURL(new Blob([bytes], { type: "application/octet-stream" }));
  h("a", { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}

function body(listed) {
  const bytes = bodyBytes(listed);
  const isCut = bytes.length > SHOWN_BYTES;
  const text = strictText(bytes);
  const hasJson = text !== null && isJson(text);
  const content = {
    json: () => (hasJson ? highlighted(text) : muted("This body is not JSON.")),
    text: () => visible(cut(text ?? new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes), SHOWN_BYTES)),
    hex: () => [hexDump(bytes.subarray(0, SHOWN_BYTES)), isCut && "\n…"],
  };

  const element = h("div", { class: "part" });
  function show(view) {
    const choose = (chosen) => {
      remember({ view: chosen });
      show(chosen);
    };
    patch(
      element,
      h(
        "div",
        { class: "toolbar" },
        h("h3", {}, "Body ", muted(size(bytes.length))),
        actions(
          button("Download", () => download(bytes, `event-${listed.seq}.bin`), {
            kind: "quiet small",
          }),
          segmented("Decode as", VIEWS, view, choose),
        ),
      ),
      h(
        "pre",
        { class: `body ${view}`, tabindex: 0 },
        bytes.length > 0 ? content[view]() : muted("The body is empty."),
      ),
      isCut && detail(`A body is shown up to about ${size(SHOWN_BYTES)}. The download has all of it.`),
    );
  }

  const asked = currentRoute().query.view;
  const fitting = hasJson ? "json" : text === null ? "hex" : "text";
  const isUsable = Object.hasOwn(content, asked) && (asked !== "json" || hasJson);
  show(isUsable ? asked : fitting);
  return element;
}

/** `listed` is an element of an answer that `parseWithRawData` has read. */
export function eventView(listed) {
  return [body(listed), part("Attributes", attributes(listed.event))];
}
