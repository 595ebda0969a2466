// The cases that the workers of all languages share.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

const rules = await import(new URL("rules.js", import.meta.resolve("aqueduct-client")));
const cases = JSON.parse(readFileSync(`${process.env.ROOT}/sdk/cases/workers.json`, "utf8"));
const ms = (seconds) => (seconds === null ? undefined : seconds * 1_000);

/** Each gives what the rule decides for a case, and what the case expects. */
const LISTS = {
  turns({ running, suspect, step, may_pull }) {
    const jobs = running.map(({ age, is_suspect }) => ({ ageMs: ms(age), isSuspect: is_suspect }));
    const turn = rules.turn(jobs, suspect ? { givenBackMs: ms(suspect.given_back) } : undefined);
    return [
      { step: turn.step ?? null, may_pull: turn.mayPull },
      { step, may_pull },
    ];
  },
  renewal_intervals: ({ lease, interrupt, interval }) => [rules.renewalIntervalMs(ms(lease), interrupt), ms(interval)],
  renewals: ({ code, retryable, decision }) => [rules.afterRenewal(code ? { code, retryable } : undefined), decision],
  limits({ age, stopping, job_timeout, stop_timeout, interruption }) {
    const limits = { jobTimeoutMs: ms(job_timeout), stopTimeoutMs: ms(stop_timeout) };
    return [rules.limitReached(ms(age), ms(stopping), limits) ?? null, interruption];
  },
  endings: ({ ending, interruption, verdict }) => [
    rules.verdictFor(ending, interruption ?? undefined) ?? null,
    verdict,
  ],
  unknown_types: ({ delivery, snooze }) => [rules.unknownTypeSnoozeMs(delivery), ms(snooze)],
  conflicts: ({ delivery, chance, pause }) => [rules.conflictPauseMs(delivery, chance), ms(pause)],
  subjects: ({ id, result, progress }) => [
    [rules.resultSubject(id), rules.progressSubject(id)],
    [result, progress],
  ],
  results: ({ type, of, job, counts }) => [rules.countsAsResult(type, of ?? undefined, job), counts],
  settlements: ({ stopping, timeout, repeats }) => [rules.repeatsSettlement(ms(stopping), ms(timeout)), repeats],
  departures: ({ ending, leaves }) => [rules.leavesNode(ending), leaves],
};

for (const [list, each] of Object.entries(cases).filter(([, value]) => Array.isArray(value))) {
  for (const given of each) test(given.name, () => assert.deepEqual(...LISTS[list](given)));
}

test("a queue has the shared defaults", () => {
  const { proxy, qos, job_timeout, stop_timeout, interruption_grace, last_pull_timeout } = cases.queue;
  assert.deepEqual(rules.QUEUE, { proxy, qos, stopTimeoutMs: ms(stop_timeout) });
  assert.equal(rules.JOB_TIMEOUT_MS, ms(job_timeout));
  assert.equal(rules.INTERRUPTION_GRACE_MS, ms(interruption_grace));
  assert.equal(rules.LAST_PULL_MS, ms(last_pull_timeout));
});
