// Short messages about what an action has done.

import { onWarning } from "../lib/api.js";
import { refresh } from "../lib/poll.js";
import { h } from "./dom.js";
import { errorText, iconButton, note } from "./parts.js";

const SHOWN_MS = 6000;
const TOASTS_MAX = 4;

/** Only a message of the tone "good" goes without being dismissed. If it has a link, it stays as long as its page. */
export function toast(content, tone = "good") {
  const list = document.getElementById("toasts");
  const element = h(
    "div",
    { class: "toast" },
    note(tone, content),
    iconButton("Dismiss", "close", () => element.remove()),
  );
  list.append(element);
  if (list.childElementCount > TOASTS_MAX) list.querySelector(".toast:has(.good):not(:last-child)")?.remove();
  if (tone !== "good") return;
  if (element.querySelector("a")) element.dataset.page = location.href;
  else setTimeout(() => element.remove(), SHOWN_MS);
}

window.addEventListener("hashchange", ({ newURL }) => {
  for (const element of document.querySelectorAll(".toast[data-page]")) {
    if (element.dataset.page !== newURL) element.remove();
  }
});

onWarning((warning) => {
  // The question that the user has just answered may have had it.
  const said = document.querySelectorAll("dialog [data-warning], #toasts [data-warning]");
  if ([...said].some(({ dataset }) => dataset.warning === warning.message)) return;
  toast(h("span", { "data-warning": warning.message }, errorText(warning)), "warn");
});

/** Waits for a change that needs no question, and says how it went. */
export async function report(request, success) {
  try {
    await request;
    toast(success);
  } catch (error) {
    toast(errorText(error), "bad");
  }
  refresh();
}
