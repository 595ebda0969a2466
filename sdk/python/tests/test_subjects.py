"""Subjects and schedules."""

import asyncio
import threading
import time
from datetime import timezone

import pytest
from conftest import SOON, Cluster
from gateway import Gateway

from aqueduct_client import AqueductError, AsyncClient, Client, NewEvent


def test_a_subject_is_read_replaced_and_cancelled(client: Client, channel: str) -> None:
    with pytest.raises(AqueductError, match="keep_last"):
        client.last(channel, "s")
    with pytest.raises(AqueductError, match="unknown_channel"):
        client.last("missing", "s")
    with pytest.raises(ValueError, match="URL"):
        client.cancel(channel, "..")
    qos = {"keep_last": True, "on_same_subject": "replace"}
    client.ensure_channel(channel, qos=qos, update=True)
    subject = "cart/7 ü?#%2F+"
    for data in (b"old", b"\xff"):
        client.publish(channel, data, subject=subject, delay=3600)
    event = client.last(channel, subject, wait=None, after=None)
    assert event and (event.seq, event.subject, event.data) == (2, subject, b"\xff")
    began = time.monotonic()
    assert client.last(channel, subject, wait=0.2, after=2) is None
    assert time.monotonic() - began >= 0.2
    assert client.cancel(channel, subject) == (2, 2, False, ())
    assert client.cancel(channel, subject) == (None, None, False, ())
    assert client.last(channel, subject) is None
    assert not any(client.backlog(channel, "p"))


def test_a_due_event_is_cancelled_only_with_pending(client: Client, channel: str) -> None:
    client.ensure_channel(channel, qos={"on_same_subject": "keep_latest"}, update=True)
    client.publish(channel, 1, subject="s")
    assert client.cancel(channel, "s").pending == (1,)
    assert client.cancel(channel, "s", pending=True).cancelled == 1


def test_subjects_are_listed_across_pages(client: Client, channel: str) -> None:
    client.ensure_channel(channel, qos={"keep_last": True}, update=True)
    client.publish_batch(channel, [NewEvent(n, subject=str(n)) for n in range(1000)])
    client.publish_batch(channel, [NewEvent(n, subject=str(n), type="late") for n in (1000, 0)])
    assert [event.data for event in client.subjects(channel)] == [*range(1, 1001), 0]
    selected = client.subjects(channel, types="late", filter="subject LIKE '1%'")
    assert [event.data for event in selected] == [1000]


def test_callers_that_wait_have_connections_of_their_own(cluster: Cluster) -> None:
    count = 70
    all_arrived = threading.Barrier(count, timeout=5)

    def answer_together(_: bytes) -> int:
        all_arrived.wait()
        return 200

    async def run(url: str) -> None:
        async with AsyncClient(url) as client:
            assert all(await asyncio.gather(*(client.last("c", "s", wait=2) for _ in range(count))))

    with Gateway(cluster) as gateway:
        gateway.own_page = b'{"seq": 1, "event": {}}'
        gateway.own_status = answer_together
        asyncio.run(run(gateway.url))


def test_the_async_client_lists_and_cancels(cluster: Cluster, channel: str) -> None:
    async def run() -> None:
        async with AsyncClient(cluster.urls, **cluster.access) as client:
            await client.ensure_channel(channel, qos={"keep_last": True}, update=True)
            await client.transact([(channel, NewEvent(1, subject="s"))])
            assert [event.subject async for event in client.subjects(channel)] == ["s"]
            assert (await client.cancel(channel, "s")).forgotten == 1

    asyncio.run(run())


def test_a_schedule_is_replaced_fires_and_is_removed(
    cluster: Cluster, client: Client, channel: str
) -> None:
    client.ensure_channel(channel, qos={"keep_last": True}, update=True)
    with pytest.raises(TypeError, match="no `delay`"):
        client.ensure_schedule(channel, "tick", "@daily", delay=1)
    with pytest.raises(AqueductError, match="bad_request"):
        client.ensure_schedule(channel, "tick", "0 0 30 2 *")
    for zone in ("Europe/Berlin", timezone.utc):
        client.ensure_schedule(channel, "tick", "@yearly", zone=zone, no_overlap=True)
        report = cluster.api("GET", f"{channel}/schedules/tick")
        assert report["zone"] == str(zone) and report["no_overlap"]

    async def run() -> None:
        async with AsyncClient(cluster.urls, **cluster.access) as own:
            await own.ensure_schedule(channel, "tick", "@every 1s", [2**70], subject="s", id=None)
            event = await own.last(channel, "s", wait=SOON)
            assert event and event.data == [2**70] and event.id.startswith("tick@")
            await own.remove_schedule(channel, "tick")

    asyncio.run(run())
    assert not cluster.has(f"{channel}/schedules/tick")
    client.remove_schedule(channel, "tick")
