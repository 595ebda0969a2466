// A scope for each job and a report of each failure, if the program has set up Sentry.
//
// Sentry's packages find each other through a global. Reading it needs no import, and finds the copy that the program uses.

import type { JobFields } from "./log.js";

interface Scope {
  clearBreadcrumbs(): void;
  setTag(name: string, value: unknown): void;
  setFingerprint(parts: string[]): void;
  addEventProcessor(change: (event: { fingerprint?: string[] }) => object): void;
  captureException(error: unknown, hint: object): void;
}

interface Scopes {
  withIsolationScope<T>(action: (scope: Scope) => T): T;
  withScope<T>(action: () => T): T;
  getCurrentScope(): Scope;
}

function scopes(): Scopes | undefined {
  const sentry = (globalThis as { __SENTRY__?: { version: string } & Record<string, { acs?: Scopes }> }).__SENTRY__;
  return sentry?.[sentry.version]?.acs;
}

/** Runs a job so that its user, tags and breadcrumbs stay its own. */
export function inSentryScope<T>(fields: JobFields, action: () => T): T {
  const sentry = scopes();
  if (!sentry) return action();
  return sentry.withIsolationScope((scope) => {
    scope.clearBreadcrumbs();
    Object.entries(fields).forEach(([name, value]) => scope.setTag(`aqueduct.${name}`, value));
    // Sentry drops an error that equals the previous one, even if that was another job's. The mark tells them apart.
    // It is removed after that check, so that they are still grouped.
    const mark = JSON.stringify(fields);
    scope.setFingerprint([mark]);
    scope.addEventProcessor((event) => {
      const parts = event.fingerprint?.filter((part) => part !== mark);
      return { ...event, fingerprint: parts?.length ? parts : undefined };
    });
    return sentry.withScope(action);
  });
}

/** Reports the failure of the current job. Sentry leaves out an error that the program has reported itself. */
export function reportToSentry(thrown: unknown): void {
  scopes()?.getCurrentScope().captureException(thrown, { mechanism: { type: "aqueduct", handled: false } });
}
