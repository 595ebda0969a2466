// Keyboard shortcuts. Everything also works with Tab and Enter alone.

import { go } from "../lib/route.js";
import { openDialog } from "./dialog.js";
import { h } from "./dom.js";
import { actions, button, facts } from "./parts.js";

/** The time for the second key of a shortcut. */
const SEQUENCE_MS = 1500;

export function showShortcuts(sections) {
  const keys = (...names) => names.map((name) => h("kbd", {}, name));
  openDialog("Keyboard shortcuts", (close) =>
    h(
      "div",
      { class: "dialog-body" },
      facts([
        ...sections.map(({ key, title }) => [keys("g", key), title]),
        [keys("/"), "Search or filter"],
        [keys("↑", "↓"), "Previous or next row of a table"],
        [keys("Esc"), "Close a dialog"],
        [keys("?"), "This list"],
      ]),
      actions(button("Close", close)),
    ),
  );
}

function moveInTable(event) {
  const row = event.target.closest("tbody tr");
  const next = event.key === "ArrowDown" ? row?.nextElementSibling : row?.previousElementSibling;
  const control = next?.querySelector("a, button");
  if (!control) return;
  event.preventDefault();
  control.focus();
}

export function listenForKeys(sections) {
  let prefixTime = -Infinity;
  document.addEventListener("keydown", (event) => {
    const isTyping = event.target.closest("input, textarea, select, dialog");
    if (isTyping || event.ctrlKey || event.metaKey || event.altKey) return;
    const hasPrefix = event.timeStamp - prefixTime < SEQUENCE_MS;
    const section = hasPrefix && sections.find(({ key }) => key === event.key);
    prefixTime = event.key === "g" && !section ? event.timeStamp : -Infinity;

    if (section) {
      go([section.path]);
    } else if (event.key === "?") {
      showShortcuts(sections);
    } else if (event.key === "/") {
      event.preventDefault();
      document.querySelector("main .search input")?.focus();
    } else if (event.key === "ArrowDown" || event.key === "ArrowUp") {
      moveInTable(event);
    }
  });
}
