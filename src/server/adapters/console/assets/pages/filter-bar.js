// Tries a filter on a channel's events, and applies it to a proxy.

import { api, path } from "../lib/api.js";
import { may } from "../lib/rights.js";
import { ask } from "../ui/dialog.js";
import { h, patch } from "../ui/dom.js";
import { selectField } from "../ui/fields.js";
import { icon } from "../ui/icons.js";
import { actions, button, code, errorNote, errorText, link, note } from "../ui/parts.js";
import { toast } from "../ui/toast.js";
import { findEvent, findLetter } from "./identity.js";
import { proxyPath, setFilter } from "./proxy-actions.js";

const PLACEHOLDER = "A filter such as data.total > 100, or the id or sequence of an event";

/** A text without spaces, comparisons and parentheses is first looked for as an id. */
const BARE_WORD = /^[^\s=<>()]+$/;
const SEQUENCE = /^\d{1,15}$/;
/** A text with one of these is more likely a filter with a mistake than an id. */
const OPERATOR = /[=<>()']/;

/** What the node says against an expression, or null if it is valid. */
async function mistakeIn(filter) {
  const { valid, error } = await api.check("filters/check", { filter });
  if (valid) return null;
  return h("div", { role: "alert" }, note("bad", errorText(error), h("pre", {}, error.pointer)));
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
    forecast: async ({ proxy }) => [await api.dryRun("PUT", `${proxyPath(channel, proxy)}/filter`, { filter })],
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
  const show = (...notes) => patch(remarks, notes);
  const showError = (error) => show(errorNote(error));
  /** Counts the tries, so that a slow search cannot replace a later one. */
  let tries = 0;

  async function tryIt(text) {
    const thisTry = ++tries;
    const isOver = () => signal.aborted || thisTry !== tries;
    show();
    if (text === "") return onTry(text);
    const seq = SEQUENCE.test(text) ? Number(text) : null;
    const mistake = seq === null && (await mistakeIn(text));
    if (isOver()) return;
    if (!mistake && !BARE_WORD.test(text)) return onTry(text);

    const showSequence = () => {
      tries += 1;
      show();
      onSequence(seq);
    };
    const searching = h(
      "div",
      { class: "actions", role: "status" },
      "Searching for this id…",
      seq !== null && button(`Show sequence ${seq}`, showSequence, { kind: "small" }),
    );
    show(searching, OPERATOR.test(text) && mistake);
    const address = (await findEvent(channel, text)) ?? (may("consume", channel) && (await findLetter(channel, text)));
    if (isOver()) return;
    if (address) {
      show();
      const bySequence = link(`Show sequence ${seq}`, ["channels", channel, "events"], { seq });
      location.hash = address;
      if (seq !== null) toast([`This event has the id ${text}. `, bySequence]);
    } else if (seq !== null) {
      showSequence();
    } else {
      const isFilter = OPERATOR.test(text);
      show(!isFilter && note("warn", "No retained event or dead letter has this id, so it is read as a filter."), mistake);
      if (!mistake) onTry(text);
    }
  }

  async function apply(text) {
    if (text === "") throw new Error("type a filter first");
    const mistake = await mistakeIn(text);
    show(mistake);
    if (!mistake) await askToApply(channel, text, proxy);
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
