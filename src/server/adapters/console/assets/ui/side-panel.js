// The panel beside a table that shows the chosen row. The choice is `seq` in the address.

import { refresh } from "../lib/poll.js";
import { remember } from "../lib/route.js";
import { h } from "./dom.js";
import { loading } from "./live.js";
import { card, errorNote, iconButton, padded } from "./parts.js";

/** `content(seq, signal)` loads what the panel shows. `onChoice` is called after each choice. */
export function sidePanel({ noun, signal, content, onChoice = refresh }) {
  let shown;
  const panel = { element: h("div", { class: "side-panel" }), seq: null, choose, open };

  async function open(seq) {
    shown?.abort();
    shown = new AbortController();
    const ended = AbortSignal.any([signal, shown.signal]);
    panel.seq = seq;
    if (seq === null) return panel.element.replaceChildren();

    const body = h("div", {}, loading());
    const aside = iconButton("Close", "close", () => choose(null));
    panel.element.replaceChildren(card({ title: `${noun} ${seq}`, aside }, body));
    const parts = await content(seq, ended).catch((error) => padded(errorNote(error)));
    body.replaceChildren(h("div", {}, parts));
  }

  function choose(seq) {
    if (signal.aborted) return;
    if (seq === null) document.querySelector("tr[aria-current] a")?.focus();
    remember({ seq });
    open(seq);
    onChoice();
    // On a narrow screen the panel is above the table.
    if (seq !== null) panel.element.scrollIntoView({ block: "nearest" });
  }

  return panel;
}
