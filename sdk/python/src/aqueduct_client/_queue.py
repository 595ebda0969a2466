"""A job queue: a channel with one proxy, and the defaults that jobs need."""

import asyncio
import threading
import time
from collections.abc import Iterable
from datetime import timedelta
from functools import partial
from typing import TYPE_CHECKING, Any

from typing_extensions import Unpack

from . import _admin
from ._admin import Backlog
from ._errors import AqueductError, seconds
from ._events import Accepted, EventOptions, NewEvent
from ._handlers import Handlers
from ._middleware import Middleware
from ._presence import is_missing
from ._publisher import Publisher
from ._queue_setup import QueueSetup
from ._queued import JobStatus, Queued, Was
from ._results import channel_name
from ._rules import JOB_TIMEOUT, QUEUE_PROXY, QUEUE_STOP_TIMEOUT
from ._runtime import complete
from ._session import Session
from ._worker import Flag, WorkOptions

if TYPE_CHECKING:
    from ._async_client import AsyncClient
    from ._client import Client


class _Calls:
    """The calls of both kinds of queue."""

    def __init__(self, setup: QueueSetup) -> None:
        self._setup = setup

    @property
    def name(self) -> str:
        """The name of the queue, and of its channel."""
        return self._setup.name

    async def _enqueue(self, publisher: Publisher, event: NewEvent) -> Accepted:
        publish = partial(publisher.publish, self._setup.name, event)
        return await self._setup.add(publisher.session, publish)

    async def _enqueue_batch(
        self, publisher: Publisher, events: Iterable[NewEvent]
    ) -> list[Accepted]:
        publish = partial(publisher.publish_batch, self.name, list(events))
        return await self._setup.add(publisher.session, publish)

    def _work_options(
        self,
        handler: Handlers,
        concurrency: int | None,
        stop: Flag | None,
        job_timeout: float | timedelta | None,
        until_empty: bool | None,
        middleware: Iterable[Middleware] | None,
        interrupt: bool | None,
        stop_timeout: float | timedelta | None,
    ) -> WorkOptions:
        return WorkOptions(
            [(self.name, QUEUE_PROXY, handler)],
            concurrency,
            stop,
            job_timeout,
            until_empty,
            middleware,
            self._setup.results,
            True if interrupt is None else interrupt,
            QUEUE_STOP_TIMEOUT if stop_timeout is None else stop_timeout,
            self._setup.prepare_worker,
            self._setup.ensure_results,
        )

    async def _status(self, session: Session, job: Accepted | str) -> JobStatus:
        return await self._setup.use(session, self._queued(session, job).status)

    async def _result(
        self, session: Session, job: Accepted | str, wait: float | timedelta | None
    ) -> Any:
        end = time.monotonic() + (0 if wait is None else seconds(wait))
        read = partial(self._queued(session, job).result, self._results(), end)
        return await self._setup.read_results(session, read)

    async def _progress(self, session: Session, job: Accepted | str) -> Any:
        read = partial(self._queued(session, job).progress, self._results())
        return await self._setup.read_results(session, read)

    async def _cancel(self, session: Session, job: Accepted | str) -> Was:
        return await self._setup.use(session, self._queued(session, job).cancel)

    async def _backlog(self, session: Session) -> Backlog:
        read = partial(session.call, _admin.describe(self._setup.path))
        return _admin.read_backlog(await self._setup.use(session, read))

    def _results(self) -> str:
        if self._setup.results is None:
            raise ValueError(
                f"the queue {self.name!r} keeps no results and no progress: "
                'give it `keep_results`, such as "1d"'
            )
        return self._setup.results

    def _queued(self, session: Session, job: Accepted | str) -> Queued:
        if job is None:
            raise TypeError("a job must be what `enqueue` has returned, or an id, not None")
        channel = getattr(job, "_channel", None)
        if channel is not None and channel_name(channel) != self.name:
            raise ValueError(f"this job is of {channel!r}, and not of the queue {self.name!r}")
        return Queued(session, self.name, job)


class AsyncQueue(_Calls):
    """What `AsyncClient.queue` returns. A `job` is what `enqueue` has returned, or an id."""

    def __init__(self, client: "AsyncClient", setup: QueueSetup) -> None:
        super().__init__(setup)
        self._client = client

    async def ensure(self) -> None:
        """Creates what is missing now. The other calls do so only at the queue's first use."""
        await self._setup.ensure(self._client._session())

    async def enqueue(self, data: Any, **options: Unpack[EventOptions]) -> Accepted:
        """Adds a job, as `AsyncClient.publish` does."""
        return await self._enqueue(self._client._publisher(), NewEvent(data, **options))

    async def enqueue_batch(self, events: Iterable[NewEvent]) -> list[Accepted]:
        """Adds up to 1,000 jobs, as `AsyncClient.publish_batch` does."""
        return await self._enqueue_batch(self._client._publisher(), events)

    async def work(
        self,
        handler: Handlers,
        *,
        concurrency: int | None = 1,
        stop: asyncio.Event | None = None,
        job_timeout: float | timedelta | None = JOB_TIMEOUT,
        until_empty: bool | None = False,
        middleware: Iterable[Middleware] | None = None,
        interrupt: bool | None = True,
        stop_timeout: float | timedelta | None = QUEUE_STOP_TIMEOUT,
    ) -> None:
        """Runs jobs, as `AsyncClient.work` does. `math.inf` switches a time limit off.

        If `handler` maps types to handlers, a job of another type is snoozed for ten minutes
        before its attempts fail, because a newer worker may know it.
        """
        options = self._work_options(
            handler,
            concurrency,
            stop,
            job_timeout,
            until_empty,
            middleware,
            interrupt,
            stop_timeout,
        )
        try:
            await self._client._run_worker(options)
        except AqueductError as error:
            if is_missing(error):
                await self._setup.presence.look(self._client._session())
            raise

    async def status(self, job: Accepted | str) -> JobStatus:
        """What state the job is in.

        Its `progress` and `result` are `None` without the right to read the channel of results.
        """
        return await self._status(self._client._session(), job)

    async def result(self, job: Accepted | str, *, wait: float | timedelta | None = None) -> Any:
        """What the job's handler has returned. The queue needs `keep_results`.

        Raises `JobFailed` if the job has failed for good or was cancelled, `TimeoutError` after
        `wait` seconds, and `AqueductError` with `not_found` if it is done but has no result.
        """
        return await self._result(self._client._session(), job, wait)

    async def progress(self, job: Accepted | str) -> Any:
        """The last value of the job's `Delivery.progress`, or `None`. It needs `keep_results`."""
        return await self._progress(self._client._session(), job)

    async def cancel(self, job: Accepted | str) -> Was:
        """Cancels a job, and returns whether it was "waiting", "running" or had "ended".

        A running handler is interrupted, and nothing that it has published is sent.
        """
        return await self._cancel(self._client._session(), job)

    async def backlog(self) -> Backlog:
        """Counts the jobs that have not ended."""
        return await self._backlog(self._client._session())


class Queue(_Calls):
    """What `Client.queue` returns. Threads may share it. `AsyncQueue` describes the calls."""

    def __init__(self, client: "Client", setup: QueueSetup) -> None:
        super().__init__(setup)
        self._client = client

    def ensure(self) -> None:
        """Creates what is missing now. The other calls do so only at the queue's first use."""
        complete(self._setup.ensure(self._client._session()))

    def enqueue(self, data: Any, **options: Unpack[EventOptions]) -> Accepted:
        """Adds a job, as `Client.publish` does."""
        return complete(self._enqueue(self._client._process()[0], NewEvent(data, **options)))

    def enqueue_batch(self, events: Iterable[NewEvent]) -> list[Accepted]:
        """Adds up to 1,000 jobs, as `Client.publish_batch` does."""
        return complete(self._enqueue_batch(self._client._process()[0], events))

    def work(
        self,
        handler: Handlers,
        *,
        concurrency: int | None = 1,
        stop: threading.Event | None = None,
        job_timeout: float | timedelta | None = JOB_TIMEOUT,
        until_empty: bool | None = False,
        middleware: Iterable[Middleware] | None = None,
        interrupt: bool | None = True,
        stop_timeout: float | timedelta | None = QUEUE_STOP_TIMEOUT,
    ) -> None:
        """Runs jobs in up to `concurrency` threads: see `AsyncQueue.work`."""
        options = self._work_options(
            handler,
            concurrency,
            stop,
            job_timeout,
            until_empty,
            middleware,
            interrupt,
            stop_timeout,
        )
        try:
            self._client._run_worker(options)
        except AqueductError as error:
            if is_missing(error):
                complete(self._setup.presence.look(self._client._session()))
            raise

    def status(self, job: Accepted | str) -> JobStatus:
        """What state the job is in: see `AsyncQueue.status`."""
        return complete(self._status(self._client._session(), job))

    def result(self, job: Accepted | str, *, wait: float | timedelta | None = None) -> Any:
        """What the job's handler has returned: see `AsyncQueue.result`."""
        return complete(self._result(self._client._session(), job, wait))

    def progress(self, job: Accepted | str) -> Any:
        """The last value of the job's `Delivery.progress`, or `None`. It needs `keep_results`."""
        return complete(self._progress(self._client._session(), job))

    def cancel(self, job: Accepted | str) -> Was:
        """Cancels a job, and returns whether it was "waiting", "running" or had "ended"."""
        return complete(self._cancel(self._client._session(), job))

    def backlog(self) -> Backlog:
        """Counts the jobs that have not ended."""
        return complete(self._backlog(self._client._session()))
