"""Clients for unit tests, which publish and work without a cluster.

Only the nodes are replaced, so arguments, handlers, middleware and traces are treated as usual.
"""

from collections.abc import Callable
from datetime import timedelta
from typing import NamedTuple, cast

from ._async_client import AsyncClient
from ._client import Client
from ._errors import seconds
from ._events import Event, read_event
from ._jobs import Jobs
from ._json import Default, plain
from ._memory import Memory
from ._memory_channel import Channel
from ._nodes import Failure
from ._rules import JOB_TIMEOUT
from ._session import MEMORY_PAUSE
from ._source import Source
from ._threads import Threads
from ._worker import Worker

__all__ = ["AsyncMemoryClient", "DeadLetter", "MemoryClient"]

_URL = "http://memory.invalid"


class DeadLetter(NamedTuple):
    """A job that was given up, or has used up its attempts."""

    event: Event
    proxy: str
    reason: str


class _MemoryWorker(Worker):
    def _free(self, jobs: Jobs, unsettled: int) -> int:
        # The next job is chosen after the last one's settlement, so that each run has one order.
        return min(jobs.free(), self._concurrency - unsettled)

    def _renewal_interval(self, lease: float) -> float:
        # A test should not wait for seconds until its handler learns of a cancellation.
        return MEMORY_PAUSE if self._options.interrupt else super()._renewal_interval(lease)

    def _take_turn(self, jobs: Jobs) -> None:
        if self._options.until_empty:
            memory = cast(Memory, self._session.nodes.in_memory)
            memory.skip_wait((source.channel, source.proxy) for source in self._sources)
        super()._take_turn(jobs)

    def _pull(self, source: Source, free: int) -> None:
        source.pull(free, 0, self._call, self._call_once)

    def _idle(self) -> None:
        if not self._stop_if_empty():
            self._wait()


class _CallingThread(Threads):
    def _start(self) -> None:
        self._started = 1

    def serve(self) -> None:
        self._serve()


class _InlineWorker(_MemoryWorker):
    """Runs jobs in the test's thread if it can, where they see its database transaction."""

    _caller: _CallingThread | None = None

    def start(self, on_end: Callable[[], object] = lambda: None) -> None:
        # No test runs into the default limit.
        if self._concurrency == 1 and self._timeout >= JOB_TIMEOUT:
            self._caller = _CallingThread("", 1, self._fail)
        super().start(self._caller.close if self._caller else on_end)

    def join(self) -> None:
        if self._caller and not self._ended.is_set():
            self._caller.serve()
        super().join()

    def _handler_threads(self) -> Threads:
        return self._caller or super()._handler_threads()


class _Inspection:
    _memory: Memory

    def advance(self, duration: float | timedelta) -> None:
        """Puts this client's clock forward by so many seconds."""
        if seconds(duration) < 0:
            raise ValueError(f"the clock cannot go back, so {duration} must not be negative")
        self._memory.advance(1000 * seconds(duration))

    def events(self, channel: str) -> list[Event]:
        """All events that a channel has accepted, except erased ones."""
        with self._memory.lock:
            return [read_event(stored.listed()) for stored in self._channel(channel).retained()]

    def dead_letters(self, channel: str) -> list[DeadLetter]:
        """The dead letters of a channel's proxies."""
        with self._memory.lock:
            return [
                DeadLetter(read_event(entry.stored.listed()), name, entry.reason)
                for name, proxy in self._channel(channel).proxies.items()
                for entry in proxy.entries.values()
                if entry.state == "dead_lettered"
            ]

    def _channel(self, name: str) -> Channel:
        try:
            return self._memory.channel(plain(name))
        except Failure as failure:
            raise failure.error from None


class MemoryClient(Client, _Inspection):
    """A `Client` with channels of its own. What it lacks raises `NotImplementedError`.

    `work` with `until_empty` runs all jobs, and skips the time until their starts and retries.
    """

    _worker_class = _InlineWorker

    def __init__(self, *, json_default: Default | None = None) -> None:
        super().__init__(_URL, http_proxy="", json_default=json_default)
        self._memory = Memory()
        self._nodes.in_memory = self._memory


class AsyncMemoryClient(AsyncClient, _Inspection):
    """Like `MemoryClient`, for asyncio."""

    _worker_class = _MemoryWorker

    def __init__(self, *, json_default: Default | None = None) -> None:
        super().__init__(_URL, http_proxy="", json_default=json_default)
        self._memory = Memory()
        self._nodes.in_memory = self._memory
