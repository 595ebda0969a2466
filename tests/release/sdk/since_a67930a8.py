"""What the Python package of release a67930a8 (0.4.0) offers beyond 99b86551, with its type.

Nothing here runs: the test is that mypy accepts it. Each new call is made by position with the
fewest arguments, and by name with all of them.
"""

import asyncio
import threading
from collections.abc import Callable, Iterable, Mapping
from datetime import datetime, timedelta
from typing import Any, TypedDict

from django.core.management.base import BaseCommand
from django.test.utils import TestContextDecorator
from django_tasks.backends.base import BaseTaskBackend
from django_tasks.base import Task, TaskResult
from typing_extensions import assert_type

from aqueduct_client import (
    Accepted,
    AsyncClient,
    Cancellation,
    Client,
    Delivery,
    Event,
    JobFailed,
    Middleware,
    Schedule,
    Snooze,
)
from aqueduct_client.django import AqueductBackend
from aqueduct_client.django.management.commands.aqueduct_worker import Command
from aqueduct_client.django.testing import in_memory
from aqueduct_client.testing import AsyncMemoryClient, DeadLetter, MemoryClient

Handler = Callable[[Delivery], object]
Handlers = Handler | Mapping[str, Handler]
ReleasedMiddleware = Callable[[Delivery, Callable[..., Any]], object]


class WorkOptions(TypedDict):
    concurrency: int | None
    job_timeout: float | timedelta | None
    until_empty: bool | None
    middleware: Iterable[ReleasedMiddleware] | None
    results: str | None


class ResultOptions(TypedDict):
    wait: float | timedelta | None
    channel: str | None
    proxy: str | None


def blocking(
    client: Client,
    deadline: float | timedelta | None,
    pending: bool,
    handlers: Handlers,
    sources: Iterable[tuple[str, str, Handlers]],
    stop: threading.Event | None,
    work: WorkOptions,
    job: Accepted | str,
    result: ResultOptions,
) -> None:
    client.ensure_schedule("c", "n", "@daily", deadline=deadline)
    assert_type(client.schedules("c"), list[Schedule])
    client.schedules(channel="c")
    client.pause_schedule("c", "n")
    client.pause_schedule(channel="c", name="n")
    client.resume_schedule("c", "n")
    client.resume_schedule(channel="c", name="n")
    assert_type(client.run_schedule("c", "n"), int)
    client.run_schedule(channel="c", name="n")
    client.cancel("c", "s", pending=pending)
    client.work("c", "p", handlers, **work)
    client.work_many(sources)
    client.work_many(sources=sources, stop=stop, **work)
    assert_type(client.result("r", job), Any)
    client.result(results="r", job=job, **result)


async def asynchronous(
    client: AsyncClient,
    deadline: float | timedelta | None,
    pending: bool,
    handlers: Handlers,
    sources: Iterable[tuple[str, str, Handlers]],
    stop: asyncio.Event | None,
    work: WorkOptions,
    job: Accepted | str,
    result: ResultOptions,
) -> None:
    await client.ensure_schedule("c", "n", "@daily", deadline=deadline)
    assert_type(await client.schedules("c"), list[Schedule])
    await client.schedules(channel="c")
    await client.pause_schedule("c", "n")
    await client.pause_schedule(channel="c", name="n")
    await client.resume_schedule("c", "n")
    await client.resume_schedule(channel="c", name="n")
    assert_type(await client.run_schedule("c", "n"), int)
    await client.run_schedule(channel="c", name="n")
    await client.cancel("c", "s", pending=pending)
    await client.work("c", "p", handlers, **work)
    await client.work_many(sources)
    await client.work_many(sources=sources, stop=stop, **work)
    assert_type(await client.result("r", job), Any)
    await client.result(results="r", job=job, **result)


def middleware(released: ReleasedMiddleware) -> Middleware:
    return released


def schedule(value: Schedule) -> Schedule:
    return Schedule(
        name=assert_type(value.name, str),
        schedule=assert_type(value.schedule, str),
        zone=assert_type(value.zone, str),
        no_overlap=assert_type(value.no_overlap, bool),
        deadline=assert_type(value.deadline, float | None),
        paused=assert_type(value.paused, bool),
        next=assert_type(value.next, tuple[datetime, ...]),
        fired=assert_type(value.fired, int),
        missed=assert_type(value.missed, int),
        overlapped=assert_type(value.overlapped, int),
        last_seq=assert_type(value.last_seq, int | None),
    )


def cancellation(value: Cancellation) -> None:
    assert_type(value.pending, tuple[int, ...])


def errors(after: float | timedelta) -> list[Exception]:
    failed = JobFailed("id", "reason")
    assert_type(failed.id, str)
    assert_type(failed.reason, str)
    assert_type(Snooze(after).after, float)
    return [failed, JobFailed(id="id", reason="reason"), Snooze(after=after)]


def memory_clients(json_default: Callable[[Any], Any] | None) -> tuple[Client, AsyncClient]:
    MemoryClient(json_default=json_default)
    AsyncMemoryClient(json_default=json_default)
    return MemoryClient(), AsyncMemoryClient()


def inspect(client: MemoryClient | AsyncMemoryClient, duration: float | timedelta) -> None:
    client.advance(duration)
    client.advance(duration=duration)
    assert_type(client.events("c"), list[Event])
    client.events(channel="c")
    assert_type(client.dead_letters("c"), list[DeadLetter])
    client.dead_letters(channel="c")


# Programs unpack it as a tuple, so a further field would break them.
def dead_letter(value: DeadLetter) -> tuple[Event, str, str]:
    fields: tuple[Event, str, str] = (value.event, value.proxy, value.reason)
    DeadLetter(*fields)
    return DeadLetter(event=value.event, proxy="p", reason="reason")


async def django_backend(
    params: dict[str, Any], task: Task[..., Any], wait: float | timedelta | None
) -> BaseTaskBackend:
    backend = AqueductBackend("default", params)
    assert_type(backend.client, Client)
    assert_type(backend.enqueue(task, (), {}), TaskResult[Any])
    backend.enqueue(task=task, args=(), kwargs={})
    assert_type(backend.get_result("id"), TaskResult[Any])
    backend.get_result(result_id="id", wait=wait)
    assert_type(await backend.aget_result("id"), TaskResult[Any])
    await backend.aget_result(result_id="id", wait=wait)
    return AqueductBackend(alias="default", params=params)


def django_tools() -> tuple[BaseCommand, TestContextDecorator]:
    assert_type(in_memory().enable(), MemoryClient)
    return Command(), in_memory()
