"""What applications do. Each test runs against a cluster and against `MemoryClient`."""

import asyncio
import contextvars
import dataclasses
import pickle
import threading
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal, getcontext
from typing import Any

import pytest
from conftest import SOON, Cluster, working

from aqueduct_client import (
    Accepted,
    AqueductError,
    AsyncClient,
    Client,
    Delivery,
    GiveUp,
    JobFailed,
    NewEvent,
    Retry,
    Snooze,
    _mistakes,
)
from aqueduct_client.testing import AsyncMemoryClient, MemoryClient

TENANT = contextvars.ContextVar("tenant", default="nobody")


@pytest.fixture(params=["cluster", "memory"])
def client(request: pytest.FixtureRequest, client: Client) -> Client:
    return MemoryClient() if request.param == "memory" else client


@pytest.fixture
def results(client: Client) -> str:
    name = f"r{uuid.uuid4().hex}"
    client.ensure_channel(name, qos={"keep_last": True})
    return name


def queue(client: Client, **qos: Any) -> str:
    name = f"c{uuid.uuid4().hex}"
    client.ensure_channel(name)
    client.ensure_proxy(name, "p", qos={"max_deliveries": 2, "redelivery_delay": "10ms"} | qos)
    return name


def test_a_result_is_what_the_handler_has_returned(client: Client, results: str) -> None:
    jobs = queue(client)
    values = [None, "", "é", b"\xff", {"n": [2**80, Decimal("0.1234567890123456789012")]}]
    sent = client.publish_batch(jobs, map(NewEvent, values))
    with pytest.raises(TimeoutError, match="has no result"):
        client.result(results, sent[0])
    with working(client, jobs, "p", lambda job: job.data, results=results):
        assert [client.result(results, job, wait=SOON) for job in sent] == values
    repeat = client.publish(jobs, "é", id=sent[2].id)
    assert repeat == Accepted(sent[2].id, 3, True)
    assert list(vars(repeat)) == ["id", "seq", "duplicate"]
    assert client.result(results, repeat) == client.result(results, repeat.id) == "é"


def test_a_worker_stores_only_final_failures(client: Client, results: str) -> None:
    def flaky(job: Delivery) -> int:
        if job.delivery == 1:
            raise Retry(0.01)
        assert client.last(results, job.id) is None
        return job.delivery

    def refuse(_: Delivery) -> None:
        raise GiveUp("no such card")

    jobs = queue(client)
    handlers = {"flaky": flaky, "refuse": refuse, "odd": lambda _: object()}
    for name in [*handlers, "new"]:
        client.publish(jobs, 1, type=name, id=name)
    client.work(jobs, "p", handlers, results=results, until_empty=True)
    assert client.result(results, "flaky") == 2
    for id, reason in {
        "refuse": "terminated by consumer: no such card",
        "odd": "the result could not be stored: TypeError",
        "new": "max deliveries (2) reached: LookupError: no handler for the type 'new'",
    }.items():
        with pytest.raises(JobFailed) as failed:
            client.result(results, id)
        assert failed.value.reason.startswith(reason)


def test_a_snoozed_job_keeps_its_attempts(client: Client, results: str) -> None:
    def handle(job: Delivery) -> int:
        if job.delivery < 4:
            raise Snooze(0.01) if job.delivery < 3 else KeyError()
        assert client.last(results, job.id) is None
        return job.delivery

    jobs = queue(client)
    job = client.publish(jobs, 1)
    client.work(jobs, "p", handle, results=results, until_empty=True)
    assert client.result(results, job) == 4


def test_a_caller_learns_of_a_failure_that_nobody_has_stored(client: Client, results: str) -> None:
    jobs = queue(client)
    dead = client.publish(jobs, 0)
    client.work(jobs, "p", lambda job: 1 / job.data, until_empty=True)
    with pytest.raises(JobFailed, match="ZeroDivisionError"):
        client.result(results, pickle.loads(pickle.dumps(dead)), wait=SOON)
    with pytest.raises(JobFailed, match="ZeroDivisionError"):
        client.result(results, dead.id, channel=jobs, proxy="p")
    with pytest.raises(JobFailed, match="expired"):
        client.result(results, client.publish(jobs, 1, expires_in=0.01), wait=SOON)


def test_a_free_place_goes_to_the_first_source(client: Client) -> None:
    urgent, bulk = queue(client), queue(client, order_policy="priority")
    order = []

    def handle(job: Delivery) -> None:
        order.append(job.data)
        if job.data == "high":
            client.publish(urgent, "later")

    client.transact([(bulk, NewEvent("low")), (bulk, NewEvent("high", priority=1))])
    client.publish(urgent, "urgent")
    client.work_many([(urgent, "p", handle), (bulk, "p", handle)], until_empty=True)
    assert order == ["urgent", "high", "later", "low"]


def test_waiting_sources_share_the_places(cluster: Cluster, client: Client) -> None:
    names = [queue(client, max_deliveries=1) for _ in range(3)]
    started = []
    finish, stop = threading.Event(), threading.Event()

    def handle(job: Delivery) -> None:
        started.append(job.id)
        finish.wait()

    def leased() -> int:
        return sum(client.backlog(name, "p").leased for name in names)

    with ThreadPoolExecutor(1) as pool:
        sources = [(name, "p", handle) for name in names]
        worker = pool.submit(client.work_many, sources, concurrency=2, stop=stop)
        try:
            client.publish(names[2], 1)
            cluster.until(lambda: started)
            client.transact([(name, NewEvent(1)) for name in names * 2])
            cluster.until(lambda: len(started) == 2 and leased() == 2)
            finish.set()
            cluster.until(lambda: len(set(started)) == 7)
        finally:
            finish.set()
            stop.set()
        worker.result(SOON)
    assert (len(started), leased()) == (7, 0)


def test_a_retry_holds_its_key_and_publishes_once(client: Client) -> None:
    def handle(job: Delivery) -> None:
        job.publish(out, job.data)
        assert job.data > 0 or job.maybe_redelivered

    jobs, out = queue(client, order_by_key=True), queue(client)
    client.publish_batch(jobs, [NewEvent(n, key="k") for n in range(3)])
    client.work(jobs, "p", handle, concurrency=4, until_empty=True)
    got: list[Delivery] = []
    client.work(out, "p", got.append, until_empty=True)
    assert [job.body for job in got] == [b"0", b"1", b"2"]


def test_a_proxy_selects_types_from_its_start(client: Client) -> None:
    jobs = queue(client)
    client.publish_batch(jobs, [NewEvent(n, type=name) for n, name in enumerate("aba")])
    client.ensure_proxy(jobs, "late", types="a", start=2)
    got: list[Delivery] = []
    client.work_many([(jobs, "late", got.append), (queue(client), "p", print)], until_empty=True)
    assert [job.data for job in got] == [2]


def test_refusals_have_the_same_codes(client: Client) -> None:
    jobs = queue(client)
    calls: list[tuple[str, Callable[[], object]]] = [
        ("unknown_channel", lambda: client.publish("absent", 1)),
        ("unknown_channel", lambda: client.transact([(jobs, NewEvent(1)), ("no", NewEvent(1))])),
        ("unknown_proxy", lambda: client.work(jobs, "absent", print)),
        ("bad_request", lambda: client.work(jobs, "p", print, results=jobs)),
        ("bad_request", lambda: client.last(jobs, "s")),
        ("bad_request", lambda: client.publish(jobs, 1, attributes={"a-b": 1})),
        ("bad_request", lambda: client.publish(jobs, 1, priority=40_000)),
        ("bad_request", lambda: client.publish_batch(jobs, map(NewEvent, range(1001)))),
        ("event_too_large", lambda: client.publish(jobs, "x" * 1_100_000)),
        ("channel_exists", lambda: client.ensure_channel(jobs, qos={"keep_last": True})),
        ("proxy_exists", lambda: client.ensure_proxy(jobs, "p", qos={"ack_wait": "1m"})),
    ]
    for code, call in calls:
        with pytest.raises(AqueductError) as refused:
            call()
        assert refused.value.code == code
    assert client.backlog(jobs, "p") == (0, 0, 0)
    client.ensure_proxy(jobs, "p", qos={"ack_wait": "1m"}, update=True)
    client.ensure_proxy(jobs, "p", qos={"ack_wait": "60s"})


def blocking(job: Delivery, call_next: Callable[..., Any]) -> str:
    return f"blocking({call_next(job)})"


async def awaiting(_: Delivery, call_next: Callable[..., Any]) -> str:
    return f"awaiting({await call_next()})"


def greet(job: Delivery) -> str:
    before = TENANT.get()
    TENANT.set(job.id)
    getcontext().prec -= 1
    return before + job.data


async def greet_async(job: Delivery) -> str:
    await asyncio.sleep(0)
    return greet(job)


@pytest.mark.parametrize(
    ("middleware", "expected"),
    [
        ([], "nobody!"),
        ([blocking, awaiting], "blocking(awaiting(nobody!))"),
        ([awaiting, blocking], "awaiting(blocking(nobody!))"),
    ],
)
def test_each_job_runs_and_is_logged_in_its_own_context(
    client: Client,
    results: str,
    middleware: list[Any],
    expected: str,
    caplog: pytest.LogCaptureFixture,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    logged = []
    precision = getcontext().prec

    def emit(of: Any) -> None:
        if of.exc_info:
            logged.append(
                (TENANT.get(), of.event_id, of.event_type, of.channel, of.proxy, of.attempt)
            )

    monkeypatch.setattr(caplog.handler, "emit", emit)
    jobs = queue(client, max_deliveries=1)
    client.publish_batch(jobs, [NewEvent(0, type=name, id=name) for name in "ab"])
    sound = client.publish_batch(jobs, [NewEvent("!", type=name) for name in "ab"])
    handlers = {"a": greet, "b": greet_async}
    client.work(jobs, "p", handlers, middleware=middleware, results=results, until_empty=True)
    assert [client.result(results, job) for job in sound] == [expected] * 2
    assert sorted(logged) == [(name, name, name, jobs, "p", 1) for name in "ab"]
    assert (TENANT.get(), getcontext().prec) == ("nobody", precision)


def test_a_time_limit_cancels_a_handler_within_middleware(cluster: Cluster, client: Client) -> None:
    async def main() -> None:
        cancelled = asyncio.Event()

        async def hang(_: Delivery) -> None:
            try:
                await asyncio.Event().wait()
            finally:
                cancelled.set()

        is_memory = isinstance(client, MemoryClient)
        own = AsyncMemoryClient() if is_memory else AsyncClient(cluster.urls, **cluster.access)
        jobs, results = uuid.uuid4().hex, uuid.uuid4().hex
        async with own:
            await own.ensure_channel(results, qos={"keep_last": True})
            await own.ensure_channel(jobs)
            await own.ensure_proxy(jobs, "p", qos={"max_deliveries": 1})
            job = await own.publish(jobs, 1)
            await own.work_many(
                [(jobs, "p", hang)],
                middleware=[blocking],
                results=results,
                job_timeout=0.1,
                until_empty=True,
            )
            await cancelled.wait()
            with pytest.raises(JobFailed, match="took more than"):
                await own.result(results, job.id)

    asyncio.run(asyncio.wait_for(main(), SOON))


def test_mistakes_are_pointed_out_at_the_call(
    client: Client, caplog: pytest.LogCaptureFixture
) -> None:
    def handle(job: Delivery) -> None:
        with ThreadPoolExecutor(1) as pool:
            copied = pool.submit(lambda: Delivery(**dataclasses.asdict(job)).publish(jobs, 1))
        errors.append(str(copied.exception()))

    errors: list[str] = []
    _mistakes._log_once.cache_clear()
    jobs = queue(client)
    client.publish(jobs, {"id": 1, "type": "user"})
    client.publish(jobs, {"delay": 5}, type="train.late")
    client.publish(jobs, {"data": 1, "type": "user"})
    with pytest.raises(TypeError, match=r"looks like options \(data, delay\)"):
        client.publish(jobs, {"data": 1, "delay": 5})
    client.work(jobs, "p", handle, until_empty=True)
    [first] = [text for text in caplog.messages if text.startswith(__file__)]
    assert "looks like options (data, type)" in first
    assert ["no worker would send" in error for error in errors] == [True] * 3
    with pytest.raises(TypeError, match="call_next"):
        client.work(jobs, "p", handle, middleware=[handle])
    with pytest.raises(ValueError, match="twice"):
        client.work_many([(jobs, "p", handle)] * 2)
