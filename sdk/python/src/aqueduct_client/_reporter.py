"""Stores the progress and the failures of a worker's jobs in the background.

No job waits for this, so what a channel refuses is dropped with a warning.
"""

import contextvars
import math
import threading
import time
from collections.abc import Callable
from functools import partial

from . import _results
from ._errors import AqueductError
from ._events import encode
from ._nodes import Cause, Failure, log
from ._publisher import request_for_one
from ._results import JobName
from ._runtime import complete
from ._session import STOP_CHECK, Session, Unwanted, route
from ._threads import Threads, Wakeup

# The time between two publishes of one job's progress.
PROGRESS_PAUSE = 1.0
REQUESTS_MAX = 8
WAITING_MAX = 10_000
# A stopping worker waits until nothing has been stored for so long.
CLOSE_PATIENCE = 3.0


class Reporter:
    """Writes to one channel of results."""

    def __init__(
        self, session: Session, results: str, on_error: Callable[[BaseException], None]
    ) -> None:
        self._session = session
        self._results = results
        self._lock = threading.Lock()
        # The latest value of each job, until it is sent.
        self._progress: dict[JobName, bytes] = {}
        # When a job's next value may go. It is infinite while one is under way.
        self._quiet_until: dict[JobName, float] = {}
        self._unfinished = 0
        self._last_finished = -math.inf
        self._is_closed = False
        self._changed = Wakeup()
        self._finished = Wakeup()
        self._senders = Threads("aqueduct-results", REQUESTS_MAX, on_error)
        self._pacer = Threads("aqueduct-results", 1, on_error)
        self._pacer.run(self._pace)

    def progress(self, job: JobName, event: bytes) -> None:
        """Replaces the job's value that waits to be sent."""
        with self._lock:
            is_new = job not in self._progress
            if is_new and not self._reserve("progress"):
                return
            self._progress[job] = event
        if is_new:
            self._changed.set()

    def failure(self, job: JobName, proxy: str, context: contextvars.Context) -> None:
        """Stores the failure of a settled job if it is final."""
        with self._lock:
            if self._reserve("failure"):
                self._senders.run(partial(context.run, self._store_failure, job, proxy))

    def close(self) -> None:
        """Waits briefly for what is not stored yet."""
        began = time.monotonic()
        while self._unfinished:
            if time.monotonic() > max(began, self._last_finished) + CLOSE_PATIENCE:
                message = "the worker ends before %d reports of progress or failures are in %r"
                log.warning(message, self._unfinished, self._results)
                break
            self._finished.wait(STOP_CHECK)
        with self._lock:
            self._is_closed = True
        self._changed.set()
        self._pacer.close()
        self._senders.close()

    def _reserve(self, what: str) -> bool:
        if self._unfinished >= WAITING_MAX:
            self._warn(what, f"{WAITING_MAX} others wait", "check the cluster's health")
        has_room = self._unfinished < WAITING_MAX and not self._is_closed
        self._unfinished += has_room
        return has_room

    def _finish(self) -> None:
        with self._lock:
            self._unfinished -= 1
            self._last_finished = time.monotonic()
        self._finished.set()

    def _pace(self) -> None:
        while True:
            with self._lock:
                if self._is_closed:
                    return
                now = time.monotonic()
                quiet = {job: until for job, until in self._quiet_until.items() if until > now}
                for job in [job for job in self._progress if job not in quiet]:
                    quiet[job] = math.inf
                    self._senders.run(partial(self._store_progress, job, self._progress.pop(job)))
                self._quiet_until = quiet
                due = min((quiet[job] for job in self._progress), default=math.inf)
            self._changed.wait(min(due - now, threading.TIMEOUT_MAX))

    def _store_progress(self, job: JobName, event: bytes) -> None:
        try:
            complete(self._publish(event))
        except Unwanted:
            pass
        except AqueductError as error:
            self._warn("progress", error.message, error.hint)
        finally:
            with self._lock:
                self._quiet_until[job] = time.monotonic() + PROGRESS_PAUSE
            self._changed.set()
            self._finish()

    def _store_failure(self, job: JobName, proxy: str) -> None:
        try:
            final = _results.final_failure(self._session, job, proxy, lambda: self._is_closed)
            if (reason := complete(final)) is not None:
                complete(self._publish(encode(job.failure(reason), None)))
        except Unwanted:
            pass
        except AqueductError as error:
            self._warn("failure", error.message, error.hint)
        finally:
            self._finish()

    async def _publish(self, event: bytes) -> None:
        """Outlasts a failover, but does not wait for room."""
        request = request_for_one(f"{route(self._results)}/events", event)
        request.is_unwanted = lambda: self._is_closed

        async def attempt(deadline: float) -> None:
            try:
                await self._session.attempt(request, deadline)
            except Failure as failure:
                if failure.is_channel_full:
                    raise Failure(Cause.REFUSED, failure.error) from None
                raise

        await self._session.repeat(attempt, request.is_unwanted)

    def _warn(self, what: str, cause: str, hint: str) -> None:
        message = f"a job's {what} could not be stored in {self._results!r}: {cause}"
        self._session.nodes.warn({"message": message, "hint": hint or "it is dropped"})
