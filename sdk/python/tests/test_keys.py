"""The events of a key, and expected versions."""

import asyncio
import uuid
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from conftest import Cluster

from aqueduct_client import (
    AqueductError,
    AsyncClient,
    Client,
    EventsMissing,
    NewEvent,
    VersionConflict,
    _keys,
)


@pytest.fixture
def indexed(client: Client) -> str:
    name = f"c{uuid.uuid4().hex}"
    client.ensure_channel(name, qos={"index_keys": True, "retention": "forever"})
    return name


def test_an_event_is_published_only_at_the_expected_version(client: Client, indexed: str) -> None:
    key = "order/7 ü?#%2F+"
    assert client.key_version(indexed, key) == 0
    assert client.publish(indexed, "opened", key=key, expect=0, id="a").seq == 1
    assert client.publish(indexed, "opened", key=key, expect=0, id="a").duplicate
    with pytest.raises(VersionConflict) as conflict:
        client.publish(indexed, "opened again", key=key, expect=0)
    assert conflict.value.version == client.key_version(indexed, key) == 1
    with pytest.raises(VersionConflict):
        client.transact(
            [(indexed, NewEvent(1, key="other"), 0), (indexed, NewEvent(2, key=key), 7)]
        )
    assert client.key_version(indexed, "other") == 0
    with pytest.raises(AqueductError, match="needs a key"):
        client.publish(indexed, 1, expect=0)
    with pytest.raises(AqueductError, match="index_keys"):
        client.key_version("default", key)
    with pytest.raises(TypeError, match="expect"):
        client.publish(indexed, 1, key=key, expect=True)


def test_one_of_the_writers_that_race_wins(client: Client, indexed: str) -> None:
    def write(n: int) -> bool:
        try:
            return bool(client.publish(indexed, n, key="k", expect=0))
        except VersionConflict:
            return False

    with ThreadPoolExecutor(8) as pool:
        assert sum(pool.map(write, range(8))) == 1


def test_a_keys_events_are_listed_across_pages(
    cluster: Cluster, client: Client, indexed: str
) -> None:
    for _ in range(3):
        client.publish_batch(indexed, [NewEvent(n, key=str(n % 2)) for n in range(1000)])
    assert [event.seq for event in client.key_events(indexed, "0")] == [*range(1, 3000, 2)]

    async def newest() -> list[int]:
        async with AsyncClient(cluster.urls, **cluster.access) as other:
            version = await other.key_version(indexed, "1")
            await other.publish(indexed, 0, key="1", expect=version)
            return [event.seq async for event in other.key_events(indexed, "1", after=2998)]

    assert asyncio.run(newest()) == [3000, 3001]


def test_lost_and_trimmed_events_are_reported_after_the_others(
    client: Client, indexed: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    for _ in range(2):
        client.publish_batch(indexed, [NewEvent(n, key="k") for n in range(600)])
    read = _keys._page
    changes = [{"lost": [{"first": 7, "last": 8}]}, {"history_start": 1003}]

    async def with_gaps(*arguments: Any) -> Any:
        return await read(*arguments) | changes.pop(0)

    monkeypatch.setattr(_keys, "_page", with_gaps)
    listed: list[Any] = []
    with pytest.raises(EventsMissing, match="events 7 to 8 and later") as missing:
        listed.extend(client.key_events(indexed, "k"))
    assert (len(listed), missing.value.ranges) == (1200, [(7, 8), (1001, 1002)])


def test_events_that_were_trimmed_after_a_version_are_reported(client: Client) -> None:
    name = f"c{uuid.uuid4().hex}"
    client.ensure_channel(name, qos={"index_keys": True, "history_events": 2})
    client.publish_batch(name, [NewEvent(n, key="k") for n in range(5)])
    listed: list[Any] = []
    with pytest.raises(EventsMissing) as missing:
        listed.extend(client.key_events(name, "k", after=1))
    assert ([event.seq for event in listed], missing.value.ranges) == ([4, 5], [(2, 3)])
    assert list(client.key_events(name, "k", after=3)) == listed
    assert list(client.key_events(name, "k")) == listed
