"""Concurrent publishes share requests, and each keeps its own outcome."""

import asyncio
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import SOON, Cluster
from gateway import Gateway

from aqueduct_client import Accepted, AqueductError, AsyncClient, Client, OutcomeUnknown


def test_threads_share_requests(cluster: Cluster, channel: str) -> None:
    with Gateway(cluster) as gateway, Client(gateway.url, gateway.token) as client:
        gateway.seconds_per_piece = 0.05
        with ThreadPoolExecutor(64) as pool:
            accepted = list(pool.map(lambda n: client.publish(channel, n), range(640)))
    assert len(gateway.requests) < 160
    listed = cluster.api("GET", f"{channel}/events?max=1000")["events"]
    stored = {entry["event"]["data"]: (entry["event"]["id"], entry["seq"]) for entry in listed}
    assert stored == {n: (one.id, one.seq) for n, one in enumerate(accepted)}


def test_a_burst_to_many_channels_has_few_connections(cluster: Cluster) -> None:
    async def burst(client: AsyncClient) -> list[object]:
        calls = (client.publish(f"none{n}", n) for n in range(300))
        return await asyncio.gather(*calls, return_exceptions=True)

    with Gateway(cluster) as gateway:
        gateway.own_status = lambda _: 413
        errors = asyncio.run(burst(AsyncClient(gateway.url, gateway.token)))
    assert {error.status for error in errors} == {413}
    assert len(gateway.clients) <= 64


def test_a_refused_or_cancelled_event_leaves_its_neighbours_alone(
    cluster: Cluster, client: Client
) -> None:
    # Without remembered ids, a neighbour that is sent twice is stored twice.
    client.ensure_channel("neighbours", qos={"dedup_window": 0})
    odd = {
        10: {"attributes": {"not a name": [1]}},
        20: {"subject": "x" * 100_000},
        30: {"subject": "for the gateway"},
    }

    async def main(gateway: Gateway) -> list[object]:
        async with AsyncClient(gateway.url, gateway.token) as sender:
            calls = [sender.publish("neighbours", n, **odd.get(n, {})) for n in range(60)]
            tasks = [asyncio.create_task(call) for call in calls]
            await asyncio.sleep(0)
            tasks[0].cancel()  # while it sends
            tasks[40].cancel()  # while it waits
            return await asyncio.gather(*tasks, return_exceptions=True)

    with Gateway(cluster) as gateway:
        gateway.own_status = lambda body: 413 if b"for the gateway" in body else None
        outcomes = asyncio.run(main(gateway))
    assert [outcomes[n].status for n in odd] == [400, 413, 413]
    assert all(type(outcomes[n]) is AqueductError for n in odd)
    others = [n for n in range(1, 60) if n not in (*odd, 40)]
    assert all(isinstance(outcomes[n], Accepted) for n in others)
    listed = cluster.api("GET", "neighbours/events")["events"]
    assert sorted(entry["event"]["data"] for entry in listed) == others


def test_a_channel_takes_what_it_has_room_for(cluster: Cluster, client: Client) -> None:
    client.ensure_channel("narrow", qos={"max_queue_length": 10})
    client.ensure_proxy("narrow", "p")

    async def main() -> list[object]:
        async with AsyncClient(cluster.urls, **cluster.access, timeout=3) as sender:
            calls = (sender.publish("narrow", n) for n in range(40))
            return await asyncio.gather(*calls, return_exceptions=True)

    errors = [outcome for outcome in asyncio.run(main()) if not isinstance(outcome, Accepted)]
    assert [(type(error), error.code) for error in errors] == [(AqueductError, "channel_full")] * 30
    assert client.backlog("narrow", "p") == (10, 0, 0)


def test_each_caller_keeps_its_own_deadline(cluster: Cluster, channel: str) -> None:
    answer = threading.Event()

    def wait_for_failure(client: Client) -> float:
        began = time.monotonic()
        with pytest.raises(OutcomeUnknown):
            client.publish(channel, 1)
        return time.monotonic() - began

    with Gateway(cluster) as gateway, Client(gateway.url, gateway.token, timeout=1) as client:
        gateway.own_status = lambda _: answer.wait(SOON) and 502
        with ThreadPoolExecutor(8) as pool:
            times = list(pool.map(wait_for_failure, [client] * 16))
        answer.set()
    assert all(0.7 < taken < 2.5 for taken in times), times


def test_no_event_is_stored_twice_when_a_node_hangs_at_full_rate(
    cluster: Cluster, client: Client, channel: str
) -> None:
    """The events that the hung node has taken are repeated after more than 10,000 others."""
    hung, *others = cluster.leader_first()
    counts = {"hung": 0, "others": 0}
    end = asyncio.Event()

    async def supply(supplier: AsyncClient, name: str) -> None:
        while not end.is_set():
            await supplier.publish(channel, 1)
            counts[name] += 1

    async def until_more(name: str, count: int) -> None:
        wanted = counts[name] + count
        await asyncio.to_thread(cluster.until, lambda: counts[name] >= wanted)

    async def main() -> None:
        async with (
            AsyncClient([hung, *others], **cluster.access) as first,
            AsyncClient(others, **cluster.access) as second,
        ):
            calls = [supply(first, "hung") for _ in range(200)]
            running = asyncio.gather(*calls, *(supply(second, "others") for _ in range(2000)))
            try:
                await until_more("hung", 1000)
                assert await asyncio.to_thread(cluster.order, "pause") == "done"
                await until_more("others", 12_000)
                await until_more("hung", 1000)
            finally:
                end.set()
                await running
                cluster.order("resume")

    asyncio.run(main())
    assert client.publish(channel, "last").seq == sum(counts.values()) + 1
    assert cluster.api("GET", f"{channel}/dedup")["forgotten_early"] == 0
