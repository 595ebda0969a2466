"""Every name and argument of the Python package of release 37c257e8 (0.2.0), with its type.

Nothing here runs: the test is that mypy accepts it. Each call is made by position with the fewest
arguments, and by name with all of them.
"""

import asyncio
import os
import threading
from collections.abc import AsyncGenerator, Callable, Generator, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import timedelta
from typing import Any, TypedDict

from typing_extensions import assert_type

from aqueduct_client import (
    Accepted,
    AqueductError,
    AsyncClient,
    Client,
    Delivery,
    Event,
    Gap,
    GiveUp,
    NewEvent,
    OutcomeUnknown,
    Retry,
)

Qos = Mapping[str, str | int | bool]
Handler = Callable[[Delivery], object]


class ClientOptions(TypedDict):
    urls: str | Sequence[str]
    token: str | None
    ca: str | os.PathLike[str] | None
    timeout: float


class EventOptions(TypedDict):
    type: str
    id: str
    source: str
    subject: str | None
    key: str | None
    priority: int | None
    delay: float | timedelta | None
    expires_in: float | timedelta | None
    content_type: str | None
    attributes: Mapping[str, str | int | bool] | None


class Selection(TypedDict):
    start: str | int
    types: str | Sequence[str]
    filter: str | None


def blocking(
    options: ClientOptions,
    qos: Qos | None,
    selection: Selection,
    data: object,
    event: EventOptions,
    events: Iterable[NewEvent],
    handler: Handler,
    stop: threading.Event | None,
) -> None:
    Client("url")
    Client("url", "token").close()
    with Client(**options) as client:
        assert_type(client, Client)
        client.ensure_channel("c")
        client.ensure_channel(channel="c", qos=qos)
        client.ensure_proxy("c", "p")
        client.ensure_proxy(channel="c", proxy="p", qos=qos, **selection)
        assert_type(client.publish("c", data), Accepted)
        client.publish(channel="c", data=data, **event)
        assert_type(client.publish_batch("c", events), list[Accepted])
        client.publish_batch(channel="c", events=events)
        client.work("c", "p", handler)
        client.work(channel="c", proxy="p", handler=handler, concurrency=2, stop=stop)
        assert_type(client.stream("c"), Generator[Event | Gap, None, None])
        client.stream(channel="c", **selection)


async def asynchronous(
    options: ClientOptions,
    qos: Qos | None,
    selection: Selection,
    data: object,
    event: EventOptions,
    events: Iterable[NewEvent],
    handler: Handler,
    stop: asyncio.Event | None,
) -> None:
    AsyncClient("url")
    await AsyncClient("url", "token").close()
    async with AsyncClient(**options) as client:
        assert_type(client, AsyncClient)
        await client.ensure_channel("c")
        await client.ensure_channel(channel="c", qos=qos)
        await client.ensure_proxy("c", "p")
        await client.ensure_proxy(channel="c", proxy="p", qos=qos, **selection)
        assert_type(await client.publish("c", data), Accepted)
        await client.publish(channel="c", data=data, **event)
        assert_type(await client.publish_batch("c", events), list[Accepted])
        await client.publish_batch(channel="c", events=events)
        await client.work("c", "p", handler)
        await client.work(channel="c", proxy="p", handler=handler, concurrency=2, stop=stop)
        assert_type(client.stream("c"), AsyncGenerator[Event | Gap, None])
        client.stream(channel="c", **selection)


def new_event(data: object, options: EventOptions) -> EventOptions:
    NewEvent(data)
    event = NewEvent(data=data, **options)
    assert_type(event.data, Any)
    return EventOptions(
        type=event.type,
        id=event.id,
        source=event.source,
        subject=event.subject,
        key=event.key,
        priority=event.priority,
        delay=event.delay,
        expires_in=event.expires_in,
        content_type=event.content_type,
        attributes=event.attributes,
    )


# Programs build these values to test their handlers.
def accepted(value: Accepted) -> None:
    fields: tuple[str, int | None, bool] = (value.id, value.seq, value.duplicate)
    Accepted(*fields)
    Accepted(id="id", seq=None, duplicate=False)


class EventFields(TypedDict):
    seq: int
    id: str
    source: str
    type: str
    subject: str | None
    key: str | None
    data: object
    attributes: Mapping[str, Any]


def event(value: Event, named: EventFields) -> None:
    head: tuple[int, str, str, str] = (value.seq, value.id, value.source, value.type)
    optional: tuple[str | None, str | None] = (value.subject, value.key)
    assert_type(value.data, Any)
    assert_type(value.attributes, Mapping[str, Any])
    Event(*head, *optional, value.data, value.attributes)
    Event(**named)


def delivery(value: Delivery, named: EventFields) -> Event:
    lease: tuple[int, bool, int | None] = (value.delivery, value.maybe_redelivered, value.fencing)
    assert_type(value.body, bytes)
    Delivery(1, "id", "source", "type", None, None, None, {}, b"", *lease)
    return Delivery(**named, body=b"", delivery=1, maybe_redelivered=False, fencing=None)


@dataclass(frozen=True)
class DerivedDelivery(Delivery):
    tenant: str


def gap(value: Gap) -> None:
    fields: tuple[int | None, int | None, bool] = (value.first, value.last, value.channel_remade)
    Gap()
    Gap(*fields)
    Gap(first=1, last=2, channel_remade=True)


def errors(error: AqueductError, unknown: OutcomeUnknown, after: float | timedelta) -> None:
    texts: tuple[str, str, str] = (error.code, error.message, error.hint)
    answer: tuple[int | None, Sequence[Any]] = (error.status, error.results)
    assert_type(unknown.ids, Sequence[str])
    assert_type(Retry(after).after, float)
    refusals: list[AqueductError] = [
        AqueductError("code", "message"),
        AqueductError(*texts, *answer),
        AqueductError(code="code", message="message", hint="hint", status=400, results=[]),
        OutcomeUnknown("code", "message"),
        OutcomeUnknown(*texts, *answer),
        OutcomeUnknown(code="code", message="message", hint="hint", status=400, results=[]),
    ]
    _: list[Exception] = [*refusals, GiveUp(), GiveUp("reason"), Retry(after=after)]
