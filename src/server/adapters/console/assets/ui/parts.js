// The small elements that pages are made of. A tone is "good", "warn", "bad", "accent" or "plain".

import { count, rate, sentence, visible } from "../lib/format.js";
import { href } from "../lib/route.js";
import { h } from "./dom.js";
import { icon } from "./icons.js";

/** `about` names what the button acts on, for those who do not see its row. */
export function button(label, onclick, { kind = "", symbol, about, ...attributes } = {}) {
  const named = { "data-key": label, "aria-description": about };
  return h(
    "button",
    { type: "button", class: `button ${kind}`, onclick, ...named, ...attributes },
    symbol && icon(symbol),
    label,
  );
}

export function iconButton(label, symbol, onclick) {
  return h(
    "button",
    { type: "button", class: "icon-button", "aria-label": label, title: label, onclick },
    icon(symbol),
  );
}

export const link = (label, parts, query) => h("a", { href: href(parts, query) }, label);
export const muted = (...content) => h("span", { class: "muted" }, content);
export const code = (text) => h("code", {}, visible(text));
export const detail = (...content) => h("div", { class: "detail" }, content);
export const actions = (...buttons) => h("div", { class: "actions" }, buttons);
export const badge = (text, tone = "plain") => h("span", { class: `badge ${tone}` }, text);
export const state = (text, tone) => h("span", { class: `state ${tone}` }, text);

/** A count in a table, where zeros recede. */
export const amount = (value) => (value === 0 ? muted("0") : count(value));

/** A rate in a table. It is null until there are two readings. */
export const perSecond = (value) => (value > 0 ? rate(value) : muted(value === 0 ? "0" : "–"));

/** Names or patterns. */
export function chips(items, none = "–") {
  return items.length === 0 ? muted(none) : h("span", { class: "chips" }, items.map(code));
}

/** Text of the API, in which commands and names stand between backticks. */
export function prose(text) {
  return text.split("`").map((part, index) => (index % 2 ? code(part) : visible(part)));
}

/** `trail` has links to the pages above this one. */
export function pageHead({ title, about, trail = [] }, ...buttons) {
  return h(
    "header",
    { class: "page-head" },
    h(
      "div",
      {},
      trail.length > 0 && h("nav", { class: "trail", "aria-label": "Breadcrumb" }, trail),
      h("h1", { tabindex: -1 }, title),
      about && h("p", { class: "muted" }, about),
    ),
    actions(buttons),
  );
}

export function card({ title, aside, kind = "" }, ...content) {
  return h(
    "section",
    { class: `card ${kind}`, "aria-label": title },
    title && h("header", {}, h("h2", {}, title), actions(aside)),
    content,
  );
}

export const padded = (...content) => h("div", { class: "padded" }, content);

export function empty(title, ...advice) {
  return h("div", { class: "empty" }, h("strong", {}, title), h("p", {}, advice));
}

export function note(tone, ...content) {
  return h(
    "div",
    { class: `note ${tone}` },
    icon(tone === "good" ? "check" : "warning"),
    h("div", {}, content),
  );
}

export function errorText({ message, hint }) {
  return [h("strong", {}, prose(sentence(message))), " ", prose(sentence(hint))];
}

export const errorNote = (error) => h("div", { role: "alert" }, note("bad", errorText(error)));

/** A row of headline figures, each as `[label, value, remark]`. */
export function figures(...items) {
  const figure = ([label, value, remark]) =>
    h("div", {}, h("dt", {}, label), h("dd", {}, value), h("dd", { class: "detail" }, remark));
  return h("dl", { class: "card figures" }, items.filter(Boolean).map(figure));
}

/** A list of `[label, value]`. */
export function facts(items) {
  const fact = ([label, value]) => [h("dt", {}, label), h("dd", {}, value)];
  return h("dl", { class: "facts" }, items.filter(Boolean).map(fact));
}

/** A bar that is filled to `share`, with its value in words. */
export function meter(share, label, tone = "accent") {
  const fill = h("span", { class: tone, style: { width: `${Math.min(share, 1) * 100}%` } });
  return h("span", { class: "meter" }, h("span", { class: "bar" }, fill), h("span", {}, label));
}

/** A choice between a few `[value, label]`. */
export function segmented(label, options, chosen, choose) {
  const option = ([value, text]) =>
    h(
      "button",
      { type: "button", "aria-pressed": String(value === chosen), onclick: () => choose(value) },
      text,
    );
  return h("div", { class: "segmented", role: "group", "aria-label": label }, options.map(option));
}

export function searchBox(label, value, onSearch) {
  const oninput = ({ target }) => onSearch(target.value.trim());
  const attributes = {
    type: "search",
    "aria-label": label,
    placeholder: label,
    spellcheck: "false",
  };
  return h(
    "div",
    { class: "search" },
    icon("search"),
    h("input", { ...attributes, value, oninput }),
  );
}
