// Repeats a task while its page is shown.

const changes = new EventTarget();

/** Makes every poll run now. Called after the user has changed something. */
export function refresh() {
  changes.dispatchEvent(new Event("change"));
}

export function onRefresh(listener, signal) {
  changes.addEventListener("change", listener, { signal });
}

/** Runs `task` now, and again `everyMs` after each run, except in a hidden tab. Runs never overlap. */
export async function poll(task, { everyMs, signal }) {
  let isDue;
  let wake;
  const hurry = () => {
    isDue = true;
    wake?.();
  };
  onRefresh(hurry, signal);
  document.addEventListener("visibilitychange", hurry, { signal });

  for (let isFirst = true; !signal?.aborted; isFirst = false) {
    isDue = false;
    if (isFirst || !document.hidden) await task().catch(reportError);
    if (isDue) continue;
    await new Promise((resolve) => {
      wake = resolve;
      setTimeout(resolve, everyMs);
    });
  }
}
