"""Queues, with their results and their progress, in memory and on a cluster."""

import asyncio
import itertools
import math
import pickle
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from typing import Any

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
    _mistakes,
)
from aqueduct_client._admin import describe, properties
from aqueduct_client._runtime import complete
from aqueduct_client._session import proxy_route
from aqueduct_client.testing import AsyncMemoryClient, MemoryClient


@pytest.fixture(params=["cluster", "memory"])
def either(request: pytest.FixtureRequest, client: Client) -> Client:
    return MemoryClient() if request.param == "memory" else client


@pytest.fixture
def name() -> str:
    _mistakes._log_once.cache_clear()
    return f"q{uuid.uuid4().hex}"


def settings(cluster: Cluster, path: str) -> dict[str, Any]:
    return {of["property"]: of["effective"] for of in cluster.api("GET", path)["properties"]}


def test_a_job_has_a_result_and_its_last_progress(either: Client, name: str) -> None:
    def count(job: Delivery) -> int:
        for done in range(1, job.data + 1):
            job.progress({"done": done})
        return job.data

    queue = either.queue(name, keep_results="1d")
    job = queue.enqueue(500)
    [idle] = queue.enqueue_batch([NewEvent(0)])
    assert (queue.name, queue.backlog(), queue.progress(job)) == (name, (2, 0, 0), None)
    with pytest.raises(TimeoutError):
        queue.result(job)
    queue.work(count, until_empty=True)
    assert queue.result(job) == queue.result(job.id) == 500
    assert queue.progress(job) == queue.progress(job.id) == {"done": 500}
    assert (queue.result(idle), queue.progress(idle)) == (0, None)


@pytest.mark.parametrize("kind", ["cluster", "memory"])
def test_an_async_queue_has_the_same_calls(cluster: Cluster, name: str, kind: str) -> None:
    async def double(job: Delivery) -> int:
        job.progress("began")
        return 2 * job.data

    async def main() -> None:
        real = AsyncClient(cluster.urls, **cluster.access)
        async with AsyncMemoryClient() if kind == "memory" else real as client:
            queue = client.queue(name, keep_results=timedelta(hours=1))
            await queue.ensure()
            job = await queue.enqueue(2)
            [unwanted] = await queue.enqueue_batch([NewEvent(3)])
            assert (await queue.cancel(unwanted), await queue.backlog()) == ("waiting", (1, 0, 0))
            await queue.work(double, until_empty=True)
            assert (await queue.result(job), await queue.progress(job)) == (4, "began")
            assert (await queue.status(job)).result == 4

    asyncio.run(main())


def test_progress_is_sent_in_order_and_once_a_second() -> None:
    client = MemoryClient()
    queue = client.queue("exports", keep_results="1d")
    sent = queue.enqueue(0)
    given = [0]

    def export(job: Delivery) -> None:
        while len(client.events("exports.results")) < 2:
            given[0] += 1
            job.progress(given)
        job.progress("last")

    queue.work(export, until_empty=True)
    stored = [of for of in client.events("exports.results") if of.type == "aqueduct.progress"]
    assert stored[0].data < stored[1].data and stored[-1].data == "last"
    assert (stored[0].subject, stored[0].attributes["aqueductjob"]) == (
        f"{sent.id}.progress",
        "exports/1",
    )
    for earlier, later in itertools.pairwise(stored):
        assert later.accepted_at - earlier.accepted_at >= timedelta(seconds=0.99)


def test_results_failures_and_progress_have_the_key_of_their_job() -> None:
    client = MemoryClient()
    queue = client.queue("exports", keep_results="1d")
    queue.enqueue("good", key="ann")
    queue.enqueue("bad", key="bob")

    def export(job: Delivery) -> None:
        if job.data == "bad":
            raise GiveUp("no")
        job.progress(1)

    queue.work(export, until_empty=True)
    assert {(of.type, of.key) for of in client.events("exports.results")} == {
        ("aqueduct.progress", "ann"),
        ("aqueduct.result", "ann"),
        ("aqueduct.failure", "bob"),
    }


def test_a_queue_without_results_says_what_to_do(
    name: str, caplog: pytest.LogCaptureFixture
) -> None:
    queue = MemoryClient().queue(name)
    job, _ = queue.enqueue_batch(map(NewEvent, range(2)))
    queue.work(lambda job: job.progress(1), until_empty=True)
    assert caplog.text.count("progress is dropped") == 1
    for call in (queue.result, queue.progress):
        with pytest.raises(ValueError, match="keep_results"):
            call(job)


def test_a_queue_has_safe_defaults_and_changes_only_with_update(
    cluster: Cluster, client: Client, name: str, caplog: pytest.LogCaptureFixture
) -> None:
    def attempts_and_age() -> tuple[int, int]:
        proxy = settings(cluster, f"{name}/proxies/workers")
        results = settings(cluster, f"{name}.results/qos")
        assert (proxy["redelivery_delay_max"], results["history_events"]) == (3_600_000, 0)
        return proxy["max_deliveries"], results["keep_last_age"]

    queue = client.queue(name, keep_results=60)
    assert not cluster.has(f"{name}/qos")
    queue.ensure()
    assert attempts_and_age() == (25, 60_000)
    client.queue(name, qos={"max_deliveries": 5}).enqueue(1)  # nobody had chosen 25
    other: dict[str, Any] = {"keep_results": "2m", "qos": {"max_deliveries": 3}}
    for _ in range(2):
        client.queue(name, **other).enqueue(1)
    with pytest.raises(AqueductError, match="max_deliveries.*update=True"):
        client.queue(name, **other).work(print, until_empty=True)
    assert attempts_and_age() == (5, 60_000)
    assert caplog.text.count("keeps its settings") == 2
    client.queue(name, **other, update=True).enqueue(1)
    client.queue(name, update=True).enqueue(1)
    assert attempts_and_age() == (3, 120_000)
    assert caplog.text.count("keeps its settings") == 2


def test_a_worker_gets_its_order_although_a_publisher_has_created_the_queue(
    either: Client, name: str
) -> None:
    either.queue(name).enqueue(1)
    either.queue(name, qos={"order_by_key": True}).work(lambda _: None, until_empty=True)
    either.ensure_proxy(name, "workers", qos={"order_by_key": True})


def test_a_key_waits_for_its_rate_and_holds_up_no_other(either: Client, name: str) -> None:
    queue = either.queue(name, qos={"rate_limit_per_key": "120/min"})
    for key in "aab":
        queue.enqueue(key, key=key)
    done: list[str] = []
    queue.work(lambda job: done.append(job.data), until_empty=True)
    assert done == ["a", "b", "a"]
    either.ensure_proxy(name, "workers", qos={"rate_limit_per_key": "120/m"})
    with pytest.raises(AqueductError, match="between 1/m and 100/s"):
        either.ensure_proxy(name, "slow", qos={"rate_limit_per_key": "10/h"})


def test_a_property_that_cannot_be_set_raises(cluster: Cluster, client: Client, name: str) -> None:
    client.queue(name).ensure()
    with cluster.user(publish=[name]) as user, pytest.raises(AqueductError, match="manage"):
        user.queue(name, channel_qos={"on_same_subject": "keep_first"}).enqueue(1)


def test_a_queue_in_use_gets_its_first_retention_without_consent(client: Client, name: str) -> None:
    client.queue(name).enqueue(1)
    client.queue(name, channel_qos={"retention": "7d"}).work(lambda _: None, until_empty=True)
    client.ensure_channel(name, qos={"retention": "7d"})


def test_an_update_that_loses_jobs_needs_consent(
    client: Client, name: str, caplog: pytest.LogCaptureFixture
) -> None:
    client.queue(name).enqueue_batch(map(NewEvent, range(3)))
    limited: dict[str, Any] = {"qos": {"max_events_per_consumer": 1}, "update": True}
    for queue in (client.queue(name, **limited), client.queue(name, qos=limited["qos"])):
        queue.enqueue(0)
        with pytest.raises(AqueductError, match="consent"):
            queue.work(print, until_empty=True)
    assert "keeps its settings: the change needs consent" in caplog.text
    with pytest.raises(AqueductError, match="consent"):
        client.ensure_proxy(name, "workers", **limited)
    assert client.queue(name).backlog().ready == 5
    client.queue(name, **limited, accept_losses=True).ensure()
    client.ensure_proxy(name, "workers", qos=limited["qos"])


@pytest.mark.parametrize("value", [60, "60", 0.5])
def test_a_time_that_deletes_needs_its_unit(value: Any) -> None:
    client = MemoryClient()
    with pytest.raises(ValueError, match="has no unit"):
        client.ensure_channel("mails", qos={"Timeout": value})
    with pytest.raises(ValueError, match="has no unit"):
        client.queue("mails", keep_results=str(value))
    with pytest.raises(ValueError, match="has no unit"):
        client.ensure_channel("mails", qos={"redelivery_delay": value})
    client.ensure_channel("mails", qos={"keep_last_age": 0, "ack_wait": 2000})


def test_the_first_proxy_gets_the_events_that_have_waited_by_priority(
    either: Client, name: str
) -> None:
    either.ensure_channel(name)
    either.publish_batch(name, [NewEvent("low"), NewEvent("high", priority=1)])
    either.ensure_proxy(name, "first")
    either.ensure_proxy(name, "second")
    ran: list[Delivery] = []
    either.work(name, "first", ran.append, until_empty=True)
    assert ([job.data for job in ran], either.backlog(name, "second")) == (
        ["high", "low"],
        (0, 0, 0),
    )


def test_an_id_names_one_job_until_that_is_cancelled(either: Client, name: str) -> None:
    queue = either.queue(name)
    first = queue.enqueue("placed", id="17")
    assert queue.enqueue("placed", id="17", priority=1).duplicate
    for call in (
        lambda: queue.enqueue("paid", id="17"),
        lambda: either.transact([(name, NewEvent(0)), (name, NewEvent("paid", id="17"))]),
    ):
        with pytest.raises(AqueductError, match="event 1, which was accepted.*id_conflict"):
            call()
    with pytest.raises(AqueductError, match="partly_accepted"):
        queue.enqueue_batch([NewEvent("paid", id="17"), NewEvent("other")])
    queue.cancel(first)
    assert not queue.enqueue("placed", id="17").duplicate and queue.backlog() == (2, 0, 0)


def test_a_default_does_not_hide_a_property_of_the_channel() -> None:
    client = MemoryClient()
    queue = client.queue("mails", channel_qos={"max_deliveries": 2})
    queue.enqueue(0)
    queue.work(lambda job: 1 / job.data, until_empty=True)
    assert client.dead_letters("mails")[0].reason.startswith("max deliveries (2)")


def test_none_is_not_taken_for_an_id() -> None:
    with pytest.raises(TypeError, match="not None"):
        MemoryClient().queue("mails").cancel(None)  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("part", "code"), [("", "unknown_channel"), ("/proxies/workers", "unknown_proxy")]
)
def test_a_removed_queue_is_an_error_until_it_is_ensured(
    cluster: Cluster, client: Client, name: str, part: str, code: str
) -> None:
    queue = client.queue(name)
    queue.enqueue(1)
    for call in (
        lambda: queue.work(lambda _: cluster.api("DELETE", name + part)),
        lambda: queue.work(print),
        lambda: queue.enqueue(2),
        queue.backlog,
    ):
        with pytest.raises(AqueductError, match=f"of the queue '{name}' was removed") as raised:
            call()
        assert (raised.value.code, "start the program" in raised.value.hint) == (code, True)
    assert not cluster.has(name + part)
    queue.ensure()
    queue.enqueue(3)
    assert queue.backlog() == (1, 0, 0)


def test_a_producer_notices_a_removed_proxy_and_its_successor_gets_only_unfinished_jobs(
    cluster: Cluster, client: Client, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("aqueduct_client._presence.LOOK_INTERVAL", 0.5)
    accepted: list[object] = []

    async def produce() -> None:
        async with AsyncClient(cluster.urls, **cluster.access) as producer:
            queue = producer.queue(name)
            await queue.enqueue("finished")
            await queue.work(lambda _: None, until_empty=True)
            cluster.api("DELETE", f"{name}/proxies/workers")
            while True:
                accepted.append(await queue.enqueue("waiting"))

    with pytest.raises(AqueductError, match="the proxy 'workers' of the queue"):
        asyncio.run(asyncio.wait_for(produce(), SOON))
    client.publish(name, "waiting")
    assert client.queue(name).backlog() == (len(accepted) + 1, 0, 0)


def test_the_right_to_publish_is_enough_once_the_queue_exists(
    cluster: Cluster, client: Client, name: str, caplog: pytest.LogCaptureFixture
) -> None:
    options: dict[str, Any] = {
        "keep_results": "1d",
        "qos": {"ack_wait": "1m"},
        "channel_qos": {"max_deliveries": 5},
    }
    with cluster.user(publish=[name]) as user:
        queue = user.queue(name, **options)
        with pytest.raises(AqueductError, match="manage"):
            queue.enqueue(1)
        client.ensure_channel(name, qos=options["channel_qos"])
        with pytest.raises(AqueductError, match="consume"):  # no proxy would keep the job
            queue.enqueue(1)
        client.queue(name, **options).ensure()
        assert queue.cancel(queue.enqueue(1)) == queue.cancel(queue.enqueue(2).id) == "waiting"
    assert caplog.text == ""


def test_a_pattern_gives_a_worker_its_right_on_the_results(
    cluster: Cluster, client: Client, name: str
) -> None:
    queue = client.queue(name, keep_results="1d")
    job = queue.enqueue(1)
    with cluster.user(consume=["q*"], publish=["q*.result"]) as user:
        refused = user.queue(name, keep_results="1d")
        with pytest.raises(AqueductError, match=f"--publish {name}.results"):
            refused.work(lambda _: 2, until_empty=True)
    with cluster.user(consume=[name], publish=["q*.results"]) as user:
        user.queue(name, keep_results="1d").work(lambda _: 3, until_empty=True)
    assert queue.result(job) == 3
    with cluster.user(consume=[f"{name}.results"]) as user:
        reader = user.queue(name, keep_results="1d")
        assert (reader.result(job), reader.progress(job)) == (3, None)


def test_a_worker_starts_although_a_gateway_hides_its_rights(cluster: Cluster, name: str) -> None:
    with Gateway(cluster) as gateway, Client(gateway.url, gateway.token) as client:
        gateway.own_status = lambda _: 403 if gateway.requests[-1][0] == "/v1/whoami" else None
        queue = client.queue(name, keep_results="1d")
        job = queue.enqueue(1)
        queue.work(lambda _: 2, until_empty=True)
        assert queue.result(job) == 2


def test_a_queue_that_a_quota_leaves_incomplete_takes_no_job(
    cluster: Cluster, client: Client, name: str
) -> None:
    cluster.quota(name, max_channels=1)
    with pytest.raises(AqueductError, match="max_channels"):
        client.queue(f"{name}.jobs", keep_results="1d").enqueue(1)


def test_the_handle_of_a_duplicate_names_the_first_job(client: Client, name: str) -> None:
    queue = client.queue(name, keep_results="1d", channel_qos={"on_same_subject": "keep_first"})
    first, done, _, unwanted = [queue.enqueue(subject, subject=subject) for subject in "aabb"]
    assert done.duplicate and queue.cancel(unwanted) == "waiting"
    queue.work(lambda job: job.progress(1) or job.data, until_empty=True)
    assert (queue.result(done), queue.progress(done)) == ("a", 1)
    assert queue.status(pickle.loads(pickle.dumps(done))) == queue.status(first)
    assert queue.status(unwanted).phase == "cancelled"


def test_a_waiting_job_is_cancelled_by_its_handle_or_its_id(either: Client, name: str) -> None:
    queue = either.queue(name, keep_results="1d")
    first, _, kept = [queue.enqueue(id, id=id) for id in "abc"]
    was = [queue.cancel(job) for job in (first, "b", first, "b", "unknown")]
    assert was == ["waiting", "waiting", "ended", "ended", "ended"]
    ran: list[Delivery] = []
    queue.work(ran.append, until_empty=True)
    assert ([job.id for job in ran], queue.cancel(kept)) == (["c"], "ended")
    with pytest.raises(JobFailed):
        queue.result(first)
    with pytest.raises(ValueError, match="not of the queue"):
        either.queue("other").cancel(kept)


def test_an_id_is_found_beyond_the_first_page(client: Client, name: str) -> None:
    queue = client.queue(name)
    for _ in range(9):
        last = queue.enqueue_batch(map(NewEvent, range(1000)))[-1]
    assert queue.cancel(last.id) == "waiting"


def test_a_job_of_an_unknown_type_is_snoozed_before_it_fails() -> None:
    client = MemoryClient()
    queue = client.queue("mails", qos={"max_deliveries": 1})
    queue.enqueue(1, type="new")
    runs = []

    def note(job: Delivery, call_next: Any) -> object:
        runs.append(threading.current_thread())
        return call_next()

    queue.work({"old": print}, middleware=[note], until_empty=True, stop_timeout=math.inf)
    assert runs == [threading.current_thread()] * 61
    assert "no handler for the type 'new'" in client.dead_letters("mails")[0].reason


def test_a_result_is_neither_another_event_nor_that_of_an_earlier_job(name: str) -> None:
    client = MemoryClient()
    queue = client.queue(name, keep_results="1d")
    queue.enqueue("morning", id="sales")
    queue.work(lambda job: job.progress(1) or job.data, until_empty=True)
    client.advance(3600)
    job = queue.enqueue("evening", id="sales")
    assert queue.progress(job) is queue.progress("sales") is None
    with pytest.raises(TimeoutError, match="waiting"):
        queue.result("sales")
    with pytest.raises(TimeoutError):
        client.result(f"{name}.results", job)
    client.publish(f"{name}.results", "running", subject="sales")
    with pytest.raises(TimeoutError):
        client.result(f"{name}.results", job)
    queue.work(lambda job: job.data, until_empty=True)
    assert queue.result(job) == "evening"


def test_a_job_that_is_done_without_a_result_keeps_nobody_waiting(
    either: Client, name: str
) -> None:
    job = either.queue(name).enqueue(1)
    either.queue(name).work(lambda _: 1, until_empty=True)
    with pytest.raises(AqueductError, match="is done, but has no result.*not_found"):
        either.queue(name, keep_results="1d").result(job, wait=SOON)


def test_a_worker_stores_results_as_soon_as_its_queue_keeps_them(either: Client, name: str) -> None:
    keeping = either.queue(name, keep_results="1d")

    def handle(job: Delivery) -> int:
        if job.data == 1:
            keeping.enqueue(2, id="later")
        job.progress("half")
        return job.data

    either.queue(name).enqueue(1)
    either.queue(name).work(handle, until_empty=True)
    assert (keeping.result("later"), keeping.progress("later")) == (2, "half")


def test_a_worker_of_several_queues_stores_the_results_of_each(either: Client, name: str) -> None:
    queues = [either.queue(f"{name}.{of}", keep_results="1d") for of in "ab"]
    jobs = [queue.enqueue(queue.name) for queue in queues]
    sources = [(queue.name, "workers", lambda job: job.data) for queue in queues]
    either.work_many(sources, until_empty=True)
    assert [queue.result(job) == queue.name for queue, job in zip(queues, jobs)] == [True, True]


def test_a_worker_that_may_not_store_the_results_of_its_queue_runs_no_job(
    cluster: Cluster, client: Client, name: str
) -> None:
    queue = client.queue(name, keep_results="1d")
    job = queue.enqueue(1)
    with cluster.user(consume=[name]) as user, pytest.raises(AqueductError, match="--publish"):
        user.queue(name).work(lambda _: 1, until_empty=True)
    assert (queue.backlog(), queue.status(job).attempts) == ((1, 0, 0), 0)


def test_a_job_that_leaves_no_place_for_its_result_fails() -> None:
    queue = MemoryClient().queue("fan", keep_results="1d", qos={"max_deliveries": 1})
    job = queue.enqueue(1000)
    queue.work(lambda job: [job.publish("default", 1) for _ in range(job.data)], until_empty=True)
    with pytest.raises(JobFailed, match="at most 999 events"):
        queue.result(job)


def test_a_result_that_cannot_be_stored_does_not_repeat_its_job(
    either: Client, name: str, caplog: pytest.LogCaptureFixture
) -> None:
    values = {"no data": object(), "too large": "x" * (2 << 20), "sound": 1}
    queue = either.queue(name, keep_results="1d")
    receipts = either.queue(f"{name}.receipts")
    receipts.ensure()
    *unstorable, sound = queue.enqueue_batch(map(NewEvent, values))
    ran = []

    def send(job: Delivery) -> object:
        ran.append(job.data)
        job.publish(receipts.name, job.data)
        return values[job.data]

    queue.work(send, concurrency=3, until_empty=True)
    assert (sorted(ran), receipts.backlog().ready, queue.result(sound)) == (sorted(values), 3, 1)
    for job in unstorable:
        with pytest.raises(JobFailed, match="the result could not be stored"):
            queue.result(job)
    assert [record.levelname for record in caplog.records] == ["ERROR"] * 2


def test_a_job_waits_with_its_lease_for_room_for_its_result(
    cluster: Cluster, client: Client, name: str, caplog: pytest.LogCaptureFixture
) -> None:
    queue = client.queue(name, keep_results="1d")
    jobs = queue.enqueue_batch(map(NewEvent, range(2)))
    client.ensure_channel(f"{name}.results", qos={"max_subjects": 1}, update=True)
    ran: list[Delivery] = []
    with ThreadPoolExecutor(1) as pool:
        worker = pool.submit(queue.work, lambda job: ran.append(job) or job.data, until_empty=True)
        try:
            cluster.until(lambda: "trying again" in caplog.text)
            assert queue.backlog() == (0, 1, 0)
        finally:
            client.ensure_channel(f"{name}.results", qos={"max_subjects": 9}, update=True)
        worker.result(SOON)
    assert (len(ran), [queue.result(job) for job in jobs]) == (2, [0, 1])


def test_a_worker_with_keep_results_creates_their_removed_channel_again(
    cluster: Cluster, client: Client, name: str
) -> None:
    queue = client.queue(name, keep_results="1d")
    job = queue.enqueue(1)

    def handle(job: Delivery) -> int:
        cluster.api("DELETE", f"{name}.results")
        return job.delivery

    queue.work(handle, until_empty=True)
    assert queue.result(job) == 1


@pytest.mark.parametrize("lacks", ["the right", "a queue"])
def test_a_worker_that_cannot_create_its_channel_of_results_again_ends_and_gives_the_job_back(
    cluster: Cluster, client: Client, name: str, lacks: str
) -> None:
    queue = client.queue(name, keep_results="1d")
    job = queue.enqueue(1)

    def handle(_: Delivery) -> None:
        cluster.api("DELETE", f"{name}.results")

    user = cluster.user(consume=[name], publish=[f"{name}.results"])
    with user, pytest.raises(AqueductError, match="was removed"):
        if lacks == "the right":
            user.queue(name, keep_results="1d").work(handle)
        else:
            client.work(name, "workers", handle, results=f"{name}.results")
    assert (queue.backlog().ready, queue.status(job).attempts) == (1, 0)


def test_a_removed_channel_of_results_stops_no_worker_that_has_only_found_it(
    cluster: Cluster, client: Client, name: str, caplog: pytest.LogCaptureFixture
) -> None:
    queue = client.queue(f"{name}.jobs", keep_results="1d")
    receipts = client.queue(f"receipts.{name}")
    receipts.ensure()
    queue.enqueue_batch(map(NewEvent, range(20)))
    ran = []

    def handle(job: Delivery) -> None:
        ran.append(job.seq)
        if len(ran) == 1:
            cluster.api("DELETE", f"{queue.name}.results")
        job.progress(1)
        if job.seq <= 3:
            raise GiveUp("a bad job")
        if job.seq % 2:
            job.publish(receipts.name, job.seq)

    client.queue(queue.name).work(handle, until_empty=True)
    assert (ran, receipts.backlog().ready) == (list(range(1, 21)), 8)
    assert 1 <= caplog.text.count("acknowledged without its result") <= 2
    assert "failure could not be stored" in caplog.text


def test_a_job_that_publishes_under_the_id_of_another_event_is_given_up(
    client: Client, name: str
) -> None:
    queue = client.queue(name, keep_results="1d")
    mails = client.queue(f"{name}.mails")
    mails.enqueue("first", id="mail-17")
    job = queue.enqueue(1)
    queue.work(lambda job: job.publish(mails.name, "other", id="mail-17"), until_empty=True)
    with pytest.raises(JobFailed, match="event 1, which was accepted"):
        queue.result(job)
    assert (queue.status(job).attempts, mails.backlog().ready) == (1, 1)


@pytest.mark.parametrize(("is_new", "update"), [(True, False), (False, False), (False, True)])
def test_a_queue_that_keeps_an_order_has_no_limit_of_attempts(
    client: Client, name: str, is_new: bool, update: bool
) -> None:
    if not is_new:
        client.queue(name).ensure()
    client.queue(name, qos={"order_by_key": True}, update=update).ensure()
    report = complete(client._session().call(describe(proxy_route(name, "workers"))))
    assert properties(report)["max_deliveries"] == 0
