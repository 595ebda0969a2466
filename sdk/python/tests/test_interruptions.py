"""How a handler learns of a cancellation, a lost lease, its timeout and a stop."""

import asyncio
import copy
import dataclasses
import pickle
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import SOON, Cluster, working
from gateway import Gateway

from aqueduct_client import Client, Delivery, JobFailed, NewEvent, _rules
from aqueduct_client.testing import AsyncMemoryClient, MemoryClient


@pytest.mark.parametrize("fault", [pytest.param("kill", marks=pytest.mark.slow), "pause"])
def test_a_cancellation_reaches_its_handler_within_five_seconds_of_a_failover(
    cluster: Cluster, client: Client, channel: str, fault: str
) -> None:
    queue = client.queue(f"q{uuid.uuid4().hex}", keep_results="1d")
    sent = queue.enqueue(1)
    began = threading.Event()
    stop = threading.Event()
    told = []

    def export(job: Delivery) -> str:
        job.publish(channel, "finished")
        began.set()
        job.cancelled.wait(SOON)
        told.append((job.interruption, time.monotonic()))
        stop.set()
        return "done"

    # The worker is at the leader, and the caller at the other nodes.
    with ThreadPoolExecutor(1) as pool, Client(cluster.leader_first()[1:], **cluster.access) as web:
        worker = pool.submit(queue.work, export, stop=stop, stop_timeout=0)
        own = web.queue(queue.name, keep_results="1d")
        try:
            own.ensure()
            assert began.wait(SOON)
            assert cluster.order(fault) == "done"
            assert own.cancel(sent.id) in ("running", "ended")  # "ended" answers a repeat
            cancelled = time.monotonic()
            assert stop.wait(SOON)
        finally:
            stop.set()
            cluster.order("resume")
        worker.result(SOON)
        [(interruption, at)] = told
        assert interruption == "cancelled" and at - cancelled < 5
        assert web.backlog(channel, "p") == own.backlog() == (0, 0, 0)
        with pytest.raises(JobFailed):
            own.result(sent)


def test_a_handler_learns_of_a_lost_lease_and_its_job_is_not_acknowledged(
    cluster: Cluster, client: Client, channel: str
) -> None:
    client.publish(channel, 1)
    seen = []

    def handle(job: Delivery) -> None:
        if job.delivery == 1:
            cluster.api("POST", f"{channel}/proxies/p/jobs/retry", json={"seqs": [job.seq]})
            job.cancelled.wait(SOON)
        seen.append(job.interruption)

    client.work(channel, "p", handle, interrupt=True, until_empty=True)
    assert seen == ["lease_lost", None]


def test_a_cancelled_job_keeps_its_place_and_reports_no_error(
    cluster: Cluster, caplog: pytest.LogCaptureFixture
) -> None:
    client = MemoryClient()
    queue = client.queue("exports")
    queue.enqueue_batch(map(NewEvent, ["unwanted", "next"]))
    seen = []

    def export(job: Delivery) -> None:
        if job.data == "unwanted":
            seen.append(queue.cancel(job.id))
            job.cancelled.wait(SOON)
            seen.extend([job.interruption, queue.backlog()])
            raise InterruptedError
        seen.append(job.data)

    queue.work(export, until_empty=True)
    assert seen == ["running", "cancelled", (1, 0, 0), "next"]
    cluster.until(lambda: "is cancelled" in caplog.text)  # the handler is told first
    assert [record.levelname for record in caplog.records] == ["WARNING"]


def test_a_cancelled_job_publishes_nothing_although_its_handler_is_not_told() -> None:
    client = MemoryClient()
    queue = client.queue("exports")
    queue.enqueue(1)

    def export(job: Delivery) -> None:
        job.publish("default", queue.cancel(job.id))

    queue.work(export, interrupt=False, until_empty=True)
    assert client.events("default") == client.dead_letters("exports") == []


def test_a_cancelled_handler_that_hangs_loses_its_place_at_its_timeout() -> None:
    queue = MemoryClient().queue("exports")
    queue.enqueue_batch(map(NewEvent, ["hangs", "next"]))
    next_ran = threading.Event()

    def export(job: Delivery) -> None:
        if job.data == "hangs":
            queue.cancel(job.id)
            next_ran.wait(SOON)
        else:
            next_ran.set()

    began = time.monotonic()
    queue.work(export, job_timeout=0.5, until_empty=True)
    assert next_ran.is_set() and 0.5 <= time.monotonic() - began < SOON


def test_a_cancellation_cancels_an_async_handler() -> None:
    queue = AsyncMemoryClient().queue("exports")
    seen = []

    async def export(job: Delivery) -> None:
        await queue.cancel(job.id)
        try:
            await asyncio.sleep(SOON)
        except asyncio.CancelledError:
            seen.append((job.interruption, job.cancelled.is_set()))
            raise

    async def main() -> None:
        await queue.enqueue(1)
        await queue.work(export, until_empty=True)

    asyncio.run(main())
    assert seen == [("cancelled", True)]


def test_a_handler_that_returns_at_its_timeout_has_failed() -> None:
    client = MemoryClient()
    queue = client.queue("exports", qos={"max_deliveries": 1})
    queue.enqueue(1)
    jobs: list[Delivery] = []
    queue.work(
        lambda job: jobs.append(job) or job.cancelled.wait(SOON), job_timeout=0.1, until_empty=True
    )
    assert jobs[0].interruption == "timeout"
    assert "took more than 0.1 s" in client.dead_letters("exports")[0].reason


@pytest.mark.parametrize("handler", ["returns", "raises", "hangs"])
def test_a_stop_gives_jobs_back_without_a_failed_attempt(
    client: Client, channel: str, handler: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_rules, "INTERRUPTION_GRACE", 0.3 if handler == "hangs" else SOON)
    client.ensure_proxy(channel, "q", qos={"max_deliveries": 1, "ack_wait": "1h"})
    client.publish(channel, 1)
    stop = threading.Event()
    finish = threading.Event()
    jobs: list[Delivery] = []

    def handle(job: Delivery) -> None:
        jobs.append(job)
        job.publish(channel, "follow-up")
        stop.set()
        (finish if handler == "hangs" else job.cancelled).wait(SOON)
        if handler == "raises":
            raise InterruptedError

    client.work(channel, "q", handle, stop=stop, stop_timeout=0.1)
    finish.set()
    assert ([job.interruption for job in jobs], client.backlog(channel, "q")) == (
        ["stop"],
        (1, 0, 0),
    )


def test_a_cancelled_handler_that_hangs_delays_a_stop_only_briefly(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(_rules, "INTERRUPTION_GRACE", 0.1)
    queue = AsyncMemoryClient().queue("exports")
    finish = threading.Event()
    jobs: list[Delivery] = []

    async def main() -> None:
        stop = asyncio.Event()
        sent = await queue.enqueue(1)
        hang = lambda job: jobs.append(job) or finish.wait(2 * SOON)
        worker = asyncio.create_task(queue.work(hang, stop=stop, stop_timeout=2 * SOON))
        while not jobs:
            await asyncio.sleep(0.01)
        await queue.cancel(sent)
        await asyncio.to_thread(jobs[0].cancelled.wait, SOON)
        stop.set()
        assert (await asyncio.wait([worker], timeout=SOON))[0]

    try:
        asyncio.run(main())
    finally:
        finish.set()


def test_the_signal_and_the_progress_are_no_fields_of_a_delivery() -> None:
    job = Delivery(data=1)
    before = dataclasses.asdict(job)
    job.progress(0.5)
    assert (job.cancelled.is_set(), job.interruption, job.published) == (False, None, [])
    job.cancelled.set()
    assert job.cancelled.is_set() and dataclasses.replace(job, data=2).cancelled.is_set()
    assert dataclasses.asdict(job) == before
    assert copy.copy(job) == copy.deepcopy(job) == pickle.loads(pickle.dumps(job)) == job


def test_a_suspect_is_given_back_without_a_failed_attempt(
    cluster: Cluster, client: Client, channel: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_rules, "PATIENCE", 0)
    monkeypatch.setattr(_rules, "GIVE_BACK", 0.2)
    path = f"{channel}/proxies/q"
    client.ensure_proxy(channel, "q", qos={"max_deliveries": 2})
    client.publish(channel, "suspect")
    pulled = cluster.api("POST", f"{path}/pull", json={"wait_ms": 30_000, "lease_ms": 600_000})
    client.publish(channel, "other")
    started = []
    finish = threading.Event()

    def sent(action: bytes) -> int:
        return sum(b'"%s":' % action in body for _, body in gateway.requests)

    def handle(job: Delivery) -> None:
        started.append(job.data)
        finish.wait(SOON)

    with (
        Gateway(cluster) as gateway,
        Client(gateway.url, gateway.token) as own,
        working(own, channel, "q", handle, concurrency=2),
    ):
        try:
            cluster.until(lambda: started)
            expiry = {"touch": [pulled["deliveries"][0]["token"]], "lease_ms": 1}
            cluster.api("POST", f"{path}/settle", json=expiry)
            cluster.until(lambda: sent(b"snooze") >= 2)
            assert (started, sent(b"release")) == (["other"], 0)
        finally:
            finish.set()
        cluster.until(lambda: cluster.api("GET", path)["acked"] == 2)
