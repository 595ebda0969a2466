// The state of one job, as the cluster gives it to all clients.

import { api } from "../lib/api.js";
import { clock, cut, duration, visible } from "../lib/format.js";
import { openDialog } from "../ui/dialog.js";
import { h } from "../ui/dom.js";
import { actions, badge, button, facts } from "../ui/parts.js";
import { table } from "../ui/table.js";
import { proxyPath } from "./proxy-actions.js";

const TONES = { succeeded: "good", failed: "bad" };
const SHOWN_MAX = 10_000;

export function readStatus(channel, proxy, id) {
  return api.get(`${proxyPath(channel, proxy)}/jobs/status`, { id });
}

/** The body itself, because parsing would round long numbers. */
function valueView({ event, body_base64 }) {
  const bytes = Uint8Array.from(atob(body_base64), (letter) => letter.charCodeAt(0));
  if ("data_base64" in event) return `${bytes.length} bytes that are not text`;
  const text = new TextDecoder().decode(bytes);
  const shown = cut(text, SHOWN_MAX);
  return h("pre", { class: "body", tabindex: 0 }, visible(shown));
}

function historyView(history) {
  const took = ({ started, ended }) => (started ? duration(Date.parse(ended) - Date.parse(started)) : "");
  const end = ({ recorded, error }) => (recorded ? visible(error ?? "succeeded") : "not recorded");
  return table({
    label: "Attempts",
    columns: [
      ["Attempt", ({ attempt }) => String(attempt), "number"],
      ["Started", ({ started }) => (started ? clock(Date.parse(started)) : "")],
      ["Took", took, "number"],
      ["Worker", ({ worker }) => worker ?? "", "tight"],
      ["Error", end],
    ],
    rows: history,
    key: (attempt) => history.indexOf(attempt),
    none: null,
  });
}

/** Opens a dialog for a job that has ended, or has a history. `address` leads to the job or its dead letter. */
export function showStatus({ id, phase, seq, reason, progress, result, history, history_error }, address) {
  const rows = [
    ["State", badge(phase, TONES[phase])],
    seq && ["Sequence", String(seq)],
    reason && ["Reason", visible(reason)],
    progress && ["Last progress", valueView(progress)],
    result && ["Result", valueView(result)],
    history_error && ["History", `not available now: ${history_error}`],
  ];
  const open = (close) => () => {
    close();
    location.hash = address;
  };
  const content = (close) =>
    h(
      "div",
      { class: "dialog-body" },
      facts(rows),
      historyView(history ?? []),
      actions(address && button("Open the job", open(close)), button("Close", close)),
    );
  openDialog(["Job ", visible(id)], content);
}
