// Dialogs that ask before something is changed, and that show a secret once.

import { consent } from "../lib/api.js";
import { cluster } from "../lib/cluster.js";
import { sentence } from "../lib/format.js";
import { refresh } from "../lib/poll.js";
import { h } from "./dom.js";
import { formValues, textField } from "./fields.js";
import { actions, button, detail, errorNote, errorText, note } from "./parts.js";
import { toast } from "./toast.js";

let lastId = 0;

/** `content` gets the function that closes the dialog. */
export function openDialog(title, content) {
  const id = `dialog-${++lastId}`;
  const dialog = h("dialog", { "aria-labelledby": id, onclose: () => dialog.remove() });
  dialog.append(
    h("h2", { id }, title),
    content(() => dialog.close()),
  );
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}

/**
 * Asks, and then calls `run` with the values of `fields`. What `run` returns is shown as a message. If
 * it fails, the dialog stays open with the reason. Without fields, the focus starts on `dismiss`.
 *
 * `forecast` returns the answers to dry runs. Their warnings are shown at once if it takes no values.
 * Otherwise they are shown at the first submit, and a second one makes the change. The second argument
 * of `run` is the query that accepts their losses.
 */
export function ask({ title, text, fields, verb, dismiss = "Cancel", danger = false, forecast, run }) {
  const problem = h("div", { class: "problem" });
  const losses = h("div", { role: "status" });
  let shown = "";
  let showsLosses = false;

  /** Shows the forecast, and returns whether it has warnings that were not shown before. */
  async function showForecast(values) {
    const answers = await forecast(values);
    const warnings = answers.flatMap((answer) => answer.warnings ?? []);
    const messages = warnings.map(({ message }) => sentence(message));
    losses.replaceChildren(...messages.map((message) => note("warn", message)));
    const hadLosses = showsLosses;
    showsLosses = answers.some((answer) => answer.losses?.length > 0);
    const isNew = messages.length > 0 && (JSON.stringify(values) !== shown || (showsLosses && !hadLosses));
    shown = JSON.stringify(values);
    return isNew;
  }

  // A refusal is shown when the request itself is made.
  if (forecast?.length === 0) showForecast().catch(() => {});
  const submit = h("button", { class: `button ${danger ? "destructive" : "primary"}` }, verb);

  async function onsubmit(event) {
    event.preventDefault();
    submit.disabled = true;
    problem.replaceChildren();
    try {
      const values = formValues(event.target);
      if (forecast?.length > 0 && (await showForecast(values))) {
        losses.append(h("p", {}, `Nothing was changed yet. To go on, press ${verb} again.`));
        submit.disabled = false;
        return;
      }
      const message = await run(values, consent(showsLosses));
      dialog.close();
      if (message) toast(message);
    } catch (error) {
      if (dialog.open) problem.replaceChildren(errorNote(error));
      else toast(errorText(error), "bad");
      submit.disabled = false;
      (dialog.querySelector("input, textarea, select") ?? submit).focus();
    }
    refresh();
  }

  const dialog = openDialog(title, (close) =>
    h(
      "form",
      { onsubmit },
      cluster.name && detail("Cluster ", h("strong", {}, cluster.name)),
      text && h("p", {}, text),
      fields,
      losses,
      problem,
      actions(button(dismiss, close), submit),
    ),
  );
}

/** Asks for the name of what is to be destroyed, where a slip would cost much. */
export function askByName({ label, name, run, ...question }) {
  ask({
    ...question,
    danger: true,
    fields: textField(label, "typed", { required: true, help: `Type ${name} to confirm.` }),
    run({ typed }) {
      if (typed !== name) throw new Error(`the name is ${name}, not ${typed}`);
      return run();
    },
  });
}

export function showSecret({ title, text, label = "Token", secret }) {
  const field = textField(label, "secret", { readonly: true, value: secret, class: "mono" });
  async function copy({ target }) {
    field.querySelector("input").select();
    // The clipboard API exists only on HTTPS and on localhost.
    const written = navigator.clipboard?.writeText(secret).then(
      () => true,
      () => false,
    );
    const isCopied = (await written) || document.execCommand("copy");
    target.textContent = isCopied ? "Copied" : "Press Ctrl+C";
  }
  openDialog(title, (close) =>
    h(
      "div",
      { class: "dialog-body" },
      h("p", {}, text, " ", h("strong", {}, "It is not shown again.")),
      field,
      actions(button("Copy", copy), button("Done", close, { kind: "primary" })),
    ),
  );
}
