// The progress that running jobs report to their channel of results.

import { ApiError, api, path } from "./api.js";
import { preview } from "./body.js";
import { parseWithRawData } from "./json.js";
import { may } from "./rights.js";

/** Each job takes one request, so only so many are asked about. */
const JOBS_MAX = 16;
/** The list of jobs waits for the answers. */
const ANSWER_MS = 2000;

/** The answer, or null if there is none. Jobs are listed without their progress then. */
async function getOrNull(route, query, parse) {
  try {
    return await api.get(route, query, { parse, timeoutMs: ANSWER_MS });
  } catch (error) {
    if (error instanceof ApiError) return null;
    throw error;
  }
}

/** Searches, because a request for a missing channel would be refused at every refresh. */
async function exists(channel) {
  const overview = await getOrNull("overview", { search: channel, max: 1000 });
  return overview?.channels.some(({ name }) => name === channel);
}

/** A map from the sequences of the oldest running `jobs` to the beginning of their latest progress. */
export async function readProgress(channel, jobs) {
  const results = `${channel}.results`;
  const running = jobs.filter(({ state, id }) => state === "running" && id).slice(0, JOBS_MAX);
  const progress = new Map();
  if (running.length === 0 || !may("consume", results) || !(await exists(results))) return progress;

  async function read({ id, seq }) {
    const last = await getOrNull(path`channels/${results}/subjects/${id}.progress`, {}, parseWithRawData);
    // An earlier job may have had the same id.
    const isOwn = last?.event.type === "aqueduct.progress" && last.event.aqueductjob === `${channel}/${seq}`;
    if (isOwn) progress.set(seq, preview(last.event));
  }
  await Promise.all(running.map(read));
  return progress;
}
