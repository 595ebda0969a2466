"""Time limits, cancellations, dropped clients, and the process around a worker."""

import asyncio
import gc
import os
import signal
import threading
import time
from concurrent.futures import CancelledError, ThreadPoolExecutor

import pytest
from conftest import SOON, Cluster, python, working

from aqueduct_client import AsyncClient, Client, Delivery, NewEvent

PRELUDE = """
import multiprocessing, os, signal, sys, threading, time
from aqueduct_client import Client
client = Client(os.environ["NODE_URLS"], os.environ["TOKEN"], ca=os.environ["CA_FILE"])
work = lambda handler, **options: client.work(sys.argv[1], "p", handler, **options)
"""


def pull(cluster: Cluster, channel: str, seconds: int) -> list[object]:
    """What another worker would get within that time."""
    path = f"{channel}/proxies/p/pull"
    return cluster.api("POST", path, json={"wait_ms": 1000 * seconds})["deliveries"]


@pytest.mark.parametrize("kind", ["thread", "async"])
def test_a_job_fails_at_its_time_limit(
    client: Client, channel: str, kind: str, caplog: pytest.LogCaptureFixture
) -> None:
    client.publish_batch(channel, map(NewEvent, ["hangs once", "quick"]))
    calls: list[tuple[str, int]] = []
    release = threading.Event()

    def hangs(delivery: Delivery) -> bool:
        calls.append((delivery.data, delivery.delivery))
        return len(calls) == 1

    async def on_loop(delivery: Delivery) -> None:
        if hangs(delivery):
            await asyncio.Event().wait()

    handler = on_loop if kind == "async" else lambda job: hangs(job) and release.wait(SOON)
    client.work(channel, "p", handler, job_timeout=0.3, until_empty=True)
    assert calls == [("hangs once", 1), ("quick", 1), ("hangs once", 2)]
    assert ("is cancelled" if kind == "async" else "still runs") in caplog.text
    release.set()


@pytest.mark.parametrize(
    "ending",
    [
        "cancel",
        pytest.param("end of the loop", marks=pytest.mark.slow),
        pytest.param("close", marks=pytest.mark.slow),
    ],
)
def test_a_handler_that_still_runs_keeps_its_lease(
    cluster: Cluster, client: Client, channel: str, ending: str
) -> None:
    client.publish(channel, 1)
    began = threading.Event()
    taken_meanwhile: list[object] = []

    def handle(_: Delivery) -> None:
        began.set()
        taken_meanwhile.extend(pull(cluster, channel, 3))

    async def main() -> None:
        async with AsyncClient(cluster.urls, **cluster.access) as other:
            worker = asyncio.create_task(other.work(channel, "p", handle))
            await asyncio.to_thread(began.wait, SOON)
            if ending == "cancel":
                worker.cancel()
                await asyncio.wait([worker])
                assert worker.cancelled()

    if ending == "close":
        with ThreadPoolExecutor(1) as pool, pytest.raises(CancelledError):
            blocked = pool.submit(client.work, channel, "p", handle)
            assert began.wait(SOON)
            client.close()
            blocked.result()
    else:
        asyncio.run(main())
    assert (taken_meanwhile, cluster.api("GET", f"{channel}/proxies/p")["acked"]) == ([], 1)


def test_a_cancelled_handler_is_logged_and_its_event_comes_again(
    cluster: Cluster, client: Client, channel: str, caplog: pytest.LogCaptureFixture
) -> None:
    client.ensure_proxy(channel, "p", qos={"ack_wait": "1h"}, update=True)
    client.publish(channel, 1)

    async def main() -> None:
        async def handle(_: Delivery) -> None:
            worker.cancel()
            await asyncio.Event().wait()

        async with AsyncClient(cluster.urls, **cluster.access) as other:
            worker = asyncio.create_task(other.work(channel, "p", handle))
            await asyncio.wait([worker])

    asyncio.run(main())
    assert "CancelledError" in caplog.text
    assert len(pull(cluster, channel, 30)) == 1


def test_a_handler_that_blocks_the_event_loop_keeps_its_lease(
    cluster: Cluster, client: Client, channel: str
) -> None:
    client.publish(channel, 1)
    taken_meanwhile: list[object] = []

    async def handle(_: Delivery) -> None:
        taken_meanwhile.extend(pull(cluster, channel, 3))

    other = AsyncClient(cluster.urls, **cluster.access)
    asyncio.run(other.work(channel, "p", handle, until_empty=True))
    assert taken_meanwhile == []


def test_one_handler_keeps_to_one_thread_and_each_job_runs_once(
    cluster: Cluster, client: Client, channel: str
) -> None:
    client.publish_batch(channel, map(NewEvent, range(1000)))
    threads: list[int] = []
    with working(client, channel, "p", lambda _: threads.append(threading.get_ident())):
        cluster.until(lambda: len(threads) >= 50)
    assert len(set(threads)) == 1
    client.work(channel, "p", lambda _: threads.append(0), concurrency=64, until_empty=True)
    assert len(threads) == cluster.api("GET", f"{channel}/proxies/p")["acked"] == 1000


@pytest.mark.filterwarnings("error::pytest.PytestUnraisableExceptionWarning")
def test_dropped_clients_and_streams_leave_nothing(cluster: Cluster, channel: str) -> None:
    def in_use() -> int:
        gc.collect()
        return threading.active_count() + len(os.listdir("/dev/fd"))

    async def on_loop(before: int) -> None:
        for _ in range(10):
            await AsyncClient(cluster.urls, **cluster.access).publish(channel, 1)
            async for _ in AsyncClient(cluster.urls, **cluster.access).stream(channel, start="all"):
                break
            dropped = Client(cluster.urls, **cluster.access)
            await asyncio.to_thread(dropped.work, channel, "p", asyncio_handler, until_empty=True)
        del dropped
        # The event loop and its executor have files and a thread of their own.
        await asyncio.to_thread(cluster.until, lambda: in_use() <= before + 5)

    async def asyncio_handler(_: Delivery) -> None:
        pass

    before = in_use()
    for _ in range(10):
        Client(cluster.urls, **cluster.access).publish(channel, 1)
        for _ in Client(cluster.urls, **cluster.access).stream(channel, start="all"):
            break
    asyncio.run(on_loop(before))
    cluster.until(lambda: in_use() <= before)


def test_the_programs_own_signal_handler_keeps_working(client: Client, channel: str) -> None:
    script = """
signal.signal(signal.SIGTERM, lambda *_: sys.exit(print("own handler")))
work(lambda _: print("began") or sys.stdin.readline())"""
    client.publish(channel, 1)
    with python("-c", PRELUDE + script, channel) as process:
        assert process.stdout.readline() == "began\n"
        process.send_signal(signal.SIGTERM)
        assert process.stdout.readline() == "own handler\n"
        assert (process.communicate("\n", SOON)[0], process.returncode) == ("", 0)
    assert client.backlog(channel, "p") == (0, 0, 0)


def test_a_child_of_a_handler_ends_at_sigterm(client: Client, channel: str) -> None:
    script = """
def handle(_):
    child = multiprocessing.get_context("fork").Process(target=time.sleep, args=[30])
    child.start()
    child.terminate()
    child.join()
    print(child.exitcode)
work(handle, until_empty=True)"""
    client.publish_batch(channel, map(NewEvent, range(5)))
    with python("-c", PRELUDE + script, channel) as process:
        assert process.communicate(timeout=SOON)[0].split() == ["-15"] * 5


def test_a_worker_outlives_the_main_thread(client: Client, channel: str) -> None:
    script = """
def handle(delivery):
    print(delivery.data)
    began.set()
began = threading.Event()
threading.Thread(target=lambda: work(handle, concurrency=4)).start()
began.wait()
threading.Thread(target=lambda: threading.main_thread().join() or print("ended")).start()"""
    client.publish(channel, 0)
    with python("-c", PRELUDE + script, channel) as process:
        assert [process.stdout.readline() for _ in range(2)] == ["0\n", "ended\n"]
        client.publish(channel, 1)
        assert process.stdout.readline() == "1\n"


def test_a_worker_in_a_daemon_thread_finishes_its_job_at_exit(client: Client, channel: str) -> None:
    script = """
began = threading.Event()
threading.Thread(target=work, args=[lambda _: began.set() or time.sleep(1)], daemon=True).start()
began.wait()"""
    client.publish(channel, 0)
    began = time.monotonic()
    with python("-c", PRELUDE + script, channel) as process:
        assert process.wait(SOON) == 0
    assert client.backlog(channel, "p") == (0, 0, 0) and time.monotonic() > began + 1


def test_a_process_whose_event_loop_has_stopped_exits(client: Client, channel: str) -> None:
    script = """
import asyncio
from aqueduct_client import AsyncClient
async def handle(_):
    loop.stop()
    await asyncio.Event().wait()
other = AsyncClient(os.environ["NODE_URLS"], os.environ["TOKEN"], ca=os.environ["CA_FILE"])
loop = asyncio.new_event_loop()
worker = loop.create_task(other.work(sys.argv[1], "p", handle))
loop.run_forever()"""
    client.publish(channel, 0)
    with python("-c", PRELUDE + script, channel) as process:
        assert process.wait(SOON) == 0
    assert client.backlog(channel, "p").leased == 0


def test_a_client_works_after_gevent_has_patched_a_fork(client: Client, channel: str) -> None:
    script = """
client.publish(sys.argv[1], "before")
if os.fork() == 0:
    import gevent.monkey
    gevent.monkey.patch_all()
    print(client.publish(sys.argv[1], "after").seq)
else:
    os.wait()"""
    with python("-W", "ignore", "-c", PRELUDE + script, channel) as process:
        assert process.communicate(timeout=SOON)[0] == "2\n"


def test_a_signal_handler_may_call_the_one_that_it_found(client: Client, channel: str) -> None:
    script = """
import asyncio
from aqueduct_client import AsyncClient
other = AsyncClient(os.environ["NODE_URLS"], os.environ["TOKEN"], ca=os.environ["CA_FILE"])
async def install(_):
    found = signal.getsignal(signal.SIGTERM)
    signal.signal(signal.SIGTERM, lambda *arguments: print("own") or found(*arguments))
asyncio.run(other.work(sys.argv[1], "p", install, until_empty=True))
client.publish(sys.argv[1], 1)
work(lambda _: os.kill(os.getpid(), signal.SIGTERM))"""
    client.publish(channel, 0)
    with python("-c", PRELUDE + script, channel) as process:
        assert (process.communicate(timeout=SOON)[0], process.returncode) == ("own\n", 0)
