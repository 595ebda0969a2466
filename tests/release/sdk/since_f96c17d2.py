"""What the Python package of release f96c17d2 (0.5.0) offers beyond a67930a8, with its type.

Nothing here runs: the test is that mypy accepts it. Each new call is made by position with the
fewest arguments, and by name with all of them.
"""

import asyncio
import threading
from collections.abc import Iterable, Mapping
from datetime import datetime, timedelta
from typing import Any, Literal, TypedDict

from since_99b86551 import EventOptions
from since_a67930a8 import Handlers, ReleasedMiddleware
from typing_extensions import assert_type

from aqueduct_client import (
    Accepted,
    AsyncClient,
    AsyncQueue,
    Backlog,
    Client,
    Delivery,
    Event,
    NewEvent,
    Queue,
)

Duration = float | timedelta | None
Position = str | int | datetime | timedelta | None
Qos = Mapping[str, str | int | bool | timedelta | None]


class QueueOptions(TypedDict):
    keep_results: str | Duration
    qos: Qos | None
    channel_qos: Qos | None
    update: bool | None


class InterruptOptions(TypedDict):
    interrupt: bool | None
    stop_timeout: Duration


class WorkOptions(InterruptOptions):
    concurrency: int | None
    job_timeout: Duration
    until_empty: bool | None
    middleware: Iterable[ReleasedMiddleware] | None


def blocking(
    timeout: Duration,
    position: Position,
    handlers: Handlers,
    interrupt: InterruptOptions,
    queue: QueueOptions,
) -> None:
    client = Client("url", timeout=timeout)
    client.ensure_proxy("c", "p", start=position)
    client.stream("c", start=position, until=position)
    client.work("c", "p", handlers, **interrupt)
    client.work_many([("c", "p", handlers)], **interrupt)
    assert_type(client.queue("q"), Queue)
    client.queue(name="q", **queue)


def blocking_queue(
    queue: Queue,
    event: EventOptions,
    events: Iterable[NewEvent],
    handlers: Handlers,
    stop: threading.Event | None,
    work: WorkOptions,
    job: Accepted | str,
    wait: Duration,
) -> None:
    assert_type(queue.name, str)
    queue.ensure()
    assert_type(queue.enqueue(object()), Accepted)
    queue.enqueue(data=object(), **event)
    assert_type(queue.enqueue_batch(events), list[Accepted])
    queue.enqueue_batch(events=events)
    queue.work(handlers)
    queue.work(handler=handlers, stop=stop, **work)
    assert_type(queue.result(job), Any)
    queue.result(job=job, wait=wait)
    assert_type(queue.progress(job), Any)
    queue.progress(job=job)
    assert_type(queue.cancel(job), Literal["waiting", "running", "ended"])
    queue.cancel(job=job)
    assert_type(queue.backlog(), Backlog)


async def asynchronous(
    timeout: Duration,
    position: Position,
    handlers: Handlers,
    interrupt: InterruptOptions,
    queue: QueueOptions,
) -> None:
    client = AsyncClient("url", timeout=timeout)
    await client.ensure_proxy("c", "p", start=position)
    client.stream("c", start=position, until=position)
    await client.work("c", "p", handlers, **interrupt)
    await client.work_many([("c", "p", handlers)], **interrupt)
    assert_type(client.queue("q"), AsyncQueue)
    client.queue(name="q", **queue)


async def asynchronous_queue(
    queue: AsyncQueue,
    event: EventOptions,
    events: Iterable[NewEvent],
    handlers: Handlers,
    stop: asyncio.Event | None,
    work: WorkOptions,
    job: Accepted | str,
    wait: Duration,
) -> None:
    assert_type(queue.name, str)
    await queue.ensure()
    assert_type(await queue.enqueue(object()), Accepted)
    await queue.enqueue(data=object(), **event)
    assert_type(await queue.enqueue_batch(events), list[Accepted])
    await queue.enqueue_batch(events=events)
    await queue.work(handlers)
    await queue.work(handler=handlers, stop=stop, **work)
    assert_type(await queue.result(job), Any)
    await queue.result(job=job, wait=wait)
    assert_type(await queue.progress(job), Any)
    await queue.progress(job=job)
    assert_type(await queue.cancel(job), Literal["waiting", "running", "ended"])
    await queue.cancel(job=job)
    assert_type(await queue.backlog(), Backlog)


def delivery(event: Event) -> None:
    value = Delivery(accepted_at=assert_type(event.accepted_at, datetime | None))
    assert_type(value.accepted_at, datetime | None)
    assert_type(value.cancelled, threading.Event)
    assert_type(value.interruption, Literal["cancelled", "lease_lost", "timeout", "stop"] | None)
    value.progress(object())
