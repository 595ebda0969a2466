"""The client for asyncio."""

import asyncio
import os
from collections.abc import AsyncGenerator, Iterable, Sequence
from contextlib import closing, nullcontext, suppress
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
from ._queue import AsyncQueue
from ._queue_setup import QueueSetup
from ._results import Awaited
from ._rules import JOB_TIMEOUT
from ._runtime import Asyncio
from ._schedules import Schedule
from ._session import Session, proxy_route, route, schedule_route
from ._signals import on_signal
from ._stream import Stream
from ._subjects import Cancellation
from ._token import Token
from ._transactions import Ack, Addressed, transact
from ._worker import Worker, WorkOptions


class AsyncClient:
    """A client of one cluster. For every option of every call, `None` means absent.

    `urls` are the `http` addresses of the nodes, as a list or with commas. `ca` is the PEM file
    of a private certificate authority. A request is repeated across the nodes for `timeout`
    seconds, which must stay below the `dedup_window` of the channels. `http_proxy` is the URL of
    a forward proxy, or "" for none. `json_default` converts data that is not JSON.

    `token` is a user's token, or a function that returns the current one. `token_file` is a file
    that has it. Either source is read in a thread, at most once a second and after a refusal.
    """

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
        # A connection belongs to one event loop, and a test suite has a loop for each test.
        self._publishers: dict[asyncio.AbstractEventLoop, Publisher] = {}

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Closes the connections, and ends the calls of other tasks."""
        self._nodes.is_closed = True
        for publisher in list(self._publishers.values()):
            publisher.session.pool.close()
        for _ in range(2):  # the loop aborts a connection in one turn, and closes it in the next
            await asyncio.sleep(0)

    def queue(
        self,
        name: str,
        *,
        keep_results: str | float | timedelta | None = None,
        qos: Qos | None = None,
        channel_qos: Qos | None = None,
        update: bool | None = False,
        accept_losses: bool | None = False,
    ) -> AsyncQueue:
        """A job queue. This makes no request: the queue's first use creates what is missing.

        That is the channel `name` with `channel_qos`, and its proxy `workers` with `qos`, which
        tries a job 25 times. With `keep_results`, such as "1d", the channel `name.results` keeps
        results and progress for so long.

        A given property is set unless somebody has chosen another value. Then `work` raises, and
        other calls warn, unless `update` changes it, as in `ensure_channel`.
        """
        changes = Changes(update, accept_losses)
        return AsyncQueue(self, QueueSetup(name, keep_results, qos, channel_qos, changes))

    async def ensure_channel(
        self,
        channel: str,
        *,
        qos: Qos | None = None,
        update: bool | None = False,
        accept_losses: bool | None = False,
    ) -> None:
        """Creates a channel unless it exists. Other properties are an error, or with `update` set.

        A change that loses events is refused without `accept_losses`.
        """
        await _admin.ensure_channel(self._session(), channel, qos, Changes(update, accept_losses))

    async def ensure_proxy(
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
        """Creates a durable consumer unless it exists. Other settings are an error, or with
        `update` set. A change that loses events is refused without `accept_losses`.

        A channel's first proxy begins with the events that have waited for it, and a further one
        with new events. `start` may name "new", "all", a sequence, a time such as "-2h", or "last:100".
        A time may also be a `datetime` with a time zone, or a negative `timedelta`.
        """
        settings = {"qos": qos, "from": start, "types": types, "filter": filter}
        path = proxy_route(channel, proxy)
        await _admin.ensure_proxy(self._session(), path, settings, Changes(update, accept_losses))

    async def backlog(self, channel: str, proxy: str) -> Backlog:
        """Counts the events of a proxy that are not settled."""
        request = _admin.describe(proxy_route(channel, proxy))
        return _admin.read_backlog(await self._session().call(request))

    async def publish(
        self, channel: str, data: Any, *, expect: int | None = None, **options: Unpack[EventOptions]
    ) -> Accepted:
        """Returns when a majority has the event. The options are the fields of `NewEvent`.

        Raises `AqueductError` if it is refused, and `OutcomeUnknown` when the time is up.
        With `expect`, it raises `VersionConflict` unless the event's key has that version.
        """
        if expect is not None:
            return (await self.transact([(channel, NewEvent(data, **options), expect)]))[0]
        return await self._publisher().publish(channel, NewEvent(data, **options))

    async def publish_batch(self, channel: str, events: Iterable[NewEvent]) -> list[Accepted]:
        """Publishes up to 1,000 events in their order, in one request. It is no transaction."""
        return await self._publisher().publish_batch(channel, events)

    async def ensure_schedule(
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
        """Creates or replaces a schedule.

        `schedule` is a cron expression in `zone` (UTC), or an interval such as "@every 10s". With
        `no_overlap`, a time is skipped while the last event is pending. A time that would fire
        more than `deadline` seconds late is missed.
        """
        settings = {
            "schedule": schedule,
            "zone": zone,
            "no_overlap": no_overlap,
            "deadline": deadline,
        }
        event = _schedules.encode_template(data, options, self._json_default)
        path = schedule_route(channel, name)
        await _schedules.ensure_schedule(self._session(), path, settings, event)

    async def remove_schedule(self, channel: str, name: str) -> None:
        """Removes a schedule if it exists."""
        await _schedules.remove_schedule(self._session(), schedule_route(channel, name))

    async def schedules(self, channel: str) -> list[Schedule]:
        """Lists the schedules of a channel."""
        return await _schedules.schedules(self._session(), channel)

    async def pause_schedule(self, channel: str, name: str) -> None:
        """Keeps a schedule from firing."""
        await _schedules.switch(self._session(), schedule_route(channel, name), "pause")

    async def resume_schedule(self, channel: str, name: str) -> None:
        """Lets a schedule fire again, from its next time on."""
        await _schedules.switch(self._session(), schedule_route(channel, name), "resume")

    async def run_schedule(self, channel: str, name: str) -> int:
        """Publishes a schedule's event now, also during a pause, and returns its sequence."""
        return await _schedules.run(self._session(), schedule_route(channel, name))

    async def transact(
        self,
        events: Iterable[Addressed],
        *,
        ack: Iterable[Ack] | None = None,
        id: str | None = None,
    ) -> list[Accepted]:
        """Publishes all of up to 1,000 events, or none.

        Each event comes with its channel. `ack` has the channel, proxy and token of deliveries that
        were pulled without `work`, which are acknowledged in the same step. A repeat under the same
        `id` changes nothing, and gets the first call's sequences as duplicates. Events that were
        given no id get one from `id`, their position and the user's name, which takes one more
        request. The same `id` with other data, types, subjects or keys is refused.

        `(channel, event, version)` expects that version of the event's key before the transaction.
        """
        return await transact(self._session(), events, ack, id, self._json_default)

    async def cancel(self, channel: str, subject: str, *, pending: bool = False) -> Cancellation:
        """Cancels a subject's delayed event, and forgets its last one.

        With `pending`, it also cancels events that are due or wait for a retry.
        """
        return await _subjects.cancel(self._session(), channel, subject, pending)

    async def last(
        self,
        channel: str,
        subject: str,
        *,
        wait: float | timedelta | None = None,
        after: int | None = None,
    ) -> Event | None:
        """The last event of a subject, or `None`.

        It waits up to `wait` seconds for one, whose sequence must be above `after`. The channel
        needs `keep_last`.
        """
        return await _subjects.last(self._session(), channel, subject, wait, after)

    async def subjects(
        self, channel: str, *, types: str | Sequence[str] | None = None, filter: str | None = None
    ) -> AsyncGenerator[Event, None]:
        """Lists the last event of each subject. One that changes meanwhile comes again."""
        pages = _subjects.Pages(channel, types, filter)
        while pages.has_more:
            for event in await pages.next(self._session()):
                yield event

    async def key_version(self, channel: str, key: str) -> int:
        """The sequence of a key's last event, or 0. The channel needs `index_keys`."""
        return await _keys.version(self._session(), channel, key)

    async def key_events(
        self, channel: str, key: str, *, after: int | None = None
    ) -> AsyncGenerator[Event, None]:
        """Lists the events of a key, oldest first, or those that follow the version `after`.

        The `seq` of the last one is the key's version. The channel needs `index_keys`.
        If some may be missing, it raises `EventsMissing` after the others.
        """
        pages = _keys.Pages(channel, key, after)
        while pages.has_more:
            for event in await pages.next(self._session()):
                yield event

    async def erase(
        self,
        channel: str,
        *,
        key: str | None = None,
        filter: str | None = None,
        dry_run: bool | None = False,
        if_any: bool | None = False,
    ) -> Erased:
        """Erases the events of a `key`, or those that pass a `filter`, with their copies, for good.

        It returns when all are erased, and raises if one that may match is left. `dry_run` only
        counts them. Without `if_any`, a filter is refused if it reads a name that no event has.
        """
        return await _erasure.erase(self._session(), channel, key, filter, dry_run, if_any)

    async def work(
        self,
        channel: str,
        proxy: str,
        handler: Handlers,
        *,
        concurrency: int | None = 1,
        stop: asyncio.Event | None = None,
        job_timeout: float | timedelta | None = JOB_TIMEOUT,
        until_empty: bool | None = False,
        middleware: Iterable[Middleware] | None = None,
        results: str | None = None,
        interrupt: bool | None = False,
        stop_timeout: float | timedelta | None = None,
    ) -> None:
        """Calls `handler` for each event of a proxy until `stop`, or else SIGTERM or SIGINT.

        Returning acknowledges the event. An exception fails the attempt, and so does running for
        `job_timeout` seconds, which `math.inf` lifts; see also `Retry`, `Snooze` and `GiveUp`. A
        handler that is not `async` runs in a thread. With `until_empty`, the call also returns when
        the backlog is empty. Cancelling it cancels `async` handlers, and waits for the others.

        `handler` may map types to handlers. Each `middleware` is called as `(delivery, call_next)`
        around every job, the first outermost. `results` names a channel with `keep_last`, which
        keeps what the handler returns for `result`, and its progress.

        With `interrupt`, a handler is told when its job is cancelled or has lost its lease. With
        `stop_timeout`, it is told so many seconds after a stop, and its job goes back without a
        failed attempt. Each sets `Delivery.cancelled`, and cancels an `async` handler.
        """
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
        await self._run_worker(options)

    async def work_many(
        self,
        sources: Iterable[tuple[str, str, Handlers]],
        *,
        concurrency: int | None = 1,
        stop: asyncio.Event | None = None,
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
        await self._run_worker(options)

    async def result(
        self,
        results: str,
        job: Accepted | str,
        *,
        wait: float | timedelta | None = None,
        channel: str | None = None,
        proxy: str | None = None,
    ) -> Any:
        """What the handler of a job has returned to a worker with these `results`.

        Raises `JobFailed` if the job has failed for good, and `TimeoutError` after `wait` seconds.
        `job` is what `publish` has returned, or an id. With an id, give the job's `channel` too,
        or only a failure that a worker has stored is seen. `proxy` leaves out its other proxies.
        """
        return await Awaited(self._session(), job, channel, proxy).result(results, wait)

    async def stream(
        self,
        channel: str,
        *,
        start: Position | None = "new",
        until: Position | None = None,
        types: str | Sequence[str] | None = None,
        filter: str | None = None,
    ) -> AsyncGenerator[Event | Gap, None]:
        """Reads a channel without consuming it, from a `start` like that of `ensure_proxy`.

        It ends at the position `until`, if that is given; with "now", when it has caught up.
        It connects at the first iteration, resumes by itself, and yields a `Gap` for what it missed.
        """
        with closing(Stream(route(channel), start, until, types, filter)) as stream:
            while item := await stream.next(self._session()):
                yield item

    async def _run_worker(self, options: WorkOptions) -> None:
        loop = asyncio.get_running_loop()
        worker = self._worker_class(self._nodes, self._json_default, options, lambda: loop)
        ended = asyncio.Event()

        def on_end() -> None:
            with suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(ended.set)

        with on_signal(worker.stop) if options.stop is None else nullcontext():
            worker.start(on_end)
            try:
                await ended.wait()
            except asyncio.CancelledError:
                worker.cancel()
                await ended.wait()
                raise
            finally:
                worker.stop()
        worker.raise_error()

    def _session(self) -> Session:
        return self._publisher().session

    def _publisher(self) -> Publisher:
        loop = asyncio.get_running_loop()
        if loop not in self._publishers:
            for other in list(self._publishers):
                if other.is_closed():
                    self._publishers.pop(other, None)
            self._publishers[loop] = Publisher(Session(self._nodes, Asyncio()), self._json_default)
        return self._publishers[loop]
