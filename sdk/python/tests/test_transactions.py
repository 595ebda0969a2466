"""A handler's events are accepted with its acknowledgement, or not at all."""

import asyncio
import copy
import dataclasses
import itertools
import json
import pickle
import threading
import time
from fractions import Fraction
from typing import Any

import pytest
from conftest import SOON, Cluster, working
from gateway import Gateway

from aqueduct_client import AqueductError, AsyncClient, Client, Delivery, GiveUp, NewEvent


@pytest.fixture
def out(client: Client, channel: str) -> str:
    """A second channel, without deduplication."""
    client.ensure_channel(f"{channel}-out", qos={"dedup_window": 0})
    client.ensure_proxy(f"{channel}-out", "p")
    return f"{channel}-out"


def stored(cluster: Cluster, channel: str) -> list[Any]:
    events = cluster.api("GET", f"{channel}/events?max=1000")["events"]
    return sorted(listed["event"]["data"] for listed in events)


def transactions(gateway: Gateway) -> list[Any]:
    return [json.loads(body) for path, body in gateway.requests if path == "/v1/transactions"]


@pytest.mark.parametrize("fault", ["kill", pytest.param("pause", marks=pytest.mark.slow)])
def test_each_job_has_one_result_when_the_leader_fails(
    cluster: Cluster, client: Client, channel: str, out: str, fault: str
) -> None:
    client.ensure_channel(out, qos={"keep_last": True}, update=True)
    client.publish_batch(channel, map(NewEvent, range(100)))

    async def handle(delivery: Delivery) -> None:
        delivery.publish(out, delivery.data, subject=f"job-{delivery.data}")
        if delivery.data == 30 and delivery.delivery == 1:
            await asyncio.to_thread(cluster.order, fault)

    async def run() -> None:
        urls = cluster.leader_first()
        async with (
            AsyncClient(urls, **cluster.access, timeout=12) as worker,
            AsyncClient(urls, **cluster.access, timeout=12) as caller,
        ):
            result, _ = await asyncio.gather(
                caller.last(out, "job-30", wait=3600),
                worker.work(channel, "p", handle, concurrency=8, until_empty=True),
            )
            assert result and result.data == 30

    try:
        asyncio.run(asyncio.wait_for(run(), SOON / 2))
    finally:
        cluster.order("resume")
    assert stored(cluster, out) == list(range(100))


def test_jobs_share_transactions_and_a_lost_answer_is_repeated_under_its_id(
    cluster: Cluster, client: Client, channel: str, out: str, caplog: pytest.LogCaptureFixture
) -> None:
    client.publish_batch(channel, map(NewEvent, range(64)))

    async def handle(delivery: Delivery) -> None:
        delivery.publish(out, Fraction(delivery.data))

    with Gateway(cluster) as gateway, Client(gateway.url, gateway.token, json_default=int) as own:
        gateway.loses = lambda answer: b'"duplicate"' in answer and len(transactions(gateway)) == 1
        own.work(channel, "p", handle, concurrency=64, until_empty=True)
    first, second, *others = transactions(gateway)
    assert first == second and len(others) < 16
    assert stored(cluster, out) == list(range(64))
    assert "no longer" not in caplog.text


def test_a_job_that_fails_or_is_refused_publishes_nothing_and_fails_alone(
    cluster: Cluster, client: Client, channel: str, out: str
) -> None:
    client.ensure_proxy(channel, "p", qos={"max_deliveries": 1}, update=True)
    client.publish_batch(channel, map(NewEvent, range(6)))
    ended = []

    async def handle(delivery: Delivery) -> None:
        ended.append(delivery)
        delivery.publish(out, delivery.data)
        if delivery.data == 2:
            raise GiveUp
        if delivery.data == 4:
            delivery.publish("missing", 0)

    client.work(channel, "p", handle, concurrency=6, until_empty=True)
    assert stored(cluster, out) == [0, 1, 3, 5]
    assert stored(cluster, f"{channel}.dead") == [2, 4]
    assert "publish[1]: " in str(cluster.api("GET", f"{channel}.dead/events"))
    with pytest.raises(RuntimeError, match="has ended"):
        ended[0].publish(out, 0)


def test_the_later_of_two_workers_publishes_nothing_and_does_not_fail(
    cluster: Cluster, client: Client, channel: str, out: str, caplog: pytest.LogCaptureFixture
) -> None:
    client.publish(channel, 0)
    pull = {"lease_ms": 200, "wait_ms": 5000}
    [pulled] = cluster.api("POST", f"{channel}/proxies/p/pull", json=pull)["deliveries"]

    def handle(delivery: Delivery) -> None:
        delivery.publish(out, "later")
        client.transact([(out, NewEvent("first"))], ack=[(channel, "p", pulled["token"])])

    client.work(channel, "p", handle, until_empty=True)
    assert stored(cluster, out) == ["first"]
    assert "no longer this worker's" in caplog.text and "failed" not in caplog.text


def test_two_deliveries_of_one_event_to_one_worker_have_one_result(
    cluster: Cluster, client: Client, channel: str, out: str
) -> None:
    client.ensure_proxy(channel, "p", qos={"ack_wait": "300ms"}, update=True)
    client.publish(channel, 0)
    repeated = asyncio.Event()

    async def handle(delivery: Delivery) -> None:
        delivery.publish(out, 0)
        if delivery.delivery > 1:
            asyncio.get_running_loop().call_soon(repeated.set)
        await repeated.wait()

    with Gateway(cluster) as gateway, Client(gateway.url, gateway.token) as own:
        gateway.own_status = lambda body: 502 if b'"touch"' in body else None
        own.work(channel, "p", handle, concurrency=2, until_empty=True)
    assert stored(cluster, out) == [0]
    assert all(len(sent["ack"]) == 1 for sent in transactions(gateway))


@pytest.mark.slow
def test_a_job_keeps_its_lease_while_a_channel_is_full_and_delays_no_other(
    cluster: Cluster, client: Client, channel: str, out: str, caplog: pytest.LogCaptureFixture
) -> None:
    client.ensure_channel(out, qos={"max_queue_length": 1}, update=True)
    client.ensure_proxy(channel, "p", qos={"max_deliveries": 1}, update=True)
    client.publish(out, "first")
    client.publish_batch(channel, [NewEvent(out), NewEvent("default")])
    attempts = []

    def handle(delivery: Delivery) -> None:
        attempts.append(delivery.delivery)
        delivery.publish(delivery.data, "second")

    with Client(cluster.urls, **cluster.access, timeout=2) as own:
        with working(own, channel, "p", handle, concurrency=2):
            cluster.until(lambda: "is full" in caplog.text)
            time.sleep(2.5)  # longer than the lease and the client's timeout
            assert client.backlog(channel, "p") == (0, 1, 0)
        assert attempts == [1, 1]
        assert client.backlog(channel, "p") == (1, 0, 0)

    caplog.clear()
    with working(client, channel, "p", handle):
        cluster.until(lambda: "is full" in caplog.text)
        stop = threading.Event()
        client.work(out, "p", lambda _: stop.set(), stop=stop)
    assert stored(cluster, out) == ["first", "second"]
    assert attempts == [1, 1, 2]


@pytest.mark.slow
def test_a_job_that_is_given_back_does_not_go_to_the_cancelled_pull(
    cluster: Cluster, client: Client, channel: str, out: str
) -> None:
    client.ensure_channel(out, qos={"max_queue_length": 1}, update=True)
    client.ensure_proxy(channel, "p", qos={"ack_wait": "1m"}, update=True)
    client.publish(out, "first")
    client.publish(channel, "job")
    # The gateway keeps a pull open after its client has closed the connection.
    with Gateway(cluster) as gateway, Client(gateway.url, gateway.token, timeout=4) as own:
        gateway.nodes = itertools.repeat(cluster.leader_first()[0])
        with working(own, channel, "p", lambda job: job.publish(out, "second"), concurrency=2):
            cluster.until(lambda: sum(path.endswith("/pull") for path, _ in gateway.requests) > 3)
        assert client.backlog(channel, "p") == (1, 0, 0)


def test_a_batch_is_accepted_whole_and_once(
    cluster: Cluster, client: Client, channel: str, out: str
) -> None:
    events = [(channel, NewEvent(1)), (out, NewEvent(2, id="b"))]
    with pytest.raises(AqueductError, match=r"publish\[2\].*unknown_channel"):
        client.transact([*events, ("missing", NewEvent(3))])
    assert stored(cluster, channel) == client.transact([], ack=None, id=None) == []
    first = client.transact(events, id=channel)
    again = client.transact([(channel, NewEvent(1)), events[1]], id=channel)
    assert [(one.id, one.seq) for one in again] == [(one.id, one.seq) for one in first]
    assert [one.duplicate for one in first + again] == [False, False, True, True]
    assert again[0].id in str(cluster.api("GET", f"{channel}/events"))
    assert again[1].id == "b"
    assert stored(cluster, channel) + stored(cluster, out) == [1, 2]


def test_a_repeat_reports_the_stored_id_or_none(client: Client, channel: str) -> None:
    def ids(event_id: str) -> list[str]:
        events = [(channel, NewEvent(1, id=event_id))]
        return [one.id for one in client.transact(events, id=channel)]

    client.ensure_channel(channel, qos={"history_events": 0}, update=True)
    assert ids("first") == ids("second") == ["first"]
    client.work(channel, "p", lambda _: None, until_empty=True)
    assert ids("second") == [""]


def test_a_duplicate_of_another_job_is_logged_and_one_within_a_job_fails_it(
    cluster: Cluster, client: Client, channel: str, out: str, caplog: pytest.LogCaptureFixture
) -> None:
    client.ensure_channel(out, qos={"dedup_window": "2m"}, update=True)
    client.ensure_proxy(channel, "p", qos={"max_deliveries": 1}, update=True)
    client.publish_batch(channel, map(NewEvent, range(3)))

    async def handle(delivery: Delivery) -> None:
        delivery.publish(out, 0, id="same")
        if delivery.data == 2:
            delivery.publish(out, -2, id="same")

    client.work(channel, "p", handle, concurrency=3, until_empty=True)
    assert stored(cluster, out) == [0]
    assert f"'same' to '{out}', where it is left out as a duplicate of event 1" in caplog.text
    assert stored(cluster, f"{channel}.dead") == [2]


def test_a_follow_up_with_the_id_of_another_event_fails_its_attempt(
    cluster: Cluster, client: Client, channel: str, out: str
) -> None:
    client.ensure_channel(out, qos={"dedup_window": "2m"}, update=True)
    client.ensure_proxy(channel, "p", qos={"max_deliveries": 1}, update=True)
    client.publish(out, "placed", id="17")
    client.publish(channel, "paid")
    client.work(channel, "p", lambda job: job.publish(out, job.data, id="17"), until_empty=True)
    assert (stored(cluster, out), stored(cluster, f"{channel}.dead")) == (["placed"], ["paid"])


def test_two_users_with_one_transaction_id_both_publish(
    cluster: Cluster, client: Client, channel: str
) -> None:
    user = {"name": "second-python", "publish": [channel]}
    access = cluster.access | {"token": cluster.api("POST", "../users", json=user)["token"]}
    with Client(cluster.urls, **access) as other:
        for each in (client, other, other):
            each.transact([(channel, NewEvent(1))], id=channel)
    assert stored(cluster, channel) == [1, 1]


def test_a_refused_transaction_fails_the_job(
    cluster: Cluster, client: Client, channel: str, out: str
) -> None:
    client.ensure_proxy(channel, "p", qos={"max_deliveries": 1}, update=True)
    client.publish(channel, 0)
    error = {"code": "bad_request", "message": "it is refused", "hint": ""}
    with Gateway(cluster) as gateway, Client(gateway.url, gateway.token) as own:
        gateway.own_page = json.dumps({"error": error}).encode()
        gateway.own_status = lambda body: 400 if b'"publish"' in body else None
        own.work(channel, "p", lambda delivery: delivery.publish(out, 0), until_empty=True)
    assert stored(cluster, out) == []
    assert "it is refused" in str(cluster.api("GET", f"{channel}.dead/events"))


def test_a_dataclass_derived_from_delivery_adds_a_field_without_a_default() -> None:
    @dataclasses.dataclass(frozen=True)
    class Order(Delivery):
        tenant: str

    order = Order(*dataclasses.astuple(Delivery(data=1)), "a")
    assert (order.data, order.body, order.tenant) == (1, b"1", "a")


def test_a_copy_of_a_delivery_publishes_with_its_job_or_raises(
    cluster: Cluster, client: Client, channel: str, out: str
) -> None:
    @dataclasses.dataclass(frozen=True)
    class Order(Delivery):
        tenant: str

    def handle(delivery: Delivery) -> None:
        try:
            Delivery(**dataclasses.asdict(delivery)).publish(out, 1)
        except RuntimeError:
            Order(**vars(delivery), tenant="a").publish(out, 2)

    async def handle_on_loop(delivery: Delivery) -> None:
        handle(delivery)

    client.ensure_proxy(channel, "p", qos={"max_deliveries": 1}, update=True)
    for handler in (handle, handle_on_loop):
        client.publish(channel, 0)
        client.work(channel, "p", handler, until_empty=True)
    assert stored(cluster, out) == [2, 2]


def test_the_vars_of_a_new_event_are_its_fields() -> None:
    event = NewEvent(1)
    assert vars(event) == dataclasses.asdict(event)
    assert vars(event)["type"] == "event"
    assert NewEvent(**vars(event)) == event


def test_a_copy_of_a_new_event_gets_the_same_id_in_a_transaction(
    client: Client, channel: str
) -> None:
    events = [(channel, NewEvent(1)), (channel, NewEvent(2, id="b"))]
    ids = [each.id for each in client.transact(events, id=channel)]
    for copied in (copy.deepcopy(events), pickle.loads(pickle.dumps(events))):
        assert vars(copied[0][1]) == vars(events[0][1])
        assert [each.id for each in client.transact(copied, id=channel)] == ids


def test_a_delivery_for_a_test_shows_what_was_published() -> None:
    delivery = Delivery(data=1)
    dataclasses.replace(delivery, data=2).publish("out", {"n": 2}, id="a", subject=None)
    assert delivery.published == [("out", NewEvent({"n": 2}, id="a"))]
    assert "_outbox" not in dataclasses.asdict(delivery)
    with pytest.raises(RuntimeError, match="a copy"):
        pickle.loads(pickle.dumps(delivery)).publish("out", 1)
    with pytest.raises(TypeError, match="seconds"):
        delivery.publish("out", 1, delay="soon")
    for number in range(999):
        delivery.publish("out", number)
    with pytest.raises(ValueError, match="1,000 events"):
        delivery.publish("out", 0)
