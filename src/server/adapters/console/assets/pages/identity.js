// The id, type and key of jobs and dead letters, and the search by id.

import { withId } from "../lib/events.js";
import { visible } from "../lib/format.js";
import { deadLettersOf, may } from "../lib/rights.js";
import { href } from "../lib/route.js";
import { h } from "../ui/dom.js";
import { icon } from "../ui/icons.js";
import { detail, errorNote, muted } from "../ui/parts.js";
import { readStatus, showStatus } from "./job-status.js";

/** The cell that tells which event a row is. */
export function identity({ id, type, key }) {
  const more = [type, key && `key ${key}`].filter(Boolean).join(" · ");
  return [id ? h("span", {}, visible(id)) : muted("–"), more && detail(visible(more))];
}

/** What a question calls a job or a dead letter. Several may have one id, so the sequence follows it. */
export const nameOf = ({ id, seq }) => (id ? `${visible(id)} (sequence ${seq})` : String(seq));

function pendingAddress(channel, proxy, { phase, seq }) {
  if (!["waiting", "delayed", "running", "retrying"].includes(phase)) return null;
  return href(["channels", channel, "proxies", proxy], { state: phase, from: seq, seq });
}

// Each of the next two returns the address of what has this id, or null.

export async function findLetter(channel, id) {
  const letters = deadLettersOf(channel);
  if (!letters) return null;
  try {
    const { value: seq } = await withId(letters, id).next();
    return seq ? href(["channels", channel, "dead-letters"], { from: seq, seq }) : null;
  } catch (error) {
    // The channel never had a dead letter.
    if (error.status === 404) return null;
    throw error;
  }
}

export async function findEvent(channel, id) {
  const found = withId(channel, id);
  let { value: seq } = await found.next();
  // An event without an id of its own has its sequence as one.
  if (String(seq) === id) seq = (await found.next()).value ?? seq;
  return seq ? href(["channels", channel, "events"], { before: seq + 1, seq }) : null;
}

/** A search box that shows the job of `proxy` with an id, or else its dead letter, or else its event. */
export function idSearch({ channel, proxy, signal }) {
  if (!may("consume", channel)) return null;
  const label = "Find by id";
  const input = h("input", { type: "search", "aria-label": label, placeholder: label, spellcheck: "false" });
  const submit = h("button", { class: "button" }, "Find");
  const problem = h("div", { class: "problem" });

  async function find(id) {
    if (id === "") throw new Error("type an id first");
    const status = proxy ? await readStatus(channel, proxy, id) : {};
    // Only a dead letter has its attempts after its end.
    if (["succeeded", "failed", "cancelled"].includes(status.phase) && status.attempts === null) {
      if (!signal.aborted) showStatus(status);
      return;
    }
    const address = pendingAddress(channel, proxy, status) ?? (await findLetter(channel, id)) ?? (await findEvent(channel, id));
    if (!address) throw new Error(status.reason ?? "no retained event or dead letter of this channel has this id");
    if (signal.aborted) return;
    if (status.history?.length > 0) showStatus(status, address);
    else location.hash = address;
  }

  async function onsubmit(event) {
    event.preventDefault();
    problem.replaceChildren();
    submit.disabled = true;
    await find(input.value.trim()).catch((error) => problem.replaceChildren(errorNote(error)));
    submit.disabled = false;
  }

  const box = h("div", { class: "search grow" }, icon("search"), input);
  return [h("form", { class: "toolbar", onsubmit }, box, submit), problem];
}
