// Tries a filter on a channel's events, and applies it to a proxy.

import { api, path } from "../lib/api.js";
import { may } from "../lib/rights.js";
import { ask } from "../ui/dialog.js";
import { h } from "../ui/dom.js";
import { selectField } from "../ui/fields.js";
import { icon } from "../ui/icons.js";
import { actions, button, code, errorNote, errorText, note } from "../ui/parts.js";
import { findEvent, findLetter } from "./identity.js";
import { proxyPath, setFilter } from "./proxy-actions.js";

const PLACEHOLDER = "A filter such as data.total > 100, or the id or sequence of an event";

/** A text without spaces, comparisons and parentheses is first looked for as an id. */
const BARE_WORD = /^[^\s=<>()]+$/;

function remark(tone, found) {
  return h("div", { role: "alert" }, note(tone, errorText(found), h("pre", {}, found.pointer)));
}

async function askToApply(channel, filter, chosen) {
  const { proxies } = await api.get(path`channels/${channel}/proxies`);
  if (proxies.length === 0)
    throw new Error("this channel has no proxy: create one in the tab Proxies");
  const choices = proxies.map(({ name, filter }) => [
    name,
    filter ? `${name} (replaces ${filter})` : name,
  ]);
  ask({
    title: `Apply the filter to a proxy of ${channel}`,
    text: [
      "The proxy receives only events for which ",
      code(filter),
      " holds. Pending events that do not pass are never delivered.",
    ],
    fields: selectField("Proxy", "proxy", choices, { value: chosen }),
    verb: "Apply",
    forecast: ({ proxy }) => Promise.all([api.dryRun("PUT", `${proxyPath(channel, proxy)}/filter`, { filter })]),
    async run({ proxy }, query) {
      await setFilter(channel, proxy, filter, query);
      return `The filter was applied to ${proxy}.`;
    },
  });
}

export function filterBar({ channel, filter, proxy, signal, onTry, onSequence }, ...controls) {
  const input = h("input", {
    class: "mono",
    "aria-label": "Filter",
    placeholder: PLACEHOLDER,
    value: filter,
    spellcheck: "false",
    autocomplete: "off",
  });
  const remarks = h("div", { class: "problem" });
  const showError = (error) => remarks.replaceChildren(errorNote(error));

  /** Shows what the node says of the expression, and returns whether it is valid. */
  async function check(filter) {
    const { valid, error } = await api.post("filters/check", { filter });
    remarks.replaceChildren(...(valid ? [] : [remark("bad", error)]));
    return valid;
  }

  async function tryWord(word) {
    const address = (await findEvent(channel, word)) ?? (await findLetter(channel, word));
    if (signal.aborted) return;
    if (address) {
      location.hash = address;
      return;
    }
    if (await check(word)) onTry(word);
    remarks.prepend(note("warn", "No retained event or dead letter has this id, so it is read as a filter."));
  }

  async function tryIt(text) {
    remarks.replaceChildren();
    if (/^\d{1,15}$/.test(text)) onSequence(Number(text));
    else if (BARE_WORD.test(text)) await tryWord(text);
    else if (text === "" || (await check(text))) onTry(text);
  }

  async function apply(text) {
    if (text === "") throw new Error("type a filter first");
    if (await check(text)) await askToApply(channel, text, proxy);
  }

  function onsubmit(event) {
    event.preventDefault();
    tryIt(input.value.trim()).catch(showError);
  }

  return [
    h(
      "form",
      { class: "toolbar", onsubmit },
      h("div", { class: "search grow" }, icon("search"), input),
      actions(
        h("button", { class: "button" }, "Try"),
        may("manage", channel) &&
          button("Apply to proxy", () => apply(input.value.trim()).catch(showError)),
        controls,
      ),
    ),
    remarks,
  ];
}
