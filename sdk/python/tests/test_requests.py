"""Acks that go with pulls, and the other requests of a worker."""

import json
import threading
from collections.abc import Iterator
from typing import Any

import pytest
from conftest import SOON, Cluster, working
from gateway import Gateway

from aqueduct_client import Client, Delivery, NewEvent, _source


@pytest.fixture
def gateway(cluster: Cluster, client: Client, channel: str) -> Iterator[Gateway]:
    """Also makes the proxy `q`, whose leases need no renewal during a test."""
    client.ensure_proxy(channel, "q", qos={"ack_wait": "1h"})
    with Gateway(cluster) as gateway:
        yield gateway


@pytest.fixture
def behind(gateway: Gateway) -> Iterator[Client]:
    with Client(gateway.url, gateway.token) as client:
        yield client


def sent(gateway: Gateway, route: str) -> list[Any]:
    """The bodies of the requests to a route, without repeats."""
    bodies = dict.fromkeys(body for path, body in gateway.requests if path.endswith(route))
    return [json.loads(body) for body in bodies]


def error(code: str, message: str) -> dict[str, object]:
    return {"code": code, "message": message, "hint": "", "retryable": False}


@pytest.mark.parametrize("is_async", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_a_job_costs_one_request(
    cluster: Cluster, gateway: Gateway, behind: Client, channel: str, is_async: bool
) -> None:
    async def handle(_: Delivery) -> None:
        pass

    behind.publish_batch(channel, map(NewEvent, range(30)))
    behind.work(channel, "q", handle if is_async else id, until_empty=True)
    assert cluster.api("GET", f"{channel}/proxies/q")["acked"] == 30
    # A slow machine may answer some pulls too late, or before an event is ready.
    assert len(sent(gateway, "/pull") + sent(gateway, "/settle")) < 45


def test_a_lost_answer_to_an_ack_and_a_pull_repeats_no_job(
    gateway: Gateway, behind: Client, channel: str, caplog: pytest.LogCaptureFixture
) -> None:
    losses = [True]
    got: list[Delivery] = []
    behind.publish_batch(channel, map(NewEvent, range(5)))
    gateway.loses = lambda of: (
        b'"results"' in of and b'"event"' in of and bool(losses) and losses.pop()
    )
    behind.work(channel, "q", got.append, until_empty=True)
    assert not losses
    assert sorted((of.data, of.delivery) for of in got) == [(number, 1) for number in range(5)]
    assert "could not be settled" not in caplog.text


def test_a_pull_that_fails_after_its_ack_is_repeated_under_its_id(
    cluster: Cluster, gateway: Gateway, behind: Client, channel: str
) -> None:
    answer = {"deliveries": [], "results": [], "pull_error": error("overloaded", "busy")}
    gateway.own_page = json.dumps(answer).encode()
    gateway.own_status = lambda body: 200 if b'"settle"' in body else None

    def ids(with_acks: bool) -> set[str]:
        return {of["id"] for of in sent(gateway, "/pull") if ("settle" in of) == with_acks}

    behind.publish(channel, 1)
    with working(behind, channel, "q", id):
        cluster.until(lambda: ids(True) & ids(False))


def test_the_acks_of_a_refused_pull_go_by_themselves(
    gateway: Gateway, behind: Client, channel: str
) -> None:
    gateway.own_page = json.dumps({"error": error("bad_request", "refused")}).encode()
    gateway.own_status = lambda body: 400 if b'"settle"' in body else None
    behind.publish_batch(channel, map(NewEvent, range(4)))
    behind.work(channel, "q", id, until_empty=True)
    assert any("settle" in pull for pull in sent(gateway, "/pull"))
    assert sum(len(settle["ack"]) for settle in sent(gateway, "/settle")) == 4


@pytest.mark.parametrize("concurrency", [1, 2])
def test_an_ack_does_not_wait_for_a_pull_that_never_ends(
    cluster: Cluster, gateway: Gateway, behind: Client, channel: str, concurrency: int
) -> None:
    is_pulling = threading.Event()

    def refuse_pulls(body: bytes) -> int | None:
        if b"wait_ms" not in body:
            return None
        is_pulling.set()
        return 429

    def handle(_: Delivery) -> None:
        gateway.own_status = refuse_pulls
        assert concurrency == 1 or is_pulling.wait(SOON)

    behind.publish(channel, 1)
    with working(behind, channel, "q", handle, concurrency=concurrency):
        cluster.until(lambda: cluster.api("GET", f"{channel}/proxies/q")["acked"] == 1)


def test_a_running_job_gets_a_changed_ack_wait(
    cluster: Cluster,
    gateway: Gateway,
    behind: Client,
    channel: str,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def handle(_: Delivery) -> None:
        cluster.api("PATCH", f"{channel}/proxies/q/qos", json={"ack_wait": "2h"})
        cluster.until(lambda: sent(gateway, "/settle"))

    monkeypatch.setattr(_source, "QOS_AGE_MAX", 0.1)
    behind.publish(channel, 1)
    behind.work(channel, "q", handle, concurrency=2, until_empty=True)
    assert sent(gateway, "/settle")[0]["lease_ms"] == 7_200_000
    assert sent(gateway, "/pull")[-1]["lease_ms"] == 7_200_000


def test_an_ack_goes_by_itself_if_its_pull_is_answered_without_results(
    gateway: Gateway, behind: Client, channel: str
) -> None:
    gateway.own_page = b'{"deliveries": []}'
    gateway.own_status = lambda body: 200 if b'"settle"' in body else None
    behind.publish(channel, 1)
    behind.work(channel, "q", id, until_empty=True)
    assert [len(settle["ack"]) for settle in sent(gateway, "/settle")] == [1]


def test_acks_go_with_pulls_while_another_verdict_is_slow(
    gateway: Gateway, client: Client, channel: str
) -> None:
    client.ensure_proxy(channel, "q", qos={"max_deliveries": 1}, update=True)
    client.publish_batch(channel, map(NewEvent, range(4)))
    last_began = threading.Event()
    alone = []

    def delay_nack(body: bytes) -> None:
        if b"nack" in body:
            last_began.wait(SOON)

    def handle(job: Delivery) -> float:
        if job.data == 3:
            alone.extend(body for _, body in gateway.requests if body.startswith(b'{"ack"'))
            last_began.set()
        return 1 / job.data

    gateway.own_status = delay_nack
    with Client(gateway.url, gateway.token) as own:
        own.work(channel, "q", handle, until_empty=True)
    assert last_began.is_set() and alone == []
