"""The status of a job: in memory and on a cluster, and with few rights."""

import asyncio
import os
import threading
import uuid
from dataclasses import replace
from datetime import datetime, timedelta, timezone

import pytest
from conftest import SOON, Cluster

from aqueduct_client import (
    AqueductError,
    AsyncClient,
    Client,
    Delivery,
    GiveUp,
    JobFailed,
    JobStatus,
    Retry,
    Snooze,
)
from aqueduct_client.testing import MemoryClient


@pytest.fixture(params=["cluster", "memory"])
def either(request: pytest.FixtureRequest, client: Client) -> Client:
    return MemoryClient() if request.param == "memory" else client


@pytest.fixture
def name() -> str:
    return f"q{uuid.uuid4().hex}"


def test_a_status_follows_its_job(either: Client, name: str) -> None:
    queue = either.queue(name, keep_results="1d")
    queue.enqueue(0, id="later", delay=3600)
    ids = ["good", "bad", "odd", "unwanted", "early", "flaky"]
    good, *_ = [queue.enqueue(0, id=id) for id in ids]
    unknown = queue.status("other")
    assert unknown.reason and replace(unknown, reason=None) == JobStatus("other", "unknown")
    assert queue.status("later") == JobStatus("later", "delayed", 1, 0)
    assert queue.status(good) == JobStatus("good", "waiting", 2, 0)
    queue.cancel("unwanted")
    stop = threading.Event()
    running = []

    def handle(job: Delivery) -> object:
        if job.id == "good":
            running.append(queue.status(good))
            job.progress({"done": 1})
            return b"\xff"
        if job.id == "bad":
            raise GiveUp("no mailbox")
        if job.id == "odd":
            return object()
        if job.id == "early":
            raise Snooze(3600)
        stop.set()
        raise Retry(3600) from OSError("busy")

    queue.work(handle, stop=stop)
    assert running == [JobStatus("good", "running", 2, 1)]
    assert queue.status(good) == JobStatus(
        "good", "succeeded", 2, progress={"done": 1}, result=b"\xff"
    )
    assert queue.status("early") == JobStatus("early", "retrying", 6, 0)
    for id, phase, attempts, reason in [
        ("bad", "failed", 1, "no mailbox"),
        ("odd", "failed", None, "could not be stored"),
        ("unwanted", "cancelled", None, "cancelled"),
        ("flaky", "retrying", 1, "OSError: busy"),
    ]:
        status = queue.status(id)
        assert replace(status, reason=None) == JobStatus(id, phase, ids.index(id) + 2, attempts)
        assert reason in status.reason
        with pytest.raises(TimeoutError if phase == "retrying" else JobFailed, match=reason):
            queue.result(id)


HISTORY = {"job_history": True, "retention": "7d"}


def fail_in_every_way(job: Delivery) -> None:
    if job.id == "bad":
        raise GiveUp("no mailbox")
    endings = [OSError("boom"), Snooze(0.01), Retry(0.01)]
    if job.id == "flaky" and job.delivery <= len(endings):
        raise endings[job.delivery - 1] from OSError("busy")


def test_a_history_has_each_failed_attempt_and_the_last(
    cluster: Cluster, either: Client, name: str
) -> None:
    queue = either.queue(name, qos={"redelivery_delay": "10ms"}, channel_qos=HISTORY)
    for id in ("good", "bad", "flaky"):
        queue.enqueue(0, id=id, key=id)
    queue.work(fail_in_every_way, until_empty=True)
    cluster.until(lambda: len(queue.status("flaky").history) == 3)
    history = queue.status("flaky").history
    errors = [(1, "OSError: boom"), (2, "OSError: busy"), (3, None)]
    assert [(of.attempt, of.error) for of in history] == errors
    assert all(of.recorded and of.proxy == "workers" for of in history)
    assert all(f"-{os.getpid()}-" in of.worker for of in history)
    times = [time for of in history for time in (of.started, of.ended)]
    assert times == sorted(times)
    assert abs(datetime.now(timezone.utc) - times[0]) < timedelta(minutes=2)
    [given_up] = queue.status("bad").history
    assert "no mailbox" in given_up.error and not queue.status("good").history
    cluster.until(lambda: either.erase(name, key="flaky", dry_run=True).attempts == 3)


def test_an_async_queue_has_a_history_only_with_the_property(cluster: Cluster, name: str) -> None:
    async def check() -> None:
        async with AsyncClient(cluster.urls, **cluster.access) as client:
            plain = client.queue(f"{name}p")
            noting = client.queue(name, channel_qos=HISTORY)
            for queue in (plain, noting):
                await queue.enqueue(0, id="bad")
                await queue.work(fail_in_every_way, until_empty=True)
            while not any(of.error for of in (await noting.status("bad")).history):
                await asyncio.sleep(0.02)
            assert (await plain.status("bad")).history == ()

    asyncio.run(asyncio.wait_for(check(), SOON))


def test_a_handle_names_no_other_job_with_its_sequence(either: Client, name: str) -> None:
    # A restore loses a job in the same way, and gives its sequence to the next.
    lost = MemoryClient().queue(name).enqueue("reminder")
    queue = either.queue(name, keep_results="1d")
    other = queue.enqueue("invoice")
    assert (lost.seq, queue.cancel(lost)) == (other.seq, "ended")
    queue.work(lambda job: job.data, until_empty=True)
    assert (queue.status(lost).phase, queue.result(other)) == ("unknown", "invoice")
    with pytest.raises(TimeoutError, match="unknown"):
        queue.result(lost)


def test_a_handle_chooses_among_the_jobs_with_its_id(either: Client, name: str) -> None:
    queue = either.queue(name)
    jobs = [queue.enqueue(0, id="sales", source=source) for source in "abc"]
    assert queue.cancel(jobs[2]) == "waiting"
    assert [queue.status(job).phase for job in jobs] == ["waiting", "waiting", "cancelled"]
    assert (queue.status("sales").seq, queue.cancel("sales")) == (2, "waiting")
    assert queue.backlog() == (0, 0, 0)


def test_values_need_a_right_on_the_results(cluster: Cluster, client: Client, name: str) -> None:
    queue = client.queue(name, keep_results="1d")
    job = queue.enqueue(1)
    queue.work(lambda job: job.progress(2) or 3, until_empty=True)
    with cluster.user(publish=[name]) as user:
        own = user.queue(name, keep_results="1d")
        status = own.status(job)
        assert (status.phase, status.progress, status.result) == ("succeeded", None, None)
        with pytest.raises(AqueductError, match="not_allowed"):
            own.result(job)
    with cluster.user(manage=[name], consume=[f"{name}.results"]) as user:
        own = user.queue(name, keep_results="1d")
        assert (own.progress(job), own.result(job)) == (2, 3)


def test_a_status_says_why_its_history_is_missing() -> None:
    client = MemoryClient()
    queue = client.queue("q")
    job = queue.enqueue(1)
    assert queue.status(job).history_error is None
    answer, why = client._nodes.in_memory, "the index is being built"
    client._nodes.in_memory = lambda *request: answer(*request) | {"history_error": why}
    status = queue.status(job)
    assert (status.phase, status.history, status.history_error) == ("waiting", (), why)
