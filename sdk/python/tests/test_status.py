"""The status of a job: in memory and on a cluster, and with few rights."""

import threading
import uuid
from dataclasses import replace

import pytest
from conftest import Cluster

from aqueduct_client import (
    AqueductError,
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
    assert queue.status("other") == JobStatus("other", "unknown")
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
