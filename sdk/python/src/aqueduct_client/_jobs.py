"""Runs a handler for each delivery, in a thread or on an event loop, and gives its verdict."""

import asyncio
import contextvars
import inspect
import threading
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial

from ._errors import GiveUp, Retry, Snooze
from ._events import IN_HANDLER, Delivery, Outbox
from ._handlers import GENERATOR, Handler
from ._leases import Verdict
from ._nodes import log
from ._threads import Threads

BACKOFF_MAX = 60
# The API's limits.
DELAY_MS_MAX = 604_800_000
REASON_MAX = 1024
# So many handlers may run on after their time limit. Further ones keep their places.
OVERDUE_MAX = 100
LOOP_ENDED = "the handler's event loop has ended"
ACK = Verdict("ack")


def _reason(text: str) -> str:
    """Cuts a text to the API's limit, and replaces what UTF-8 cannot encode."""
    return text[:REASON_MAX].encode(errors="replace").decode()


def _describe(error: BaseException) -> str:
    """The type and the text of an exception."""
    with suppress(Exception):  # its `__str__` may fail
        if text := str(error):
            return _reason(f"{type(error).__name__}: {text}")
    return type(error).__name__


def _delay_ms(after: float, seq: int) -> int:
    if 1000 * after > DELAY_MS_MAX:
        log.warning("event %d comes again in seven days, the longest delay", seq)
    return round(min(max(1000 * after, 1), DELAY_MS_MAX))


def _has_ended(loop: asyncio.AbstractEventLoop, is_exiting: bool) -> bool:
    return loop.is_closed() or (is_exiting and not loop.is_running())


@dataclass(eq=False)
class Job:
    """One delivery, from its pull to the end of its handler."""

    token: str
    delivery: Delivery
    outbox: Outbox
    pulled: float = field(default_factory=time.monotonic)
    began: float | None = None
    is_on_loop: bool = False
    is_cancelled: bool = False
    task: "asyncio.Task[object] | None" = None


class Jobs:
    """The handlers that run. Each job gets one call of `on_verdict`, with `None` if it never ran."""

    def __init__(
        self,
        handler: Handler,
        concurrency: int,
        timeout: float | None,
        loop: Callable[[], asyncio.AbstractEventLoop],
        context: contextvars.Context,
        on_verdict: Callable[[Job, Verdict | None], None],
        on_error: Callable[[BaseException], None],
    ) -> None:
        self.has_delays = False
        """Whether the proxy has delays of its own."""
        self._handler = handler
        self._concurrency = concurrency
        self._timeout = timeout
        self._loop = loop
        self._context = context
        self._on_verdict = on_verdict
        self._on_error = on_error
        self._lock = threading.Lock()
        self._running: set[Job] = set()
        self._overdue: set[Job] = set()
        self._is_async = inspect.iscoroutinefunction(handler)
        self._threads = Threads("aqueduct-handler", concurrency, on_error)
        if self._is_async:
            loop()

    def free(self) -> int:
        """How many jobs could start now."""
        return self._concurrency - len(self._running) - max(len(self._overdue) - OVERDUE_MAX, 0)

    def start(self, jobs: list[Job]) -> None:
        with self._lock:
            self._running.update(jobs)
        if self._is_async:
            self._hand_to_loop([(job, None) for job in jobs])
        else:
            for job in jobs:
                self._threads.run(partial(self._run_in_thread, job))

    def cancel(self) -> None:
        """Cancels the handlers on the event loop. A thread cannot be stopped."""
        for job in self._running.copy():
            self._cancel(job)

    def close(self) -> None:
        self._threads.close()

    def watch(self, is_exiting: bool) -> None:
        """Fails the jobs that are beyond their time limit, or whose event loop is gone."""
        if self._is_async and self._loop().is_closed():  # a further pull would waste attempts
            self._on_error(RuntimeError(LOOP_ENDED))
        for job in self._running.copy():
            if job.is_on_loop and _has_ended(self._loop(), is_exiting):
                verdict = Verdict("nack", 1, LOOP_ENDED) if job.began else None
                self._abandon(job, RuntimeError(LOOP_ENDED), verdict)
            elif self._timeout and job.began and time.monotonic() > job.began + self._timeout:
                self._time_out(job)

    def _time_out(self, job: Job) -> None:
        with self._lock:
            if job not in self._running:
                return
            self._running.remove(job)
            self._overdue.add(job)
            self._threads.limit = self._concurrency + len(self._overdue)
        self._cancel(job)
        reason = f"the job took more than {self._timeout:g} s"
        self._on_verdict(job, self._failed(job, reason))
        fate = (
            "is cancelled" if job.is_on_loop else "still runs, because a thread cannot be stopped"
        )
        message = "delivery %d of event %d has failed at its time limit of %g s; its handler %s"
        log.error(message, job.delivery.delivery, job.delivery.seq, self._timeout, fate)

    def _cancel(self, job: Job) -> None:
        if job.is_on_loop and not job.is_cancelled:  # a second time would end its cleanup
            job.is_cancelled = True
            with suppress(RuntimeError):  # the loop is closed
                self._loop().call_soon_threadsafe(lambda: job.task and job.task.cancel())

    def _run_in_thread(self, job: Job) -> None:
        job.began = time.monotonic()
        IN_HANDLER.set(True)
        try:
            result = self._handler(job.delivery)
        except BaseException as error:  # noqa: BLE001 (it is logged)
            return self._end(job, error)
        if inspect.isawaitable(result):
            self._hand_to_loop([(job, result)])
        elif inspect.isgenerator(result) or inspect.isasyncgen(result):
            self._abandon(job, TypeError(GENERATOR))
        else:
            self._end(job, None)

    def _hand_to_loop(self, jobs: list[tuple[Job, Awaitable[object] | None]]) -> None:
        try:
            self._loop().call_soon_threadsafe(self._start_tasks, jobs, context=self._context)
        except RuntimeError as error:
            for job, _ in jobs:
                self._abandon(job, error)
        else:
            for job, _ in jobs:
                job.is_on_loop = True

    def _start_tasks(self, jobs: list[tuple[Job, Awaitable[object] | None]]) -> None:
        for job, awaitable in jobs:
            job.task = asyncio.create_task(self._run_on_loop(job, awaitable))
            job.task.add_done_callback(partial(self._end_task, job))

    async def _run_on_loop(self, job: Job, awaitable: Awaitable[object] | None) -> None:
        job.began = job.began or time.monotonic()
        IN_HANDLER.set(True)
        try:
            result = self._handler(job.delivery) if awaitable is None else awaitable
            # A handler may return a coroutine whose `await` was forgotten. Its work must be done.
            while inspect.isawaitable(result):
                result = await result
        except SystemExit as error:  # it would end the event loop
            raise RuntimeError(f"the handler raised {error!r}") from error
        if inspect.isgenerator(result) or inspect.isasyncgen(result):
            self._abandon(job, TypeError(GENERATOR))
            raise asyncio.CancelledError  # the job has neither succeeded nor failed

    def _end_task(self, job: Job, task: "asyncio.Task[object]") -> None:
        self._end(job, asyncio.CancelledError() if task.cancelled() else task.exception())

    def _end(self, job: Job, error: BaseException | None) -> None:
        if self._take(job):
            verdict = ACK
            try:
                if error is not None:
                    # This stands if the exception cannot be read.
                    verdict = self._failed(job, type(error).__name__)
                    verdict = self.verdict(job, error)
            finally:
                self._on_verdict(job, verdict)
        elif not isinstance(error, asyncio.CancelledError):
            log.warning("event %d has ended after its time limit", job.delivery.seq, exc_info=error)

    def _abandon(self, job: Job, error: BaseException, verdict: Verdict | None = None) -> None:
        """Ends the worker, which cannot run its jobs."""
        self._on_error(error)
        if self._take(job):
            self._on_verdict(job, verdict)

    def _take(self, job: Job) -> bool:
        """Frees the job's place, and returns whether it still needs a verdict."""
        with self._lock:
            was_running = job in self._running
            self._running.discard(job)
            self._overdue.discard(job)
            self._threads.limit = self._concurrency + len(self._overdue)
        return was_running

    def verdict(self, job: Job, error: BaseException) -> Verdict:
        """Logs the error of a job, and returns what is to become of its event."""
        seq = job.delivery.seq
        if isinstance(error, Snooze):
            return Verdict("snooze", _delay_ms(error.after, seq))
        if isinstance(error, GiveUp):
            log.warning("event %d is given up: %r", seq, str(error))
            return Verdict("give_up", reason=_reason(str(error)) or None)
        if isinstance(error, Retry):
            cause = error.__cause__ or (None if error.__suppress_context__ else error.__context__)
            reason = "the handler asked for a retry" if cause is None else _describe(cause)
            return Verdict("nack", _delay_ms(error.after, seq), reason)
        log.error("delivery %d of event %d has failed", job.delivery.delivery, seq, exc_info=error)
        return self._failed(job, _describe(error))

    def _failed(self, job: Job, reason: str) -> Verdict:
        # Without a delay of ours, the proxy's `redelivery_delay` applies.
        backoff = min(2 ** min(job.delivery.delivery - 1, 16), BACKOFF_MAX)
        return Verdict("nack", 0 if self.has_delays else 1000 * backoff, reason, back_off=True)
