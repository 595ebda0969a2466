// The dialog that publishes one event, as a CloudEvent in binary mode.

import { call, path } from "../lib/api.js";
import { isJson } from "../lib/json.js";
import { mayRead } from "../lib/rights.js";
import { ask } from "../ui/dialog.js";
import { fieldRow, selectField, textArea, textField } from "../ui/fields.js";
import { errorText, link } from "../ui/parts.js";
import { toast } from "../ui/toast.js";

const DEFAULT_TYPE = "console.message";
const FORMATS = [
  ["", "Detect"],
  ["application/json", "JSON"],
  ["text/plain", "Text"],
];

function randomId() {
  const words = crypto.getRandomValues(new Uint32Array(3));
  return Array.from(words, (word) => word.toString(16).padStart(8, "0")).join("");
}

function parseAttributes(text) {
  const lines = text.split("\n").filter((line) => line.trim() !== "");
  const entry = (line) => {
    const match = line.match(/^\s*([a-z0-9]+)\s*[=:](.*)$/);
    if (!match)
      throw new Error(
        `cannot read \`${line}\`: write name=value, with a name of lowercase letters and digits`,
      );
    return [match[1], match[2].trim()];
  };
  return Object.fromEntries(lines.map(entry));
}

function contentType({ format, body }) {
  const looksLikeJson =
    format === "application/json" || (format === "" && /^\s*(\{|\[\s*["{])/.test(body));
  if (looksLikeJson && !isJson(body)) {
    throw new Error("the body is not valid JSON: correct it, or choose the format Text");
  }
  return format || (isJson(body) ? "application/json" : "text/plain");
}

function headers(values, id) {
  const { type, subject, attributes } = values;
  const all = {
    specversion: "1.0",
    id,
    source: "/console",
    type: type || DEFAULT_TYPE,
    subject,
    ...parseAttributes(attributes),
  };
  const given = Object.entries(all).filter(([, value]) => value !== "");
  return {
    ...Object.fromEntries(given.map(([name, value]) => [`ce-${name}`, encodeURIComponent(value)])),
    "Content-Type": contentType(values),
  };
}

export function publish(channel) {
  // An unchanged event keeps its id, so that a repeat after a lost answer is not published twice.
  let last = { content: null, id: null };
  ask({
    title: `Publish to ${channel}`,
    verb: "Publish",
    fields: [
      fieldRow(
        textField("Type", "type", { placeholder: DEFAULT_TYPE }),
        textField("Subject", "subject"),
        selectField("Format", "format", FORMATS),
      ),
      textArea("Body", "body", { rows: 7 }),
      textArea("Attributes", "attributes", {
        rows: 2,
        help: "One name=value on each line, such as region=eu. partitionkey is the event's key.",
      }),
    ],
    async run(values) {
      const content = JSON.stringify(values);
      if (content !== last.content) last = { content, id: randomId() };
      const request = { headers: headers(values, last.id), body: values.body };
      const { accepted, warnings = [] } = await call("POST", path`channels/${channel}/events`, request);
      for (const warning of warnings) toast(errorText(warning), "warn");
      const [{ seq, duplicate }] = accepted;
      if (seq === null) return "Published.";
      const label = `event ${seq}`;
      const event = mayRead(channel)
        ? link(label, ["channels", channel, "events"], { seq })
        : label;
      return [duplicate ? "Duplicate of " : "Published as ", event, "."];
    },
  });
}
