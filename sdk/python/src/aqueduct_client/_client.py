"""The blocking client."""

import os
import threading
from collections.abc import Generator, Iterable, Sequence
from contextlib import closing, nullcontext
from datetime import timedelta, tzinfo
from typing import Any

from typing_extensions import Self, Unpack

from . import _admin, _erasure, _keys, _schedules, _subjects
from ._admin import Backlog, Changes, Position, Qos
from ._erasure import Erased
from ._events import Accepted, Event, EventOptions, Gap, NewEvent
from ._handlers import Handlers
from ._json import Default
from ._middleware import Middleware
from ._nodes import TIMEOUT, Nodes
from ._publisher import Publisher
from ._queue import Queue
from ._queue_setup import QueueSetup
from ._results import Awaited
from ._rules import JOB_TIMEOUT
from ._runtime import Blocking, complete
from ._schedules import Schedule
from ._session import Session, proxy_route, route, schedule_route
from ._signals import on_signal
from ._stream import Stream
from ._subjects import Cancellation
from ._threads import LoopThread
from ._token import Token
from ._transactions import Ack, Addressed, transact
from ._worker import Worker, WorkOptions


class Client:
    """A client of one cluster, which threads may share. `AsyncClient` describes the arguments."""

    _worker_class = Worker

    def __init__(
        self,
        urls: str | Sequence[str],
        token: Token | None = None,
        *,
        token_file: str | os.PathLike[str] | None = None,
        ca: str | os.PathLike[str] | None = None,
        timeout: float | timedelta | None = TIMEOUT,
        http_proxy: str | None = None,
        json_default: Default | None = None,
    ) -> None:
        self._nodes = Nodes(urls, token, ca, timeout, http_proxy, token_file)
        self._json_default = json_default
        # By process id, because a fork must not use its parent's connections, locks or threads.
        self._processes: dict[int, tuple[Publisher, LoopThread]] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Closes the connections, and ends the calls of other threads."""
        self._nodes.is_closed = True
        self._session().pool.close()
        self._processes.clear()

    def queue(
        self,
        name: str,
        *,
        keep_results: str | float | timedelta | None = None,
        qos: Qos | None = None,
        channel_qos: Qos | None = None,
        update: bool | None = False,
        accept_losses: bool | None = False,
    ) -> Queue:
        """A job queue, which is created at its first use: see `AsyncClient.queue`."""
        changes = Changes(update, accept_losses)
        return Queue(self, QueueSetup(name, keep_results, qos, channel_qos, changes))

    def ensure_channel(
        self,
        channel: str,
        *,
        qos: Qos | None = None,
        update: bool | None = False,
        accept_losses: bool | None = False,
    ) -> None:
        """Creates a channel unless it exists: see `AsyncClient.ensure_channel`."""
        complete(
            _admin.ensure_channel(self._session(), channel, qos, Changes(update, accept_losses))
        )

    def ensure_proxy(
        self,
        channel: str,
        proxy: str,
        *,
        qos: Qos | None = None,
        start: Position | None = None,
        types: str | Sequence[str] | None = None,
        filter: str | None = None,
        update: bool | None = False,
        accept_losses: bool | None = False,
    ) -> None:
        """Creates a durable consumer unless it exists: see `AsyncClient.ensure_proxy`."""
        settings = {"qos": qos, "from": start, "types": types, "filter": filter}
        path = proxy_route(channel, proxy)
        complete(
            _admin.ensure_proxy(self._session(), path, settings, Changes(update, accept_losses))
        )

    def backlog(self, channel: str, proxy: str) -> Backlog:
        """Counts the events of a proxy that are not settled."""
        request = _admin.describe(proxy_route(channel, proxy))
        return _admin.read_backlog(complete(self._session().call(request)))

    def publish(
        self, channel: str, data: Any, *, expect: int | None = None, **options: Unpack[EventOptions]
    ) -> Accepted:
        """Returns when a majority has the event: see `AsyncClient.publish`."""
        if expect is not None:
            return self.transact([(channel, NewEvent(data, **options), expect)])[0]
        return complete(self._process()[0].publish(channel, NewEvent(data, **options)))

    def publish_batch(self, channel: str, events: Iterable[NewEvent]) -> list[Accepted]:
        """Publishes up to 1,000 events in their order, in one request. It is no transaction."""
        return complete(self._process()[0].publish_batch(channel, events))

    def ensure_schedule(
        self,
        channel: str,
        name: str,
        schedule: str,
        data: Any = None,
        *,
        zone: str | tzinfo | None = None,
        no_overlap: bool | None = False,
        deadline: float | timedelta | None = None,
        **options: Unpack[EventOptions],
    ) -> None:
        """Creates or replaces a schedule: see `AsyncClient.ensure_schedule`."""
        settings = {
            "schedule": schedule,
            "zone": zone,
            "no_overlap": no_overlap,
            "deadline": deadline,
        }
        event = _schedules.encode_template(data, options, self._json_default)
        path = schedule_route(channel, name)
        complete(_schedules.ensure_schedule(self._session(), path, settings, event))

    def remove_schedule(self, channel: str, name: str) -> None:
        """Removes a schedule if it exists."""
        complete(_schedules.remove_schedule(self._session(), schedule_route(channel, name)))

    def schedules(self, channel: str) -> list[Schedule]:
        """Lists the schedules of a channel."""
        return complete(_schedules.schedules(self._session(), channel))

    def pause_schedule(self, channel: str, name: str) -> None:
        """Keeps a schedule from firing."""
        complete(_schedules.switch(self._session(), schedule_route(channel, name), "pause"))

    def resume_schedule(self, channel: str, name: str) -> None:
        """Lets a schedule fire again, from its next time on."""
        complete(_schedules.switch(self._session(), schedule_route(channel, name), "resume"))

    def run_schedule(self, channel: str, name: str) -> int:
        """Publishes a schedule's event now, also during a pause, and returns its sequence."""
        return complete(_schedules.run(self._session(), schedule_route(channel, name)))

    def transact(
        self,
        events: Iterable[Addressed],
        *,
        ack: Iterable[Ack] | None = None,
        id: str | None = None,
    ) -> list[Accepted]:
        """Publishes all of up to 1,000 events, or none: see `AsyncClient.transact`."""
        return complete(transact(self._session(), events, ack, id, self._json_default))

    def cancel(self, channel: str, subject: str, *, pending: bool = False) -> Cancellation:
        """Cancels a subject's delayed event, and forgets its last one.

        With `pending`, it also cancels events that are due or wait for a retry.
        """
        return complete(_subjects.cancel(self._session(), channel, subject, pending))

    def last(
        self,
        channel: str,
        subject: str,
        *,
        wait: float | timedelta | None = None,
        after: int | None = None,
    ) -> Event | None:
        """The last event of a subject, or `None`: see `AsyncClient.last`."""
        return complete(_subjects.last(self._session(), channel, subject, wait, after))

    def subjects(
        self, channel: str, *, types: str | Sequence[str] | None = None, filter: str | None = None
    ) -> Generator[Event, None, None]:
        """Lists the last event of each subject. One that changes meanwhile comes again."""
        pages = _subjects.Pages(channel, types, filter)
        while pages.has_more:
            yield from complete(pages.next(self._session()))

    def key_version(self, channel: str, key: str) -> int:
        """The sequence of a key's last event, or 0. The channel needs `index_keys`."""
        return complete(_keys.version(self._session(), channel, key))

    def key_events(
        self, channel: str, key: str, *, after: int | None = None
    ) -> Generator[Event, None, None]:
        """Lists the events of a key, oldest first: see `AsyncClient.key_events`."""
        pages = _keys.Pages(channel, key, after)
        while pages.has_more:
            yield from complete(pages.next(self._session()))

    def erase(
        self,
        channel: str,
        *,
        key: str | None = None,
        filter: str | None = None,
        dry_run: bool | None = False,
        if_any: bool | None = False,
    ) -> Erased:
        """Erases the events of a key or a filter for good: see `AsyncClient.erase`."""
        return complete(_erasure.erase(self._session(), channel, key, filter, dry_run, if_any))

    def work(
        self,
        channel: str,
        proxy: str,
        handler: Handlers,
        *,
        concurrency: int | None = 1,
        stop: threading.Event | None = None,
        job_timeout: float | timedelta | None = JOB_TIMEOUT,
        until_empty: bool | None = False,
        middleware: Iterable[Middleware] | None = None,
        results: str | None = None,
        interrupt: bool | None = False,
        stop_timeout: float | timedelta | None = None,
    ) -> None:
        """Calls `handler` in up to `concurrency` threads: see `AsyncClient.work`."""
        sources = [(channel, proxy, handler)]
        options = WorkOptions(
            sources,
            concurrency,
            stop,
            job_timeout,
            until_empty,
            middleware,
            results,
            interrupt,
            stop_timeout,
        )
        self._run_worker(options)

    def work_many(
        self,
        sources: Iterable[tuple[str, str, Handlers]],
        *,
        concurrency: int | None = 1,
        stop: threading.Event | None = None,
        job_timeout: float | timedelta | None = JOB_TIMEOUT,
        until_empty: bool | None = False,
        middleware: Iterable[Middleware] | None = None,
        results: str | None = None,
        interrupt: bool | None = False,
        stop_timeout: float | timedelta | None = None,
    ) -> None:
        """Like `work`, for several proxies. A free place goes to the first that has an event."""
        options = WorkOptions(
            sources,
            concurrency,
            stop,
            job_timeout,
            until_empty,
            middleware,
            results,
            interrupt,
            stop_timeout,
        )
        self._run_worker(options)

    def result(
        self,
        results: str,
        job: Accepted | str,
        *,
        wait: float | timedelta | None = None,
        channel: str | None = None,
        proxy: str | None = None,
    ) -> Any:
        """What the handler of a job has returned: see `AsyncClient.result`."""
        return complete(Awaited(self._session(), job, channel, proxy).result(results, wait))

    def stream(
        self,
        channel: str,
        *,
        start: Position | None = "new",
        until: Position | None = None,
        types: str | Sequence[str] | None = None,
        filter: str | None = None,
    ) -> Generator[Event | Gap, None, None]:
        """Reads a channel without consuming it: see `AsyncClient.stream`."""
        with closing(Stream(route(channel), start, until, types, filter)) as stream:
            while item := complete(stream.next(self._session())):
                yield item

    def _run_worker(self, options: WorkOptions) -> None:
        worker = self._worker_class(
            self._nodes, self._json_default, options, self._process()[1].get
        )
        with on_signal(worker.stop) if options.stop is None else nullcontext():
            worker.start()
            try:
                worker.join()
            finally:  # after an exception from a signal's handler, the running jobs finish too
                worker.stop()
                worker.join()
        worker.raise_error()

    def _session(self) -> Session:
        return self._process()[0].session

    def _process(self) -> tuple[Publisher, LoopThread]:
        pid = os.getpid()
        if own := self._processes.get(pid):
            return own
        publisher = Publisher(Session(self._nodes, Blocking()), self._json_default)
        return self._processes.setdefault(pid, (publisher, LoopThread()))
