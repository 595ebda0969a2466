"""Pulls the events of one or several proxies for their handlers.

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
from collections.abc import Callable, Coroutine, Iterable
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from datetime import timedelta
from functools import partial
from typing import Any, Protocol

from . import _json, _rules
from ._admin import describe, properties, read_backlog
from ._errors import AqueductError, Closed, seconds
from ._events import WORKERS
from ._handlers import Handlers, Routes, check_middleware
from ._job import Job
from ._jobs import Jobs
from ._leases import RELEASE, TOKENS_MAX
from ._middleware import Middleware
from ._nodes import Failure, Nodes, log
from ._reporter import Reporter
from ._results import channel_name
from ._runtime import Blocking, complete
from ._session import STOP_CHECK, Request, Session, Unwanted, proxy_route, route
from ._source import Shared, Source
from ._suspects import Suspects
from ._threads import NoThreads, Threads, Wakeup

# A node that hangs is noticed only when its answer to a pull is overdue, so pulls are short.
PULL_WAIT = 2.0
PULL_WAIT_UNTIL_EMPTY = 0.1
PULL_TIMEOUT = 3
# An event whose place was taken while its pull waited goes back to other workers after this time.
HOLD_MAX = 1.0
SOURCES_MAX = 100
# A pull that is younger than this may be bringing events, so a stop waits for it.
PULL_GRACE = 0.25
# The limit of the API.
PULL_MAX = 1000


def _new_name() -> str:
    """A worker's name: its machine, its process, and a part that no other worker has."""
    host = "-".join(re.findall("[A-Za-z0-9]+", socket.gethostname()))[:64] or "worker"
    return f"{host}-{os.getpid()}-{uuid.uuid4().hex[:8]}"


def _prepare(request: Request, should_stop: Callable[[], bool]) -> None:
    # A node releases the events of a pull whose connection is closed.
    grace_end = time.monotonic() + PULL_GRACE
    request.is_unwanted = lambda: should_stop() and time.monotonic() > grace_end
    request.is_urgent = True
    request.attempt_timeout = PULL_TIMEOUT


def _may_publish(rights: Any, channel: str) -> bool:
    if rights.get("role") == "operator":
        return True
    patterns = (".*".join(map(re.escape, of.split("*"))) for of in rights["publish"])
    return any(re.fullmatch(pattern, channel) for pattern in patterns)


def _needs_publish(results: str) -> AqueductError:
    message = f"the worker needs the right publish on channel {results!r}, to store its results"
    hint = f"run `aqueduct user set` with --publish {results}, and with the user's other patterns"
    return AqueductError("not_allowed", message, hint, 403)


class Flag(Protocol):
    """A `threading.Event` or an `asyncio.Event`."""

    def is_set(self) -> bool: ...


@dataclass
class WorkOptions:
    """The arguments of `work_many`."""

    sources: Iterable[tuple[str, str, Handlers]]
    concurrency: int | None
    stop: Flag | None
    job_timeout: float | timedelta | None
    until_empty: bool | None
    middleware: Iterable[Middleware] | None
    results: str | None
    interrupt: bool | None
    stop_timeout: float | timedelta | None
    ensure_queue: Callable[[Session], Coroutine[Any, Any, None]] | None = None
    """Creates the only source. It marks the worker of a queue."""
    ensure_results: Callable[[Session], Coroutine[Any, Any, None]] | None = None
    """Creates the channel `results` again."""


def _by_path(options: WorkOptions) -> dict[str, tuple[str, str, Routes]]:
    checked = {}
    for source in options.sources:
        if not isinstance(source, (tuple, list)) or len(source) != 3:
            raise TypeError(f"a source must be (channel, proxy, handler), not {source!r}")
        channel, proxy, handlers = source
        path = proxy_route(channel, proxy)
        if path in checked:
            raise ValueError(f"{channel}/{proxy} is given twice: give it a handler for each type")
        checked[path] = (channel, proxy, Routes(handlers, options.ensure_queue is not None))
    if not 1 <= len(checked) <= SOURCES_MAX:
        raise ValueError(f"give from 1 to {SOURCES_MAX} sources, not {len(checked)}")
    return checked


class Worker:
    """Pulls no more events than it can start at once."""

    def __init__(
        self,
        nodes: Nodes,
        json_default: _json.Default | None,
        options: WorkOptions,
        loop: Callable[[], asyncio.AbstractEventLoop],
    ) -> None:
        self._wanted = _by_path(options)
        if callable(options.middleware):
            raise TypeError("middleware must be a list of functions")
        self._middleware = list(options.middleware or ())
        for middleware in self._middleware:
            check_middleware(middleware)
        concurrency = 1 if options.concurrency is None else options.concurrency
        if not 1 <= concurrency <= TOKENS_MAX or concurrency % 1:
            raise ValueError(f"concurrency must be from 1 to {TOKENS_MAX}, not {concurrency}")
        timeout = options.job_timeout
        self._timeout = _rules.JOB_TIMEOUT if timeout is None else seconds(timeout)
        if self._timeout <= 0:
            raise ValueError(f"job_timeout must be above 0, or math.inf, not {timeout}")
        self._stop_timeout = None if options.stop_timeout is None else seconds(options.stop_timeout)
        if self._stop_timeout is not None and self._stop_timeout < 0:
            raise ValueError(f"stop_timeout must be 0 or more, or None, not {options.stop_timeout}")
        if options.stop is not None and not hasattr(options.stop, "is_set"):
            raise TypeError(f"stop must be an Event, not {options.stop!r}")
        self._concurrency = int(concurrency)
        self._options = options
        self._json_default = json_default
        self._loop = loop
        self._context = contextvars.copy_context()
        self._session = Session(nodes, Blocking(), is_workers=True)
        self._sources: list[Source] = []
        # The source whose acks wait for its next pull, which is the worker's next request.
        self._keeping: Source | None = None
        self._reporters = ExitStack()
        self._suspects = Suspects()
        self._pid = os.getpid()
        self._changed = Wakeup()
        self._ended = threading.Event()
        self._jobs: Jobs | None = None
        self._pullers: Threads | None = None
        self._watched = -math.inf
        self._is_stopped = False
        self._stopped_at: float | None = None
        self._is_cancelled = False
        self._is_exiting = False
        self._error: BaseException | None = None

    def start(self, on_end: Callable[[], object] = lambda: None) -> None:
        """Works in the background until the stop, and until the running handlers are settled."""
        threading.Thread(target=self._run, args=[on_end], name="aqueduct", daemon=True).start()

    def stop(self) -> None:
        """Pulls no more events. It takes no lock, so a signal handler may call it."""
        self._stopped_at = self._stopped_at or time.monotonic()
        self._is_stopped = True

    def cancel(self) -> None:
        """Stops, and cancels the handlers on the event loop."""
        self.stop()
        self._is_cancelled = True

    def join(self) -> None:
        """Blocks until the worker has ended."""
        # Python handles a signal only when its main thread wakes. A fork has no worker.
        while self._pid == os.getpid() and not self._ended.wait(STOP_CHECK):
            self._check_stop()  # the worker's own thread may be in a handler

    def raise_error(self) -> None:
        """Raises what has ended the worker, unless that was a stop."""
        if self._error is not None:
            raise self._error

    def _run(self, on_end: Callable[[], object]) -> None:
        # A worker in a daemon thread finishes its jobs before the process exits.
        atexit.register(self._finish)
        WORKERS.add(self)
        try:
            with closing(self._session.pool):
                self._work()
        except BaseException as error:  # noqa: BLE001 (`work` raises it)
            self._fail(error)
        atexit.unregister(self._finish)
        WORKERS.discard(self)
        self._jobs = None
        self._pullers = None
        self._sources.clear()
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
        self.stop()

    def _work(self) -> None:
        self._ensure_queue()
        results = self._options.results
        with ExitStack() as stack:
            stack.enter_context(self._reporters)
            shared = Shared(
                self._session,
                _new_name(),
                self._json_default,
                results,
                self._options.ensure_results,
                None if results is None else self._open_results(results),
                self._renewal_interval,
                self._timeout,
                self._interrupt if self._options.interrupt else None,
                self._changed.set,
                lambda: self._stopped_at,
                self._fail,
            )
            for path, (channel, proxy, routes) in self._wanted.items():
                report = self._call(describe(path))
                if report is None:
                    return
                source = Source(shared, channel, proxy, routes, properties(report))
                self._sources.append(stack.enter_context(closing(source)))
            handlers = [of for *_, routes in self._wanted.values() for of in routes.handlers]
            threads = stack.enter_context(closing(self._handler_threads()))
            jobs = Jobs(
                handlers,
                self._middleware,
                threads,
                self._timeout,
                self._stop_timeout,
                self._loop,
                self._context,
                self._fail,
            )
            self._jobs = stack.enter_context(closing(jobs))
            if len(self._sources) > 1:
                pullers = Threads("aqueduct-pulls", len(self._sources), self._fail)
                self._pullers = stack.enter_context(closing(pullers))
            try:
                while not self._should_stop():
                    self._take_turn(jobs)
                    self._release_held()
            finally:
                self._drain()

    def _open_results(self, results: str) -> Reporter:
        self._check_results(channel_name(results))
        return self._reporters.enter_context(closing(Reporter(self._session, results, self._fail)))

    def _ensure_queue(self) -> None:
        """Like the worker's other requests, it outlasts an outage and ends at a stop."""
        while self._options.ensure_queue and not self._should_stop():
            with suppress(AqueductError):  # this only waits until the cluster answers
                self._call(describe(next(iter(self._wanted))))
            try:
                if not self._is_stopped:
                    complete(self._options.ensure_queue(self._session))
                return
            except AqueductError as error:
                if not self._session.nodes.is_temporary(error):
                    raise

    def _renewal_interval(self, lease: float) -> float:
        return _rules.renewal_interval(lease, bool(self._options.interrupt))

    def _interrupt(self, job: Job, interruption: _rules.Interruption) -> None:
        if jobs := self._jobs:
            jobs.interrupt(job, interruption)

    def _handler_threads(self) -> Threads:
        # Such a worker has nothing to do while its handler runs, so it saves two changes of thread.
        is_serial = self._concurrency == 1 and len(self._sources) == 1
        has_limit = self._timeout < math.inf or self._stop_timeout is not None
        is_watched = has_limit or self._options.interrupt
        kind = NoThreads if is_serial and not (is_watched or self._middleware) else Threads
        return kind("aqueduct-handler", self._concurrency, self._fail)

    def _check_results(self, channel: str) -> None:
        try:
            report = self._call(describe(f"{route(channel)}/qos"))
        except AqueductError as error:
            if error.code != "not_allowed":
                raise
            # The node names a right that shows the channel, which would store no result.
            raise _needs_publish(channel) from None
        with suppress(Failure):  # a gateway may not pass this route on
            caller = self._call_once(Request("GET", "/v1/whoami", "rights"))
            if caller is not None and not _may_publish(caller["rights"], channel):
                raise _needs_publish(channel)
        if report is not None and not properties(report).get("keep_last"):
            message = f"channel {channel!r} would not keep the results"
            raise AqueductError("bad_request", message, "give it the property keep_last=true")

    def _drain(self) -> None:
        self.stop()
        self._keep_acks(None)
        for job in self._suspects.held:
            job.origin.settle(job, None)
        while any(source.is_pulling() or source.leases for source in self._sources):
            for source in self._sources:
                source.release_unprocessed()
            self._wait()
            self._should_stop()
        for source in self._sources:
            source.leave()

    def _wait(self) -> None:
        self._changed.wait(STOP_CHECK)

    def _check_stop(self) -> None:
        if self._options.stop is not None and self._options.stop.is_set():
            self.stop()

    def _should_stop(self) -> bool:
        """Also watches over the jobs of other threads, so it is called every `STOP_CHECK`."""
        if self._jobs and time.monotonic() > self._watched + STOP_CHECK / 2:
            self._watched = time.monotonic()
            self._jobs.watch(self._is_exiting, self._stopped_at)
            if self._is_cancelled:
                self._jobs.cancel()
        self._check_stop()
        if self._session.nodes.is_closed and not self._is_stopped:
            self._fail(Closed())
        return self._is_stopped

    def _take_turn(self, jobs: Jobs) -> None:
        """Gives the free places to the first source that has events."""
        suspect, must_wait = self._suspects.decide([source.leases for source in self._sources])
        if suspect:
            jobs.start([suspect])
        # An ack that comes after this line ends the wait below.
        kept = self._keeping.leases.kept_acks() if self._keeping else 0
        unsettled = sum(source.leases.begun() for source in self._sources)
        # The only source's pull settles the kept acks before it leases further events.
        free = self._free(jobs, unsettled - kept if len(self._sources) == 1 else unsettled)
        if must_wait or free <= 0:
            if kept:
                self._keep_acks(None)
            return self._wait()
        for source in self._sources:
            if not source.is_waiting and not source.held:
                if source is not self._keeping:
                    self._keep_acks(None)
                self._pull(source, free)
            if count := min(len(source.held), free):
                if source.found_results and not source.results:
                    source.reporter = self._open_results(source.found_results)
                    source.results = source.found_results
                pulled = [source.held.popleft() for _ in range(count)]
                self._keep_acks(None if source.is_waiting else source)
                self._suspects.held.update({job: source.leases for job in pulled if job.is_suspect})
                return jobs.start([job for job in pulled if not job.is_suspect])
        self._keep_acks(None)
        self._idle()

    def _keep_acks(self, source: Source | None) -> None:
        if self._keeping and self._keeping is not source:
            self._keeping.leases.stop_keeping_acks()
        self._keeping = source
        if source:
            source.leases.keep_acks()

    def _release_held(self) -> None:
        for source in self._sources:
            while source.held and time.monotonic() > source.held[0].pulled + HOLD_MAX:
                source.leases.settle(source.held.popleft().token, RELEASE)

    def _free(self, jobs: Jobs, unsettled: int) -> int:
        # A pull does not wait for the last settlement, so that both share an entry of the log.
        return min(jobs.free(), 2 * self._concurrency - unsettled, PULL_MAX)

    def _pull(self, source: Source, free: int) -> None:
        wait = PULL_WAIT_UNTIL_EMPTY if self._options.until_empty else PULL_WAIT
        source.pull(free, 0 if self._pullers else wait, self._call, self._call_once)
        if self._pullers and not source.held and not self._options.until_empty:
            self._keep_acks(None)
            # While this pull waits, the source is known to be empty, and costs no further request.
            source.is_waiting = True
            self._pullers.run(partial(self._pull_in_background, source))

    def _pull_in_background(self, source: Source) -> None:
        try:
            source.pull(1, PULL_WAIT, partial(self._call_until, lambda: self._is_stopped))
        except BaseException as error:  # noqa: BLE001 (`work` raises it)
            self._fail(error)
        source.is_waiting = False
        self._changed.set()

    def _idle(self) -> None:
        if not self._stop_if_empty() and self._pullers:
            self._wait()

    def _stop_if_empty(self) -> bool:
        if self._options.until_empty and not any(source.leases for source in self._sources):
            reports = (self._call(describe(source.path)) for source in self._sources)
            if not any(report and any(read_backlog(report)) for report in reports):
                self.stop()
        return self._is_stopped

    def _call(self, request: Request) -> Any:
        return self._call_until(self._should_stop, request)

    def _call_once(self, request: Request) -> Any:
        """Makes one attempt, which may raise `Failure`. Returns `None` after a stop."""
        if self._should_stop():
            return None
        _prepare(request, self._should_stop)
        try:
            return complete(self._session.attempt(request, math.inf))
        except Unwanted:
            return None

    def _call_until(self, should_stop: Callable[[], bool], request: Request) -> Any:
        """Repeats a request while the cluster is away. Returns `None` after a stop."""
        _prepare(request, should_stop)
        try:
            while not should_stop():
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
