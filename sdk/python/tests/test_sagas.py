"""Jobs that expect a version, and erasure."""

import asyncio
import json
import threading
import uuid

import pytest
from conftest import SOON, Cluster
from gateway import Gateway

from aqueduct_client import (
    AqueductError,
    AsyncClient,
    Client,
    Delivery,
    GiveUp,
    JobFailed,
    NewEvent,
    VersionConflict,
)
from aqueduct_client.testing import MemoryClient


@pytest.fixture(params=["cluster", "memory"])
def either(request: pytest.FixtureRequest, client: Client) -> Client:
    return client if request.param == "cluster" else MemoryClient()


def indexed(client: Client) -> str:
    name = f"c{uuid.uuid4().hex}"
    client.ensure_channel(name, qos={"index_keys": True, "retention": "forever"})
    return name


def data_of(client: Client, channel: str, key: str) -> list[object]:
    return [event.data for event in client.key_events(channel, key)]


def test_of_jobs_that_end_together_with_one_version_only_one_appends(either: Client) -> None:
    accounts = indexed(either)
    queue = either.queue(f"{accounts}-jobs")
    queue.enqueue_batch([NewEvent(n) for n in range(6)])
    all_have_read = threading.Barrier(6)

    def append(job: Delivery) -> None:
        version = either.key_version(accounts, "ada")
        job.publish(accounts, version, key="ada", expect=version)
        if job.delivery == 1:
            all_have_read.wait(SOON)

    queue.work(append, concurrency=6, until_empty=True)
    assert data_of(either, accounts, "ada") == [*range(6)]


def test_a_job_that_always_conflicts_publishes_nothing_and_says_why(either: Client) -> None:
    accounts = indexed(either)
    qos = {"max_deliveries": 3, "redelivery_delay": "1h"}
    queue = either.queue(f"{accounts}-jobs", qos=qos, keep_results="1h")
    job = queue.enqueue(1)
    deliveries = []

    def append(job: Delivery) -> None:
        deliveries.append(job.delivery)
        job.publish(accounts, "plain", key="bob")
        job.publish(accounts, "late", key="ada", expect=7)

    queue.work(append, until_empty=True)
    assert deliveries == [1, 2, 3]
    with pytest.raises(JobFailed, match=r"version conflict: publish.1.: the key has version 0"):
        queue.result(job, wait=SOON)
    assert either.key_version(accounts, "bob") == 0


def test_a_publish_expects_a_version_and_its_repeat_is_a_duplicate(either: Client) -> None:
    accounts = indexed(either)
    assert not either.publish(accounts, 1, key="ada", expect=0, id="a").duplicate
    assert either.publish(accounts, 1, key="ada", expect=0, id="a").duplicate
    with pytest.raises(VersionConflict) as conflict:
        either.publish(accounts, 2, key="ada", expect=0)
    assert conflict.value.version == 1
    assert list(either.key_events(accounts, "ada", after=1)) == []
    with pytest.raises(AqueductError, match="first event of each key"):
        either.transact([(accounts, NewEvent(n, key="ada"), 1) for n in range(2)])
    with pytest.raises(AqueductError, match="index_keys"):
        either.publish("default", 1, key="ada", expect=0)


def test_a_commit_whose_answer_is_lost_does_not_conflict_with_itself(
    cluster: Cluster, client: Client, channel: str
) -> None:
    accounts = indexed(client)
    client.publish(channel, 1)
    runs = []

    def append(job: Delivery) -> None:
        runs.append(job.delivery)
        job.publish(accounts, "paid", key="ada", expect=0)

    with Gateway(cluster) as gateway, Client(f"http://{gateway.url}", gateway.token) as far:
        losses = iter([True])
        gateway.loses = lambda answer: b'"accepted":' in answer and next(losses, False)
        stop = threading.Event()
        worker = threading.Thread(target=lambda: far.work(channel, "p", append, stop=stop))
        worker.start()
        cluster.until(lambda: sum(path.endswith("actions") for path, _ in gateway.requests) == 2)
        stop.set()
        worker.join(SOON)
        assert not any(b"conflict" in body for _, body in gateway.requests)
    assert (runs, data_of(client, accounts, "ada")) == ([1], ["paid"])


def test_a_key_is_erased_with_its_dead_letters_and_results(either: Client) -> None:
    orders = indexed(either)
    queue = either.queue(orders, keep_results="1h")
    jobs = [queue.enqueue(key, key=key) for key in ("ada", "bob", "ada")]

    def handle(job: Delivery) -> object:
        if job.seq == 1:
            raise GiveUp("no stock")
        return job.data

    queue.work(handle, until_empty=True)
    counted = either.erase(orders, key="ada", dry_run=True)
    assert (counted.dry_run, counted.erased, counted.dead_letters) == (True, 2, 1)
    assert either.key_version(orders, "ada") == 3
    erased = either.erase(orders, key="ada")
    assert (erased.dry_run, erased.erased, erased.dead_letters) == (False, 2, 1)
    assert (erased.results, erased.forwarded, erased.schedules) == (2, 0, ())
    assert [either.last(f"{orders}.results", job.id) is None for job in jobs] == [True, False, True]
    assert (data_of(either, orders, "ada"), data_of(either, orders, "bob")) == ([], ["bob"])
    assert either.erase(orders, key="ada").erased == 0
    with pytest.raises(TypeError, match="either"):
        either.erase(orders)


def test_a_job_stores_nothing_after_its_erasure(either: Client) -> None:
    orders = indexed(either)
    queue = either.queue(orders, keep_results="1h")
    id = queue.enqueue("ada", key="ada").id

    def handle(job: Delivery) -> None:
        assert either.erase(orders, key="ada").erased == 1
        job.progress("ada")
        raise GiveUp("ada has no mailbox")

    queue.work(handle, until_empty=True)
    assert either.last(f"{orders}.results", id) is None
    assert either.last(f"{orders}.results", f"{id}.progress") is None


def test_an_erasure_by_filter_fails_for_what_it_may_have_left(cluster: Cluster) -> None:
    async def erase() -> None:
        async with AsyncClient(cluster.urls, **cluster.access) as client:
            orders = f"c{uuid.uuid4().hex}"
            await client.ensure_channel(orders)
            await client.publish_batch(orders, [NewEvent({"n": n}) for n in (1, 2, "x")])
            with pytest.raises(AqueductError, match="data.m"):
                await client.erase(orders, filter="data.m = 1")
            assert (await client.erase(orders, filter="data.m = 1", if_any=True)).erased == 0
            with pytest.raises(AqueductError, match="the filter fails.*1 other events"):
                await client.erase(orders, filter="data.n + 1 = 2")

    asyncio.run(erase())


def test_an_erasure_that_has_removed_its_filters_names_survives_a_lost_answer(
    cluster: Cluster, client: Client, channel: str
) -> None:
    client.publish_batch(channel, [NewEvent({"customer": "ada"}), NewEvent({"other": 1})])
    with Gateway(cluster) as gateway, Client(f"http://{gateway.url}", gateway.token) as far:
        losses = iter([True])
        gateway.loses = lambda answer: b'"erased":' in answer and next(losses, False)
        far.erase(channel, filter="data.customer = 'ada'")
        resumes = [json.loads(body).get("resume") for _, body in gateway.requests]
    assert resumes[0] is None
    assert resumes[-1] == resumes[-2] is not None
    assert [event.seq for event in client.stream(channel, start="all", until="now")] == [2]
    other = {"filter": "data.other = 1", "resume": resumes[-1]}
    with pytest.raises(Exception, match="400"):
        cluster.api("POST", f"{channel}/events/erase", json=other)
