// Parts of a page that keep themselves up to date.

import { ApiError } from "../lib/api.js";
import { cluster, onClusterChange } from "../lib/cluster.js";
import { poll } from "../lib/poll.js";
import { withRights } from "../lib/rights.js";
import { h, patch } from "./dom.js";
import { errorNote } from "./parts.js";

export function loading() {
  return h("div", { class: "loading" }, cluster.hasLeader ? "Loading…" : "Waiting for a leader…");
}

/**
 * Shows `render(await load())` until `signal` aborts. While the cluster does not answer, the last
 * content stays, and is dimmed. A refusal takes its place.
 */
export function live({ signal, load, render, everyMs = 2000 }) {
  const element = h("div", { class: "live" }, loading());
  let hasContent = false;
  async function make() {
    const data = await load();
    return signal.aborted ? null : render(data);
  }
  async function update() {
    try {
      const content = await withRights(make);
      if (signal.aborted) return;
      patch(element, content);
      element.className = "live";
      hasContent = true;
    } catch (error) {
      if (!(error instanceof ApiError)) {
        hasContent = false;
        patch(element, errorNote({ message: "the answer cannot be shown", hint: error.message }));
        throw error;
      }
      hasContent &&= error.isOutage;
      element.classList.toggle("stale", hasContent);
      element.classList.toggle("missing", error.status === 404);
      if (!hasContent) patch(element, errorNote(error));
    }
  }
  const isLoading = () => element.querySelector(":scope > .loading") !== null;
  onClusterChange(() => !hasContent && isLoading() && patch(element, loading()), signal);
  poll(update, { everyMs, signal });
  return element;
}

/** Shows `render()` again whenever more is known about the cluster. */
export function withCluster(signal, render) {
  const element = h("div", { class: "live" });
  onClusterChange(() => patch(element, render()), signal);
  return element;
}
