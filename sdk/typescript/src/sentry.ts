// A scope for each job and a report of each failure, if the program has set up Sentry.
//
// Sentry's packages find each other through a global. Reading it needs no import, and finds the copy that the program uses.

import type { JobFields, Log } from "./log.js";

interface Scope {
  clone(): Scope;
  clearBreadcrumbs(): void;
  setTags(tags: object): void;
  setFingerprint(parts: string[]): void;
  addEventProcessor(change: (event: { fingerprint?: string[] }) => object): void;
  captureException(error: unknown, hint: object): void;
}

interface Scopes {
  withIsolationScope<T>(action: (scope: Scope) => T): T;
  withScope<T>(action: () => T): T;
  getCurrentScope(): Scope;
  getIsolationScope(): Scope;
}

const SHARED_SCOPE = {
  message:
    "Sentry has one scope for all jobs, so failures are reported without your user, tags, extras and breadcrumbs",
  hint: "register OpenTelemetry with { contextManager: new Sentry.SentryContextManager() }, or use @sentry/node 11 or later",
};

function scopes(): Scopes | undefined {
  const sentry = (globalThis as { __SENTRY__?: { version: string } & Record<string, { acs?: Scopes }> }).__SENTRY__;
  return sentry?.[sentry.version]?.acs;
}

/** Before version 11, Sentry cannot make scopes if OpenTelemetry has another context manager than Sentry's. */
function isolates(sentry: Scopes): boolean {
  return sentry.withIsolationScope((scope) => scope) !== sentry.getIsolationScope();
}

const tagsOf = (fields: JobFields): object =>
  Object.fromEntries(Object.entries(fields).map(([name, value]) => [`aqueduct.${name}`, value]));

/**
 * Sentry drops an error that equals the previous one, even if that was another job's. The mark tells them apart.
 * It is removed after that check, so that they are still grouped.
 */
function markReports(scope: Scope, fields: JobFields): void {
  const mark = JSON.stringify(fields);
  scope.setFingerprint([mark]);
  scope.addEventProcessor((event) => {
    const parts = event.fingerprint?.filter((part) => part !== mark);
    return { ...event, fingerprint: parts?.length ? parts : undefined };
  });
}

/** Runs a job so that its user, tags and breadcrumbs stay its own. */
export function inSentryScope<T>(fields: JobFields, action: () => T): T {
  const sentry = scopes();
  if (!sentry || !isolates(sentry)) return action();
  return sentry.withIsolationScope((scope) => {
    scope.clearBreadcrumbs();
    scope.setTags(tagsOf(fields));
    markReports(scope, fields);
    return sentry.withScope(action);
  });
}

/** Reports the failure of the current job. Sentry leaves out an error that the program has reported itself. */
export function reportToSentry(thrown: unknown, fields: JobFields, log: Log): void {
  const sentry = scopes();
  if (!sentry) return;
  let scope = sentry.getCurrentScope();
  if (!isolates(sentry)) {
    log.warn(SHARED_SCOPE);
    scope = scope.clone();
    markReports(scope, fields);
    // Any other job or web request may have set these.
    const unknown = {
      user: undefined,
      extra: undefined,
      breadcrumbs: undefined,
      request: undefined,
      transaction: undefined,
    };
    scope.addEventProcessor((event) => ({ ...event, ...unknown, tags: tagsOf(fields) }));
  }
  scope.captureException(thrown, { mechanism: { type: "aqueduct", handled: false } });
}
