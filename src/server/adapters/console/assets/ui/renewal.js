// Signs in again when the issuer's token has expired, without losing what the user has typed.

import { refresh } from "../lib/poll.js";
import { renewInTab, renewInWindow } from "../lib/session.js";
import { h } from "./dom.js";
import { actions, button, errorNote, note } from "./parts.js";

/** The open dialog, or else the page if a form there has been edited. */
function placeOfWork() {
  const fields = [...document.querySelectorAll("main form :is(input, textarea)")];
  const edited = fields.find((field) => field.value !== field.defaultValue && field.type !== "checkbox");
  return document.querySelector("dialog") ?? edited?.closest(".page");
}

function question() {
  const problem = h("div", { class: "problem" });
  async function renew() {
    problem.replaceChildren();
    try {
      await renewInWindow();
      element.remove();
      refresh();
    } catch (error) {
      problem.replaceChildren(errorNote(error));
    }
  }
  const text = "Sign in again in a second window, and this page stays as it is. Allow the window if your browser blocks it.";
  const element = h(
    "div",
    { class: "renewal" },
    h("div", { role: "alert" }, note("warn", h("strong", {}, "Your sign-in has ended."), " ", text)),
    problem,
    actions(button("Sign in again", renew, { kind: "primary" })),
  );
  return element;
}

/** Every refused request calls this, so the tab goes to the issuer once the form is closed. */
export function offerRenewal() {
  const place = placeOfWork();
  if (!place) renewInTab();
  else if (!place.querySelector(".renewal")) place.firstElementChild.after(question());
}
