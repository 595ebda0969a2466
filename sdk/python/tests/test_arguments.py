"""Options and values, as programs really give them."""

import asyncio
import dataclasses
import enum
import itertools
import time
import uuid
from collections.abc import Iterator
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from typing import Any

import pydantic
import pytest
from conftest import Cluster

from aqueduct_client import AqueductError, Client, Delivery, NewEvent

SOMETIME = datetime(2031, 2, 3, 4, 5, 6, tzinfo=timezone.utc)


def test_none_means_absent(cluster: Cluster, channel: str) -> None:
    options = dict.fromkeys(field.name for field in dataclasses.fields(NewEvent)[1:])
    got: list[Delivery] = []
    with Client(cluster.urls, **cluster.access, timeout=None) as client:
        client.ensure_channel(channel, qos={"ack_wait": None}, update=None)
        client.ensure_proxy(channel, "p", qos=None, start=None, types=None, filter=None)
        client.publish(channel, 1, **options)
        client.publish_batch(channel, [NewEvent(2, **options), NewEvent(3, id=None)])
        client.publish(channel, 4, attributes={"type": None, "region": None})
        client.work(channel, "p", got.append, concurrency=None, job_timeout=None, until_empty=True)
    assert [(of.data, of.type) for of in got] == [(n, "event") for n in (1, 2, 3, 4)]


def test_a_number_is_an_id(client: Client, channel: str) -> None:
    assert client.publish(channel, 1, id=17, key=5).id == 17
    assert client.publish(channel, 1, id="17", key="5").duplicate


@pytest.mark.parametrize(
    "options",
    [
        {"id": uuid.uuid4},
        {"id": object()},
        {"id": False},
        {"id": float("nan")},
        {"id": Decimal("nan")},
        {"id": ("order", object())},
        {"id": memoryview(b"a")},
        {"id": itertools.count()},
        {"id": pydantic.SecretStr("a")},
        {"key": object()},
        {"delay": "5"},
        {"delay": SOMETIME},
        {"delay": SOMETIME.timestamp()},
        {"delay": float("nan")},
        {"at": SOMETIME.replace(tzinfo=None)},
        {"at": SOMETIME, "delay": 1},
        {"expires_in": 0},
        {"expires_in": -5},
        {"expires_in": 5, "delay": 5},
        {"typ": "x"},
        {"data": float("nan")},
        {"data": {"set": {1}}},
        {"data": iter([1])},
        {"data": [NewEvent(1)]},
        *(
            {"data": [{key: 1, text: 2}]}
            for key, text in [(1, "1"), (None, "null"), (True, "true")]
        ),
        {"data": {-1e30: 1, "-1e+30": 2}},
        {"data": {1: Decimal(1), "1": 2}},
        {"data": {SOMETIME.date(): 1, "2031-02-03": 2}},
        {"data": pydantic.RootModel[Any]({"in": [{1: 1, "1": 2}]})},
        {"data": pydantic.RootModel[dict]({"in": [float("inf")]})},
        {"data": pydantic.RootModel[dict]({"in": {1, float("nan")}})},
        {"attributes": {1: "a", "1": "b"}},
    ],
)
def test_what_would_lose_or_change_an_event_is_refused(
    client: Client, options: dict[str, Any]
) -> None:
    with pytest.raises((TypeError, ValueError)):
        client.publish("nowhere", **{"data": 1, **options})


def test_a_handler_that_cannot_run_a_job_is_refused(client: Client, channel: str) -> None:
    def generator(delivery: Delivery) -> Iterator[Delivery]:
        yield delivery

    client.publish(channel, 1)
    for handler in (generator, None, lambda: 1, lambda delivery: generator(delivery)):
        with pytest.raises(TypeError):
            client.work(channel, "p", handler)
    assert sum(client.backlog(channel, "p")) == 1


def test_no_job_is_acknowledged_whose_work_an_async_handler_only_returned(
    client: Client, channel: str
) -> None:
    done = []

    async def send(delivery: Delivery) -> None:
        done.append(delivery.data)

    async def forgets_await(delivery: Delivery) -> object:
        return send(delivery)

    async def returns_generator(delivery: Delivery) -> object:
        return (delivery for _ in range(1))

    client.publish(channel, 1)
    with pytest.raises(TypeError):
        client.work(channel, "p", returns_generator)
    client.work(channel, "p", forgets_await, until_empty=True)
    assert done == [1]
    with pytest.raises(TypeError):
        client.publish(channel, NewEvent(1, key="lost"))


def test_values_keep_their_meaning(cluster: Cluster, channel: str) -> None:
    class Order(pydantic.BaseModel):
        placed: datetime = pydantic.Field(serialization_alias="placedAt")

    @dataclasses.dataclass
    class Line:
        price: Decimal
        tags: set[str]

    colour = enum.Enum("Colour", {"RED": "red"})
    some_id = uuid.uuid4()
    amounts = [Decimal("99999999999999.99"), Decimal("987654321.12345678"), 0.1 + 0.2, 1e-320]
    pairs = [
        (amounts, amounts),
        ({1: {"1": 2}, "2": 3}, {"1": {"1": 2}, "2": 3}),
        (SOMETIME, "2031-02-03T04:05:06+00:00"),
        ({some_id: date(2031, 2, 3), 1: colour.RED}, {str(some_id): "2031-02-03", "1": "red"}),
        ([Order(placed=SOMETIME)], [{"placedAt": "2031-02-03T04:05:06Z"}]),
        (pydantic.RootModel[dict]({"in": range(2), "no": None}), {"in": [0, 1], "no": None}),
        (Line(Decimal("2.5"), {"a"}), {"price": 2.5, "tags": ["a"]}),
    ]
    got: list[Delivery] = []
    with Client(cluster.urls, **cluster.access, json_default=sorted) as client:
        client.publish_batch(channel, [NewEvent(sent) for sent, _ in pairs])
        client.work(channel, "p", got.append, until_empty=True)
    assert [delivery.data for delivery in got] == [arrived for _, arrived in pairs]


def test_a_stream_selects_by_the_value_of_an_enum(client: Client, channel: str) -> None:
    kind = enum.Enum("Kind", {"PLACED": "order.placed"}, type=str).PLACED
    client.publish(channel, 1, type=kind)
    client.publish(channel, 2, type="last")
    assert next(client.stream(channel, start="all", types=[kind, "last"])).data == 1


def test_an_enum_of_text_is_its_value_in_every_name_and_option(
    client: Client, channel: str
) -> None:
    def member(value: Any) -> Any:
        return enum.Enum("Some", {"NAME": value}, type=type(value)).NAME

    name = member(channel)
    a = member("a")
    selection = {"start": member("all"), "types": a, "filter": member("id = 'a'")}
    options = dict.fromkeys(["id", "key", "type", "source", "subject"], a)
    client.publish(name, a, **options, attributes={a: a}, content_type=member("text/plain"))
    client.ensure_proxy(name, a, qos={member("ack_wait"): member("9s")}, **selection)
    got = [next(client.stream(name, **selection))]
    client.work(name, "a", got.append, until_empty=True)
    assert [{getattr(of, field) for field in [*options, "data"]} for of in got] == [{"a"}] * 2
    assert got[1].attributes["a"] == "a"
    for given, text in [(member(7), "7"), (enum.Enum("Plain", "A").A, "Plain.A")]:
        client.publish(channel, 1, id=given)
        assert client.publish(channel, 1, id=text).duplicate


def test_json_default_does_not_hide_a_forgotten_await(cluster: Cluster, channel: str) -> None:
    pending = asyncio.sleep(0)
    client = Client(cluster.urls, **cluster.access, json_default=str)
    with client, pytest.raises(TypeError, match="await it"):
        client.publish(channel, {"user": pending})
    pending.close()


def test_an_event_starts_at_its_time(client: Client, channel: str) -> None:
    at = datetime.now(timezone(timedelta(hours=-7))) + timedelta(seconds=3)
    client.publish(channel, 1, at=at)
    assert client.backlog(channel, "p").delayed == 1
    began: list[float] = []
    client.work(channel, "p", lambda _: began.append(time.time()), until_empty=True)
    assert len(began) == 1 and began[0] > at.timestamp() - 0.1


def test_update_changes_the_settings_that_are_given(
    cluster: Cluster, client: Client, channel: str
) -> None:
    for name in ("a", "b"):
        settings = {"qos": {"max_deliveries": ord(name)}, "types": name, "filter": f"id = '{name}'"}
        with pytest.raises(AqueductError, match="proxy_exists"):
            client.ensure_proxy(channel, "p", **settings)
        client.ensure_proxy(channel, "p", **settings, update=True)
        client.ensure_proxy(channel, "p", **settings)
    client.ensure_proxy(channel, "p", types=[], filter="", update=True)
    report = cluster.api("GET", f"{channel}/proxies/p")
    assert (report["ack_wait_ms"], report["types"], report["filter"]) == (2000, [], None)
    client.ensure_channel(channel, qos={"history_age": "1h"}, update=True)
    client.ensure_channel(channel, qos={"history_age": "1h"})


def test_a_delivery_is_made_from_its_data() -> None:
    delivery = Delivery(data={"at": SOMETIME.date()}, delivery=3)
    assert (delivery.data, delivery.body) == ({"at": "2031-02-03"}, b'{"at":"2031-02-03"}')
    assert (delivery.delivery, delivery.type) == (3, "event")
