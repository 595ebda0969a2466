"""Runs a handler for each delivery, in a thread or on an event loop, and gives its verdict."""

import asyncio
import contextvars
import inspect
import sys
import threading
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from logging import ERROR, WARNING

from . import _rules
from ._handlers import GENERATOR, Handler
from ._job import Job
from ._leases import Verdict
from ._middleware import Chain, Middleware, Outcome, call, call_async, is_generator
from ._session import STOP_CHECK
from ._threads import Threads

# So many handlers may run on after their time limit. Further ones keep their places.
OVERDUE_MAX = 100
LOOP_ENDED = "the handler's event loop has ended"
INTERRUPTED = {
    "cancelled": "event %d is cancelled, so its handler %s",
    "lease_lost": "event %d has lost its lease and may run again, so its handler %s",
    "stop": "event %d goes back because the worker stops, so its handler %s",
}


def _has_ended(loop: asyncio.AbstractEventLoop, is_exiting: bool) -> bool:
    return loop.is_closed() or (is_exiting and not loop.is_running())


class Jobs:
    """The handlers that run."""

    def __init__(
        self,
        handlers: Sequence[Handler],
        middleware: Sequence[Middleware],
        threads: Threads,
        timeout: float,
        stop_timeout: float | None,
        loop: Callable[[], asyncio.AbstractEventLoop],
        context: contextvars.Context,
        on_error: Callable[[BaseException], None],
    ) -> None:
        self._middleware = middleware
        self._concurrency = threads.limit
        self._timeout = timeout
        self._stop_timeout = stop_timeout
        self._loop = loop
        self._context = context
        self._on_error = on_error
        self._lock = threading.Lock()
        self._running: set[Job] = set()
        self._overdue: set[Job] = set()
        # A callable object may have no hash.
        self._async_ids = set(
            map(id, filter(inspect.iscoroutinefunction, [*handlers, *middleware]))
        )
        self._threads = threads
        # The number of jobs limits these, and a limit of their own could make them wait for ever.
        self._inner_threads = (
            Threads("aqueduct-handler", sys.maxsize, on_error) if middleware else None
        )
        if self._async_ids:
            loop()

    def free(self) -> int:
        """How many jobs could start now."""
        return self._concurrency - len(self._running) - max(len(self._overdue) - OVERDUE_MAX, 0)

    def start(self, jobs: list[Job]) -> None:
        with self._lock:
            self._running.update(jobs)
        for_loop = []
        for job in jobs:
            job.origin.leases.begin(job.token)
            try:
                self._context.copy().run(job.enter)
            except BaseException as error:  # noqa: BLE001 (`work` raises it)
                self._abandon(job, error)
                continue
            if id(self._middleware[0] if self._middleware else job.handler) in self._async_ids:
                for_loop.append((job, partial(self._call, job)))
            else:
                self._threads.run(partial(self._run_in_thread, job))
        if for_loop:
            self._hand_to_loop(for_loop)

    def cancel(self) -> None:
        """Cancels the handlers on the event loop. A thread cannot be stopped."""
        for job in self._running.copy():
            self._cancel(job)

    def close(self) -> None:
        if self._inner_threads:
            self._inner_threads.close()

    def watch(self, is_exiting: bool, stopped: float | None) -> None:
        """Applies the time limits, and ends the jobs whose event loop is gone.

        `stopped` is when the worker was told to stop.
        """
        if self._async_ids and self._loop().is_closed():  # a further pull would waste attempts
            self._on_error(RuntimeError(LOOP_ENDED))
        now = time.monotonic()
        stopping = None if stopped is None else now - stopped
        for job in self._running.copy():
            age = now - (job.began or now)
            limit = _rules.exceeded_limit(age, self._timeout, stopping, self._stop_timeout)
            if job.is_on_loop and _has_ended(self._loop(), is_exiting):
                verdict = Verdict("nack", 1, LOOP_ENDED) if job.began else None
                self._abandon(job, RuntimeError(LOOP_ENDED), verdict)
            elif job.interrupted is not None:
                waited = 0 if stopping is None else min(stopping, now - job.interrupted)
                is_late = limit == "timeout" or waited >= _rules.INTERRUPTION_GRACE
                if is_late and self._leave_running(job):
                    job.conclude(None, None)
            elif limit == "timeout":
                self._time_out(job)
            elif limit:
                self.interrupt(job, limit)

    def interrupt(self, job: Job, interruption: _rules.Interruption) -> None:
        """Tells the handler to end. Its job keeps its place."""
        if self._mark(job, interruption):
            self._cancel(job)
            fate = "is not called" if job.began is None else "is interrupted"
            job.log(WARNING, None, INTERRUPTED[interruption], job.delivery.seq, fate)

    def _mark(self, job: Job, interruption: _rules.Interruption) -> bool:
        """Returns whether this is the job's first interruption, and in time for its verdict."""
        with self._lock:
            if job.has_verdict or job.interrupted is not None:
                return False
            job.interrupted = time.monotonic()
            job.outbox.interrupt(interruption)
            # The attempt fails at once, also if the handler returns at this signal.
            if interruption == "timeout":
                self._make_overdue(job)
        return True

    def _leave_running(self, job: Job) -> bool:
        """Like `_take`, for a job whose handler has not ended."""
        with self._lock:
            was_running = job in self._running
            if was_running:
                self._make_overdue(job)
        return was_running

    def _make_overdue(self, job: Job) -> None:
        self._running.remove(job)
        self._overdue.add(job)
        self._threads.limit = self._concurrency + len(self._overdue)

    def _time_out(self, job: Job) -> None:
        if not self._mark(job, "timeout"):
            return
        self._cancel(job)
        reason = f"the job took more than {self._timeout:g} s"
        job.span.fail(TimeoutError(reason), reason)
        job.origin.settle(job, job.failed(reason))
        fate = (
            "is cancelled" if job.is_on_loop else "still runs, because a thread cannot be stopped"
        )
        message = "delivery %d of event %d has failed at its time limit of %g s; its handler %s"
        job.log(
            ERROR,
            TimeoutError(reason),
            message,
            job.delivery.delivery,
            job.delivery.seq,
            self._timeout,
            fate,
        )

    def _cancel(self, job: Job) -> None:
        if job.is_cancelled:  # a second time would end its cleanup
            return
        job.is_cancelled = True
        if job.is_on_loop:
            with suppress(RuntimeError):  # the loop is closed
                self._loop().call_soon_threadsafe(lambda: [task.cancel() for task in job.tasks])

    def _must_wait(self, job: Job) -> bool:
        """Whether the job's start awaits a renewal. It interrupts a job that must not start."""
        if job.began is not None or job.interrupted is not None:
            return False
        step = job.origin.leases.before_start(job.token)
        if step != "start" and step != "wait":
            self.interrupt(job, step)
        return step == "wait"

    def _call(self, job: Job) -> object:
        job.began = time.monotonic()
        if job.interrupted is not None:  # while it waited for its start
            return None
        if self._inner_threads is None:
            return job.handler(job.delivery)
        wait_for = partial(self._wait_for, job)
        chain = Chain(
            self._middleware, job.handler, self._inner_threads, wait_for, self._is_on_loop
        )
        return chain.run(0, job.delivery)

    def _is_on_loop(self) -> bool:
        try:
            return asyncio.get_running_loop() is self._loop()
        except RuntimeError:
            return False

    def _wait_for(self, job: Job, awaitable: Awaitable[object]) -> Outcome:
        job.is_on_loop = True
        run = self._run_on_loop(job, lambda: awaitable)
        return asyncio.run_coroutine_threadsafe(run, self._loop()).result()

    def _run_in_thread(self, job: Job) -> None:
        while self._must_wait(job):
            time.sleep(STOP_CHECK)
        outcome = job.context.run(call, partial(self._call, job))
        if outcome.value is not None and inspect.isawaitable(outcome.value):
            self._hand_to_loop([(job, lambda: outcome.value)])
        else:
            self._end(job, outcome)

    def _hand_to_loop(self, jobs: Sequence[tuple[Job, Callable[[], object]]]) -> None:
        try:
            loop = self._loop()
            for job, _ in jobs:
                job.is_on_loop = True
            loop.call_soon_threadsafe(self._start_tasks, jobs)
        except RuntimeError as error:
            for job, _ in jobs:
                self._abandon(job, error)

    def _start_tasks(self, jobs: Sequence[tuple[Job, Callable[[], object]]]) -> None:
        for job, function in jobs:
            task = job.context.copy().run(asyncio.create_task, self._run_on_loop(job, function))
            task.add_done_callback(partial(self._end_task, job))

    async def _run_on_loop(self, job: Job, function: Callable[[], object]) -> Outcome:
        task = asyncio.current_task()
        assert task
        # From Python 3.12 on, the log record of a time limit also has what the handler has set.
        job.context = getattr(task, "get_context", contextvars.copy_context)()
        if job.is_cancelled:
            task.cancel()
        else:
            job.tasks.append(task)
        while self._must_wait(job):
            await asyncio.sleep(STOP_CHECK)
        return await call_async(function)

    def _end_task(self, job: Job, task: "asyncio.Task[Outcome]") -> None:
        error = asyncio.CancelledError() if task.cancelled() else task.exception()
        self._end(
            job, task.result() if error is None else job.context.copy().run(Outcome, None, error)
        )

    def _end(self, job: Job, outcome: Outcome) -> None:
        job.context = outcome.context
        error = outcome.error
        if is_generator(outcome.value):
            self._abandon(job, TypeError(GENERATOR))
        elif self._take(job):
            job.conclude(outcome.value, error)
        elif job.outbox.interruption == "timeout" and not isinstance(error, asyncio.CancelledError):
            job.log(WARNING, error, "event %d has ended after its time limit", job.delivery.seq)

    def _abandon(self, job: Job, error: BaseException, verdict: Verdict | None = None) -> None:
        """Ends the worker, which cannot run its jobs."""
        self._on_error(error)
        if self._take(job):
            job.origin.settle(job, verdict)

    def _take(self, job: Job) -> bool:
        """Frees the job's place, and returns whether it still needs a verdict."""
        with self._lock:
            was_running = job in self._running
            job.has_verdict = True
            self._running.discard(job)
            self._overdue.discard(job)
            self._threads.limit = self._concurrency + len(self._overdue)
        return was_running
