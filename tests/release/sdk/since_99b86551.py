"""What the Python package of release 99b86551 (0.3.0) offers beyond 37c257e8, with its type.

Nothing here runs: the test is that mypy accepts it. Each new call is made by position with the
fewest arguments, and by name with all of them. Since this release, every option takes `None`.
"""

from collections.abc import AsyncGenerator, Callable, Generator, Iterable, Mapping, Sequence
from datetime import datetime, timedelta, tzinfo
from typing import Any, TypedDict

from typing_extensions import assert_type

from aqueduct_client import (
    Accepted,
    AsyncClient,
    Backlog,
    Cancellation,
    Client,
    Delivery,
    Event,
    NewEvent,
)


class ClientOptions(TypedDict):
    timeout: float | None
    http_proxy: str | None
    json_default: Callable[[Any], Any] | None


class Settings(TypedDict):
    qos: Mapping[str, str | int | bool | None] | None
    update: bool | None


class Selection(TypedDict):
    types: str | Sequence[str] | None
    filter: str | None


class CommonEventOptions(TypedDict):
    type: str | None
    source: str | None
    subject: str | None
    key: str | None
    priority: int | None
    expires_in: float | timedelta | None
    content_type: str | None
    attributes: Mapping[str, str | int | bool | None] | None


class EventOptions(CommonEventOptions):
    id: str | None
    delay: float | timedelta | None
    at: datetime | None


class ScheduleOptions(CommonEventOptions):
    zone: str | tzinfo | None
    no_overlap: bool | None


class TransactionOptions(TypedDict):
    ack: Iterable[tuple[str, str, str]] | None
    id: str | None


class LastOptions(TypedDict):
    wait: float | timedelta | None
    after: int | None


class WorkOptions(TypedDict):
    concurrency: int | None
    job_timeout: float | timedelta | None
    until_empty: bool | None


def blocking(
    options: ClientOptions,
    settings: Settings,
    start: str | int | None,
    selection: Selection,
    data: object,
    event: EventOptions,
    schedule: ScheduleOptions,
    events: Iterable[tuple[str, NewEvent]],
    transaction: TransactionOptions,
    last: LastOptions,
    work: WorkOptions,
) -> None:
    client = Client("url", **options)
    client.ensure_channel("c", **settings)
    client.ensure_proxy("c", "p", start=start, **settings, **selection)
    assert_type(client.backlog("c", "p"), Backlog)
    client.backlog(channel="c", proxy="p")
    client.publish("c", data, **event)
    client.ensure_schedule("c", "n", "@daily")
    client.ensure_schedule("c", "n", "@daily", data)
    client.ensure_schedule(channel="c", name="n", schedule="@daily", data=data, **schedule)
    client.remove_schedule("c", "n")
    client.remove_schedule(channel="c", name="n")
    assert_type(client.transact(events), list[Accepted])
    client.transact(events=events, **transaction)
    assert_type(client.cancel("c", "s"), Cancellation)
    client.cancel(channel="c", subject="s")
    assert_type(client.last("c", "s"), Event | None)
    client.last(channel="c", subject="s", **last)
    assert_type(client.subjects("c"), Generator[Event, None, None])
    client.subjects(channel="c", **selection)
    client.work("c", "p", print, **work)
    client.stream("c", start=start, **selection)


async def asynchronous(
    options: ClientOptions,
    settings: Settings,
    start: str | int | None,
    selection: Selection,
    data: object,
    event: EventOptions,
    schedule: ScheduleOptions,
    events: Iterable[tuple[str, NewEvent]],
    transaction: TransactionOptions,
    last: LastOptions,
    work: WorkOptions,
) -> None:
    client = AsyncClient("url", **options)
    await client.ensure_channel("c", **settings)
    await client.ensure_proxy("c", "p", start=start, **settings, **selection)
    assert_type(await client.backlog("c", "p"), Backlog)
    await client.backlog(channel="c", proxy="p")
    await client.publish("c", data, **event)
    await client.ensure_schedule("c", "n", "@daily")
    await client.ensure_schedule("c", "n", "@daily", data)
    await client.ensure_schedule(channel="c", name="n", schedule="@daily", data=data, **schedule)
    await client.remove_schedule("c", "n")
    await client.remove_schedule(channel="c", name="n")
    assert_type(await client.transact(events), list[Accepted])
    await client.transact(events=events, **transaction)
    assert_type(await client.cancel("c", "s"), Cancellation)
    await client.cancel(channel="c", subject="s")
    assert_type(await client.last("c", "s"), Event | None)
    await client.last(channel="c", subject="s", **last)
    assert_type(client.subjects("c"), AsyncGenerator[Event, None])
    client.subjects(channel="c", **selection)
    await client.work("c", "p", print, **work)
    client.stream("c", start=start, **selection)


def new_event(data: object, options: EventOptions) -> None:
    assert_type(NewEvent(data, **options).at, datetime | None)


def delivery(value: Delivery, data: object, options: EventOptions) -> None:
    value.publish("c", data)
    value.publish(channel="c", data=data, **options)
    assert_type(value.published, list[tuple[str, NewEvent]])
    Delivery()
    Delivery(data=data, id=None, attributes=None)


# Programs unpack these two as tuples, so a further field would break them.
def backlog(value: Backlog) -> tuple[int, int, int]:
    fields: tuple[int, int, int] = (value.ready, value.leased, value.delayed)
    Backlog(*fields)
    return Backlog(ready=1, leased=2, delayed=3)


def cancellation(value: Cancellation) -> tuple[int | None, int | None, bool]:
    sequences: tuple[int | None, int | None] = (value.cancelled, value.forgotten)
    assert_type(value.may_have_been_delivered, bool)
    Cancellation(*sequences, False)
    return Cancellation(cancelled=1, forgotten=None, may_have_been_delivered=False)
