// Dialogs that ask before something is changed, and that show a secret once.

import { consent } from "../lib/api.js";
import { cluster } from "../lib/cluster.js";
import { refresh } from "../lib/poll.js";
import { h } from "./dom.js";
import { formValues, textField } from "./fields.js";
import { actions, button, detail, errorNote, errorText, note } from "./parts.js";
import { toast } from "./toast.js";

/** How long a new question cannot be confirmed. */
const READING_MS = 600;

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

/** Whether `now` has a loss that `shown` lacks, or more events in one. */
function losesMore(now, shown) {
  const lossesOf = (answers) => answers.flatMap((answer) => answer.losses ?? []);
  const covers = (loss) => (seen) =>
    ["kind", "channel", "name"].every((key) => seen[key] === loss[key]) && !(loss.events > seen.events);
  return lossesOf(now).some((loss) => !lossesOf(shown).some(covers(loss)));
}

/**
 * Asks, and then calls `run(values, query, answers)`. What that returns is shown as a message. If it
 * fails, the dialog stays open with the reason. Without fields, the focus starts on `dismiss`.
 *
 * `forecast` returns the answers to dry runs, each with `warnings` and `losses`. They are shown at once if
 * it takes no values or `showsAtOnce` is set, and otherwise at the first submit.
 * `run` gets the answers that the user has seen, and
 * the query that accepts their losses. The forecast is made again before `run`, and the dialog asks again if more
 * would be lost. If `run` limits itself to the answers, `withinBounds(values, answers)` forecasts just that.
 */
export function ask({ title, text, fields, verb, dismiss = "Cancel", danger = false, ...action }) {
  const { forecast, showsAtOnce = forecast?.length === 0, withinBounds, run } = action;
  const problem = h("div", { class: "problem" });
  const losses = h("div", { role: "status" });
  const prompt = h("p", {});
  const submit = h("button", { class: `button ${danger ? "destructive" : "primary"}` }, verb);
  const cancel = button(dismiss, () => dialog.close());
  /** The forecast that the user can see: its `answers`, its `values` as JSON, and how often it has grown. */
  let shown = null;
  const keyOf = (values) => JSON.stringify(forecast.length > 0 ? values : {});
  const read = async (values) => (await forecast(values)).filter(Boolean);

  function show(answers, values, growths) {
    shown = { answers, values: keyOf(values), growths };
    const warnings = answers.flatMap((answer) => answer.warnings ?? []);
    const line = (warning) => note("warn", h("span", { "data-warning": warning.message }, errorText(warning)));
    losses.replaceChildren(...warnings.map(line));
    return warnings.length > 0;
  }

  /** Returns whether the user has seen all that the change does. If not, it is shown now. */
  async function isAgreed(values) {
    if (!forecast) return true;
    const isSeen = shown?.values === keyOf(values);
    if (isSeen && withinBounds && !losesMore(await withinBounds(values, shown.answers), shown.answers)) return true;
    const answers = await read(values);
    if (isSeen && withinBounds) {
      show(answers, values, 0);
      return askAgain("Nothing was changed, because more would be lost than you were asked about.");
    }
    if (!isSeen) return !show(answers, values, 0) || askAgain("Nothing was changed yet.");
    // A loss that keeps growing could never be confirmed, so the second question includes its growth.
    const counted = shown.growths < 2 ? answers : answers.map(withoutCounts);
    if (!losesMore(counted, shown.answers)) return true;
    show(answers, values, shown.growths + 1);
    const growth = shown.growths < 2 ? "" : " It keeps growing, so your answer also covers what is added from now on.";
    return askAgain(`Nothing was changed, because the loss has grown since you were asked.${growth}`);
  }

  /** Neither a repeated Enter nor a double click may answer a question that has only just appeared. */
  async function askAgain(why) {
    prompt.textContent = `${why} To go on, press ${verb} again.`;
    losses.append(prompt);
    losses.tabIndex = -1;
    losses.focus();
    await new Promise((resolve) => setTimeout(resolve, READING_MS));
    return false;
  }

  async function onsubmit(event) {
    event.preventDefault();
    submit.disabled = true;
    problem.replaceChildren();
    try {
      const values = formValues(event.target);
      if ((await isAgreed(values)) && dialog.open) await carryOut(values);
    } catch (error) {
      if (dialog.open) problem.replaceChildren(errorNote(error));
      (dialog.querySelector("input, textarea, select") ?? submit).focus();
    }
    submit.disabled = false;
  }

  /** A forecast for other values must not stay on the screen. */
  function oninput({ currentTarget: form }) {
    if (shown === null || shown.values === keyOf(formValues(form))) return;
    shown = null;
    losses.replaceChildren();
  }

  async function carryOut(values) {
    const answers = shown?.answers ?? [];
    // What is sent cannot be taken back.
    cancel.textContent = "Close";
    prompt.remove();
    try {
      const message = await run(values, consent(answers.some((answer) => answer.losses?.length > 0)), answers);
      dialog.close();
      if (message) toast(message);
    } catch (error) {
      if (dialog.open) throw error;
      toast(errorText(error), "bad");
    } finally {
      cancel.textContent = dismiss;
      refresh();
    }
  }

  const dialog = openDialog(title, () =>
    h(
      "form",
      { onsubmit, oninput, onkeydown: ignoreHeldEnter },
      cluster.name && detail("Cluster ", h("strong", {}, cluster.name)),
      text && h("p", {}, text),
      fields,
      losses,
      problem,
      actions(cancel, submit),
    ),
  );
  if (showsAtOnce) {
    const values = formValues(dialog.querySelector("form"));
    submit.disabled = true;
    read(values)
      .then((answers) => show(answers, values, 0), (error) => problem.replaceChildren(errorNote(error)))
      .finally(() => (submit.disabled = false));
  }
}

function ignoreHeldEnter(event) {
  if (event.key === "Enter" && event.repeat) event.preventDefault();
}

const withoutCounts = ({ losses = [] }) => ({ losses: losses.map((loss) => ({ ...loss, events: null })) });

/** Asks for the name of what is to be destroyed, where a slip would cost much. */
export function askByName({ label, name, run, ...question }) {
  ask({
    ...question,
    danger: true,
    fields: textField(label, "typed", { required: true, help: `Type ${name} to confirm.` }),
    run({ typed }, ...rest) {
      if (typed !== name) throw new Error(`the name is ${name}, not ${typed}`);
      return run({}, ...rest);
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
