// The fields of forms, each with its label and an optional line of help.

import { splitList } from "../lib/format.js";
import { h } from "./dom.js";

let lastId = 0;

function labelled(label, help, control) {
  control.id = `field-${++lastId}`;
  if (help) control.setAttribute("aria-describedby", `${control.id}-help`);
  return h(
    "div",
    { class: "field" },
    h("label", { for: control.id }, label),
    control,
    help && h("p", { id: `${control.id}-help`, class: "detail" }, help),
  );
}

const NAME_RULE = "Letters, digits, _, and after the first also . and -";
const VERBATIM = { autocomplete: "off", autocapitalize: "off", spellcheck: "false" };

export function textField(label, name, { help, ...attributes } = {}) {
  return labelled(label, help, h("input", { type: "text", name, ...VERBATIM, ...attributes }));
}

export function textArea(label, name, { help, value, ...attributes } = {}) {
  return labelled(label, help, h("textarea", { name, rows: 3, ...VERBATIM, ...attributes }, value));
}

/** An option is `[value, label]`, or a string that is both. */
export function options(list, chosen) {
  return list
    .map((option) => (Array.isArray(option) ? option : [option, option]))
    .map(([value, label]) => h("option", { value, selected: value === chosen }, label));
}

export function selectField(label, name, list, { help, value } = {}) {
  return labelled(label, help, h("select", { name }, options(list, value)));
}

export function checkbox(label, name, checked = false) {
  return h("label", { class: "checkbox" }, h("input", { type: "checkbox", name, checked }), label);
}

export const fieldRow = (...fields) => h("div", { class: "field-row" }, fields);

export function nameField() {
  return textField("Name", "name", {
    required: true,
    pattern: String.raw`\s*\w[\w.\-]*\s*`,
    title: NAME_RULE,
    help: NAME_RULE,
  });
}

/** A field for channel names or patterns. */
export function listField(label, name, items = [], help) {
  return textField(label, name, { value: items.join(", "), help });
}

/** The values of a form by name. Those of one-line fields lose the spaces around them. */
export function formValues(form) {
  const clean = ([name, value]) => [
    name,
    form.elements.namedItem(name).type === "textarea" ? value : value.trim(),
  ];
  return Object.fromEntries([...new FormData(form)].map(clean));
}

/** Notes what `fields` hold now. Returns a function that picks from a form's values those that differ. */
export function watchEdits(fields) {
  const before = controlsOf(fields).map(({ name, type, value, checked }) => {
    if (type === "checkbox") return [name, checked ? value : ""];
    return [name, type === "textarea" ? value : value.trim()];
  });
  return (values) => {
    const edited = before.filter(([name, value]) => (values[name] ?? "") !== value);
    return Object.fromEntries(edited.map(([name]) => [name, values[name] ?? ""]));
  };
}

/** Enters values into `fields`, as if the user had typed them. */
export function enter(fields, values) {
  for (const control of controlsOf(fields).filter(({ name }) => name in values)) {
    if (control.type === "checkbox") control.checked = values[control.name] !== "";
    else control.value = values[control.name];
  }
}

function controlsOf(fields) {
  return fields.flatMap((field) => [...field.querySelectorAll("[name]")]);
}

/** The items that were added to and removed from a list field that showed `shown`, and has `text` now. */
export function listEdits(shown, text) {
  const typed = splitList(text);
  return {
    added: typed.filter((item) => !shown.includes(item)),
    removed: shown.filter((item) => !typed.includes(item)),
  };
}

/** Applies the edits of a list field to the `current` list, which someone else may have changed. */
export function editedList(shown, text, current) {
  const { added, removed } = listEdits(shown, text);
  return [...new Set([...current.filter((item) => !removed.includes(item)), ...added])];
}
