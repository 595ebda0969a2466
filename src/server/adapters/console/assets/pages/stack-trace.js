// The stack traces of failed jobs, which are a part of an event's explanation.

import { api, path } from "../lib/api.js";
import { visible } from "../lib/format.js";
import { openDialog } from "../ui/dialog.js";
import { h } from "../ui/dom.js";
import { actions, button, detail, errorText } from "../ui/parts.js";
import { toast } from "../ui/toast.js";
import { nameOf } from "./identity.js";

export const stackTraceView = (text) =>
  h("pre", { class: "body stack-trace", "aria-label": "Stack trace", tabindex: 0 }, visible(text));

export async function readStackTrace(channel, proxy, seq) {
  const { proxies } = await api.get(path`channels/${channel}/explain`, { seq, proxy });
  return proxies[0]?.stack_trace;
}

/** Opens a dialog with a job's error and its stack trace. */
export async function showFailure({ channel, name }, job, error) {
  const none = "There is no stack trace. Its worker has sent none, or newer ones have taken its place.";
  try {
    const trace = await readStackTrace(channel, name, job.seq);
    const content = (close) => [
      h("p", {}, visible(error)),
      trace ? [detail("The latest stack trace that a worker has sent for it:"), stackTraceView(trace)] : detail(none),
      actions(button("Close", close)),
    ];
    const title = `Failure of job ${nameOf(job)} of ${channel}/${name}`;
    openDialog(title, (close) => h("div", { class: "dialog-body" }, content(close))).classList.add("wide");
  } catch (problem) {
    toast(errorText(problem), "bad");
  }
}
