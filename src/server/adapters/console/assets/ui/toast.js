// Short messages about what an action has done.

import { refresh } from "../lib/poll.js";
import { h } from "./dom.js";
import { errorText, iconButton, note } from "./parts.js";

const SHOWN_MS = 6000;
const TOASTS_MAX = 4;

/** A message of the tone "bad" stays until it is dismissed. */
export function toast(content, tone = "good") {
  const list = document.getElementById("toasts");
  const element = h(
    "div",
    { class: "toast" },
    note(tone, content),
    iconButton("Dismiss", "close", () => element.remove()),
  );
  list.append(element);
  if (list.childElementCount > TOASTS_MAX) list.firstChild.remove();
  if (tone !== "bad") setTimeout(() => element.remove(), SHOWN_MS);
}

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
