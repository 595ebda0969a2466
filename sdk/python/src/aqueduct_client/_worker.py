"""Pulls the events of a proxy for a handler.

A worker has threads of its own, also under asyncio. So its leases are renewed while a handler blocks
the event loop, and no cancellation or signal interrupts its bookkeeping.
"""

import asyncio
import atexit
import contextvars
import math
import os
import re
import socket
import threading
import time
import uuid
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from datetime import timedelta
from functools import partial
from typing import Any, Protocol

from . import _json
from ._admin import describe, read_backlog
from ._errors import AqueductError, Closed, seconds
from ._events import Outbox, read_delivery
from ._handlers import Handler, check_handler
from ._jobs import ACK, Job, Jobs
from ._leases import TOKENS_MAX, Leases, Verdict
from ._nodes import Cause, Failure, Nodes, log
from ._runtime import Blocking, complete
from ._session import JSON, STOP_CHECK, Pin, Request, Session, Unwanted, proxy_route
from ._suspects import Suspects
from ._transactions import Step, Steps

# A node that hangs is noticed only when its answer to a pull is overdue, so pulls are short.
PULL_WAIT = 2.0
PULL_WAIT_UNTIL_EMPTY = 0.1
PULL_TIMEOUT = 3
LEAVE_TIMEOUT = 2
# A pull that is younger than this may be bringing events, so a stop waits for it.
PULL_GRACE = 0.25
# The limits of the API.
PULL_MAX = 1000
LEASE_MS_MAX = 43_200_000


def _new_name() -> str:
    """A worker's name: its machine, its process, and a part that no other worker has."""
    host = "-".join(re.findall("[A-Za-z0-9]+", socket.gethostname()))[:64] or "worker"
    return f"{host}-{os.getpid()}-{uuid.uuid4().hex[:8]}"


class Flag(Protocol):
    """A `threading.Event` or an `asyncio.Event`."""

    def is_set(self) -> bool: ...


@dataclass
class WorkOptions:
    """The arguments of `work`."""

    channel: str
    proxy: str
    handler: Handler
    concurrency: int | None
    stop: Flag | None
    job_timeout: float | timedelta | None
    until_empty: bool | None


class Worker:
    """Pulls no more events than it can start at once."""

    def __init__(
        self,
        nodes: Nodes,
        json_default: _json.Default | None,
        options: WorkOptions,
        loop: Callable[[], asyncio.AbstractEventLoop],
    ) -> None:
        check_handler(options.handler)
        concurrency = 1 if options.concurrency is None else options.concurrency
        if not 1 <= concurrency <= TOKENS_MAX or concurrency % 1:
            raise ValueError(f"concurrency must be from 1 to {TOKENS_MAX}, not {concurrency}")
        self._timeout = None if options.job_timeout is None else seconds(options.job_timeout)
        if self._timeout is not None and self._timeout <= 0:
            raise ValueError(f"job_timeout must be above 0, or None, not {options.job_timeout}")
        if options.stop is not None and not hasattr(options.stop, "is_set"):
            raise TypeError(f"stop must be an Event, not {options.stop!r}")
        self._concurrency = int(concurrency)
        self._options = options
        self._path = proxy_route(options.channel, options.proxy)
        self._json_default = json_default
        self._loop = loop
        self._context = contextvars.copy_context()
        self._session = Session(nodes, Blocking(), outlasts_client=True)
        self._pin = Pin()
        self._name = _new_name()
        # The tokens of jobs that never ran. They are released after the last pull, which would
        # otherwise take them again.
        self._unprocessed: list[str] = []
        self._suspects = Suspects()
        self._pid = os.getpid()
        self._changed = threading.Event()
        self._ended = threading.Event()
        self._jobs: Jobs | None = None
        self._watched = -math.inf
        self._is_stopped = False
        self._is_cancelled = False
        self._is_exiting = False
        self._error: BaseException | None = None

    def start(self, on_end: Callable[[], object] = lambda: None) -> None:
        """Works in the background until the stop, and until the running handlers are settled."""
        threading.Thread(target=self._run, args=[on_end], name="aqueduct", daemon=True).start()

    def stop(self) -> None:
        """Pulls no more events. It takes no lock, so a signal handler may call it."""
        self._is_stopped = True

    def cancel(self) -> None:
        """Stops, and cancels the handlers on the event loop."""
        self._is_stopped = True
        self._is_cancelled = True

    def join(self) -> None:
        """Blocks until the worker has ended."""
        # Python handles a signal only when its main thread wakes. A fork has no worker.
        while self._pid == os.getpid() and not self._ended.wait(STOP_CHECK):
            pass

    def raise_error(self) -> None:
        """Raises what has ended the worker, unless that was a stop."""
        if self._error is not None:
            raise self._error

    def _run(self, on_end: Callable[[], object]) -> None:
        # A worker in a daemon thread finishes its jobs before the process exits.
        atexit.register(self._finish)
        try:
            with closing(self._session.pool):
                self._work()
        except BaseException as error:  # noqa: BLE001 (`work` raises it)
            self._fail(error)
        atexit.unregister(self._finish)
        self._jobs = None
        self._ended.set()
        on_end()

    def _finish(self) -> None:
        self._is_exiting = True
        self.stop()
        self.join()

    def _fail(self, error: BaseException) -> None:
        if self._error is None:
            self._error = error
            if not isinstance(error, Closed):  # nobody may be waiting for `work` to raise it
                log.error("the worker ends: %s", error)
        self._is_stopped = True

    def _work(self) -> None:
        report = self._call(describe(self._path))
        if report is None:
            return
        values = {of["property"]: of["effective"] for of in report["properties"]}
        lease_ms = min(values["ack_wait"], LEASE_MS_MAX)
        wake = self._changed.set
        channel, proxy = map(os.fsdecode, (self._options.channel, self._options.proxy))  # or bytes

        def settle(job: Job, verdict: Verdict | None) -> None:
            events = job.outbox.close()
            if verdict is None:
                self._unprocessed.append(job.token)
            elif events and verdict == ACK:
                leases.expect_end(job.token)
                ack = (channel, proxy, job.token)
                steps.commit(Step(job.delivery.seq, ack, events, partial(end_step, job)))
            else:
                leases.settle(job.token, verdict)
            wake()

        def end_step(job: Job, refusal: Failure | None) -> None:
            if refusal is None:
                leases.end([job.token])
            elif refusal.cause is Cause.FULL:  # the worker stops, and the job is not to blame
                settle(job, None)
            else:
                settle(job, jobs.verdict(job, refusal.error))

        with ExitStack() as stack:
            leases = Leases(
                self._session, self._path, self._name, lease_ms, self._pin, wake, self._fail
            )
            stack.callback(leases.close)
            steps = Steps(self._session, lambda: self._is_stopped, self._fail)
            stack.callback(steps.close)
            handler = self._options.handler
            jobs = Jobs(
                handler,
                self._concurrency,
                self._timeout,
                self._loop,
                self._context,
                settle,
                self._fail,
            )
            stack.callback(jobs.close)
            jobs.has_delays = values["redelivery_delay"] != "0"
            self._jobs = jobs
            try:
                while not self._should_stop():
                    self._pull(jobs, leases, lease_ms)
            finally:
                self.stop()
                self._unprocessed.extend(job.token for job in self._suspects.held)
                while leases:
                    while self._unprocessed:
                        leases.settle(self._unprocessed.pop(), Verdict("release"))
                    self._wait()
                    self._should_stop()
                self._leave()

    def _leave(self) -> None:
        """Gives up an exclusive proxy, which a node would keep for a lease's time."""
        if self._pin.instance is not None:
            body = _json.dumps({"consumer": self._name, "leave": True}).encode()
            request = Request("POST", f"{self._path}/pull", "deliveries", body, pin=self._pin)
            with suppress(Failure):
                complete(self._session.attempt(request, time.monotonic() + LEAVE_TIMEOUT))

    def _wait(self) -> None:
        self._changed.wait(STOP_CHECK)
        self._changed.clear()

    def _should_stop(self) -> bool:
        """Called at least every `STOP_CHECK`, so it also watches over the jobs."""
        if self._jobs and time.monotonic() > self._watched + STOP_CHECK / 2:
            self._watched = time.monotonic()
            self._jobs.watch(self._is_exiting)
            if self._is_cancelled:
                self._jobs.cancel()
        if self._options.stop is not None and self._options.stop.is_set():
            self.stop()
        if self._session.nodes.is_closed and not self._is_stopped:
            self._fail(Closed())
        return self._is_stopped

    def _pull(self, jobs: Jobs, leases: Leases, lease_ms: int) -> None:
        suspect, must_wait = self._suspects.decide([leases])
        if suspect:
            leases.begin(suspect.token)
            jobs.start([suspect])
        if must_wait:
            return self._wait()
        # A pull does not wait for the last settlement, so that both share an entry of the log.
        free = min(jobs.free(), 2 * self._concurrency - leases.begun(), PULL_MAX)
        if free <= 0:
            return self._wait()
        wait = PULL_WAIT_UNTIL_EMPTY if self._options.until_empty else PULL_WAIT
        options = {
            "id": os.urandom(16).hex(),
            "max": free,
            "wait_ms": round(wait * 1000),
            "lease_ms": lease_ms,
            "commit_lease": True,
            "consumer": self._name,
            "body_base64": True,
        }
        body = _json.dumps(options).encode()
        request = Request(
            "POST", f"{self._path}/pull", "deliveries", body, wait=wait, pin=self._pin
        )
        request.headers = f"{JSON}Prefer: body-once\r\n"
        request.newer_fields = ("id",)
        answer = self._call(request)
        if answer is None:
            return
        if pulled := [self._job(of) for of in answer["deliveries"]]:
            for job in pulled:
                leases.add(job.token, job.delivery.seq)
            if answer["deliveries"][0].get("suspect"):
                self._suspects.held.update(dict.fromkeys(pulled, leases))
            else:
                for job in pulled:
                    leases.begin(job.token)
                jobs.start(pulled)
        elif self._options.until_empty and not leases:
            report = self._call(describe(self._path))
            if report is not None and not any(read_backlog(report)):
                self.stop()

    def _job(self, pulled: dict[str, Any]) -> Job:
        outbox = Outbox(self._json_default)
        return Job(pulled["token"], read_delivery(pulled, outbox), outbox)

    def _call(self, request: Request) -> Any:
        """Repeats a request while the cluster is away. Returns `None` after a stop."""
        # A node releases the events of a pull whose connection is closed.
        grace_end = time.monotonic() + PULL_GRACE
        request.is_unwanted = lambda: self._should_stop() and time.monotonic() > grace_end
        request.is_urgent = True
        request.attempt_timeout = PULL_TIMEOUT
        try:
            while not self._should_stop():
                try:
                    return complete(self._session.call(request))
                except AqueductError as error:
                    if not self._session.nodes.is_temporary(error):
                        raise
                    log.warning("the worker keeps trying: %s (%s)", error.message, error.code)
                complete(self._session.pause(1, request.is_unwanted))
        except Unwanted:
            pass
        return None
