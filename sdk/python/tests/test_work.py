"""Workers."""

import asyncio
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from decimal import Decimal

import pytest
from conftest import SOON, Cluster

from aqueduct_client import AsyncClient, Client, Delivery, GiveUp, NewEvent, Retry


def test_data_comes_through_unchanged(cluster: Cluster, client: Client, channel: str) -> None:
    numbers = [2**200, -(2**63) - 1, Decimal("0.1234567890123456789012"), Decimal("1e999"), 0.1]
    sent = [bytes(range(256)), b"", "", "é\r\n\u2028 😀", '{"a": 1}', None, {"n": numbers}]
    client.publish_batch(channel, map(NewEvent, sent))
    client.publish(channel, '{"a":\n1}', content_type="application/json", key="k", subject="ü")
    deep = b"[" * 5000 + b"]" * 5000
    cluster.api(
        "POST", f"{channel}/events", content=deep, headers={"Content-Type": "application/json"}
    )
    got: list[Delivery] = []
    stop = threading.Event()

    def handle(delivery: Delivery) -> None:
        got.append(delivery)
        if delivery.body == deep:
            stop.set()

    client.work(channel, "p", handle, stop=stop)
    assert [delivery.data for delivery in got[:-1]] == [*sent, {"a": 1}]
    assert (got[-2].body, got[-2].key, got[-2].subject) == (b'{"a":\n1}', "k", "ü")
    stream = client.stream(channel, start="all")
    assert [next(stream).data for _ in sent] == sent


@pytest.mark.parametrize("fault", [pytest.param("kill", marks=pytest.mark.slow), "pause"])
def test_long_jobs_run_once_although_the_leader_fails(
    cluster: Cluster, client: Client, channel: str, fault: str
) -> None:
    lease = 4
    client.ensure_proxy(channel, "slow", qos={"ack_wait": f"{lease}s"})
    client.publish_batch(channel, map(NewEvent, range(6)))
    started: list[int] = []
    finish, stop = threading.Event(), threading.Event()

    def handle(delivery: Delivery) -> None:
        started.append(delivery.data)
        finish.wait(SOON)

    with ThreadPoolExecutor(2) as pool:
        # Their free slots would take any event whose lease ends.
        workers = [
            pool.submit(client.work, channel, "slow", handle, concurrency=4, stop=stop)
            for _ in range(2)
        ]
        try:
            cluster.until(lambda: len(started) == 6)
            assert cluster.order(fault) == "done"
            outlasted = time.monotonic() + 2 * lease
            cluster.until(lambda: time.monotonic() > outlasted)
            assert cluster.order("resume") == "done"
            assert cluster.api("GET", f"{channel}/proxies/slow")["in_flight"] == 6
        finally:
            finish.set()
            stop.set()
    assert [worker.result() for worker in workers] == [None, None]
    assert sorted(started) == list(range(6))
    assert cluster.api("GET", f"{channel}/proxies/slow")["acked"] == 6


@pytest.mark.slow
def test_an_idle_worker_leaves_a_node_that_hangs(
    cluster: Cluster, client: Client, channel: str
) -> None:
    stop, others = threading.Event(), cluster.leader_first()[1:]
    with ThreadPoolExecutor(1) as pool, Client(others, **cluster.access) as supplier:
        pool.submit(client.work, channel, "p", lambda _: stop.set(), stop=stop)
        try:
            cluster.until(lambda: cluster.api("GET", f"{channel}/proxies/p")["clients"])
            assert cluster.order("pause") == "done"
            supplier.publish(channel, 1)
            assert stop.wait(15)
        finally:
            stop.set()
            cluster.order("resume")


def test_failures_back_off_and_can_be_given_up(cluster: Cluster, channel: str) -> None:
    attempts: list[tuple[int, float]] = []

    async def main() -> None:
        stop = asyncio.Event()

        async def handle(delivery: Delivery) -> None:
            attempts.append((delivery.delivery, time.monotonic()))
            if len(attempts) == 4:
                stop.set()
            raise [KeyError(), KeyError(), Retry(0.3), GiveUp("no such card")][len(attempts) - 1]

        async with AsyncClient(cluster.urls, **cluster.access) as client:
            await client.publish(channel, 1)
            await asyncio.wait_for(client.work(channel, "p", handle, stop=stop), SOON)

    asyncio.run(main())
    numbers, times = zip(*attempts, strict=True)
    assert numbers == (1, 2, 3, 4)
    assert all(times[n + 1] - times[n] >= least * 0.9 for n, least in enumerate([1, 2, 0.3]))
    letter = cluster.api("GET", f"{channel}.dead/events/1")["dead_letter"]
    assert "no such card" in letter["reason"]


def test_the_delays_of_the_proxy_replace_the_backoff(
    cluster: Cluster, client: Client, channel: str
) -> None:
    # With the default backoff, these attempts would take four minutes.
    client.ensure_proxy(channel, "quick", qos={"redelivery_delay": "10ms", "max_deliveries": 10})
    client.publish(channel, 1)
    stop = threading.Event()
    with ThreadPoolExecutor(1) as pool:
        pool.submit(client.work, channel, "quick", lambda _: sys.exit(1), stop=stop)
        try:
            cluster.until(lambda: cluster.api("GET", f"{channel}/proxies/quick")["dead_lettered"])
        finally:
            stop.set()


WORKER = """
import asyncio, os, signal, sys
from aqueduct_client import AsyncClient, Client
from aqueduct_client._source import Source

channel, kind, concurrency = sys.argv[1:]
sources, pulls = set(), []

def counted_pull(source, *arguments, pull=Source.pull):
    sources.add(source)
    pulls.append(source)
    try:
        pull(source, *arguments)
    finally:
        pulls.remove(source)

def report(*_):
    os.write(1, b"pulling\\n" if pulls or any(map(Source.is_pulling, sources)) else b"idle\\n")

Source.pull = counted_pull
signal.signal(signal.SIGUSR1, report)
access = os.environ["NODE_URLS"], os.environ["TOKEN"]

def handle(delivery):
    os.write(1, b"started\\n")
    os.read(0, 1)

async def main():
    async with AsyncClient(*access, ca=os.environ["CA_FILE"]) as client:
        work = lambda: client.work(channel, "p", handle, concurrency=int(concurrency) // 2)
        await asyncio.gather(work(), work())

if kind == "asyncio":
    asyncio.run(main())
else:
    with Client(*access, ca=os.environ["CA_FILE"]) as client:
        client.work(channel, "p", handle, concurrency=int(concurrency))
"""


def has_ended_its_pulls(worker: subprocess.Popen[bytes]) -> bool:
    assert worker.stdout
    worker.send_signal(signal.SIGUSR1)
    return worker.stdout.readline() == b"idle\n"


@pytest.mark.parametrize("kind", ["blocking", "asyncio"])
@pytest.mark.parametrize(
    ("events", "concurrency"), [(5, 2), pytest.param(2, 4, marks=pytest.mark.slow)]
)
def test_sigterm_finishes_what_has_begun_and_leaves_the_rest(
    cluster: Cluster, client: Client, channel: str, kind: str, events: int, concurrency: int
) -> None:
    client.publish_batch(channel, map(NewEvent, range(events)))
    command = [sys.executable, "-S", "-c", WORKER, channel, kind, str(concurrency)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as worker:
        try:
            assert worker.stdout
            assert [worker.stdout.readline() for _ in range(2)] == [b"started\n"] * 2
            worker.send_signal(signal.SIGTERM)
            cluster.until(lambda: cluster.api("GET", f"{channel}/proxies/p")["clients"] == 0)
            # A stopping worker repeats its last pull, which would take the event and release it.
            cluster.until(lambda: has_ended_its_pulls(worker))
            client.publish(channel, "late")
            assert (worker.communicate(b"..", SOON)[0], worker.returncode) == (b"", 0)
        finally:
            worker.kill()
    assert cluster.api("GET", f"{channel}/proxies/p")["acked"] == 2
    rest = cluster.api("POST", f"{channel}/proxies/p/pull", json={"wait_ms": 5000})["deliveries"]
    assert [pulled["delivery"] for pulled in rest] == [1] * (events - 1)


def test_a_second_ctrl_c_ends_the_process(client: Client, channel: str) -> None:
    client.publish(channel, 1)
    command = [sys.executable, "-S", "-c", WORKER, channel, "blocking", "1"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as worker:
        assert worker.stdout and worker.stdout.readline()
        # Signals that arrive together count as one.
        for _ in range(20):
            worker.send_signal(signal.SIGINT)
            with suppress(subprocess.TimeoutExpired):
                worker.wait(0.5)
                break
        assert worker.returncode == -signal.SIGINT
