"""Lost answers to pulls, the reasons of failures, suspects, and nodes that know none of these."""

import json
import os
import threading
import time

from conftest import SOON, Cluster, working
from gateway import Gateway

from aqueduct_client import Client, Delivery, Retry
from aqueduct_client._job import describe_error
from aqueduct_client._stack_trace import stack_trace


def test_a_lost_answer_costs_no_attempt(cluster: Cluster, client: Client, channel: str) -> None:
    client.ensure_proxy(channel, "q", qos={"ack_wait": "1h", "max_deliveries": 1})
    client.publish(channel, 1)
    losses = iter([True, True])
    got: list[Delivery] = []
    with Gateway(cluster) as gateway, Client(gateway.url, gateway.token) as behind:
        gateway.loses = lambda answer: b"body_base64" in answer and next(losses, False)
        with working(behind, channel, "q", got.append):
            cluster.until(lambda: got)
    assert [of.delivery for of in got] == [1]
    pulls = [json.loads(body) for path, body in gateway.requests if path.endswith("/pull")]
    assert len(pulls) >= 3
    assert f"-{os.getpid()}-" in pulls[0]["consumer"]


def test_each_dead_letter_has_its_own_error(cluster: Cluster, client: Client, channel: str) -> None:
    class Unreadable(Exception):
        def __str__(self) -> str:
            raise ValueError

    retry = Retry(1)
    retry.__cause__ = OSError("busy")
    errors = [LookupError("no \ud800 mailbox" + "x" * 2_000_000), Unreadable(), retry]

    def handle(delivery: Delivery) -> None:
        raise errors[delivery.data]

    client.ensure_proxy(channel, "q", qos={"max_deliveries": 1})
    for index in range(3):
        client.publish(channel, index)
    client.work(channel, "q", handle, concurrency=3, until_empty=True)
    letters = cluster.api("GET", f"{channel}.dead/events?from=all")["events"]
    reasons = {of["event"]["data"]: of["dead_letter"]["reason"] for of in letters}
    for index, text in enumerate(["LookupError: no ? mailbox", "Unreadable", "OSError: busy"]):
        assert text in reasons[index]


def test_a_long_reason_and_a_long_stack_trace_are_cut_with_a_mark() -> None:
    assert describe_error(ValueError("é" * 2000)) == "ValueError: " + "é" * 1011 + "…"

    def fail() -> None:
        raise ValueError

    fail.__code__ = fail.__code__.replace(co_filename="é" * 3000)
    try:
        fail()
    except ValueError as error:
        trace = stack_trace(error)
    assert trace is not None
    assert trace.startswith("…\n")
    assert trace.endswith("\nValueError")
    assert "é" not in trace


def test_a_failure_has_a_stack_trace_without_data(
    cluster: Cluster, client: Client, channel: str
) -> None:
    def look_up(name: str) -> None:
        raise KeyError(name)

    def handle(delivery: Delivery) -> None:
        try:
            look_up(delivery.data)
        except KeyError as error:
            raise ValueError(delivery.data) from error

    client.ensure_proxy(channel, "q", qos={"max_deliveries": 1})
    client.publish(channel, "a secret")
    client.work(channel, "q", handle, until_empty=True)
    trace = cluster.api("GET", f"{channel}/explain?seq=1&proxy=q")["proxies"][0]["stack_trace"]
    assert trace.index("in look_up") < trace.index("\nKeyError") < trace.index("\nValueError")
    assert "a secret" not in trace


def test_a_suspect_runs_alone(cluster: Cluster, client: Client, channel: str) -> None:
    client.ensure_proxy(channel, "q", qos={"max_deliveries": 2})
    client.publish(channel, "suspect")
    cluster.api("POST", f"{channel}/proxies/q/pull", json={"wait_ms": 30_000, "lease_ms": 2000})
    client.publish(channel, "before")
    steps = []
    has_suspect = threading.Event()

    def handle(delivery: Delivery) -> None:
        steps.append(delivery.data)
        if delivery.data == "before":
            assert has_suspect.wait(SOON)
            client.publish(channel, "after")
        time.sleep(0.3)  # the job's work
        steps.append(delivery.data)

    with Gateway(cluster) as gateway, Client(gateway.url, gateway.token) as behind:
        gateway.loses = lambda answer: bool(b'"suspect":true' in answer and has_suspect.set())
        behind.work(channel, "q", handle, concurrency=8, until_empty=True)
    assert len(steps) == 6
    assert steps[steps.index("suspect") + 1] == "suspect"
    assert steps.index("suspect") % 2 == 0
