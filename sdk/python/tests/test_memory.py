"""What only `MemoryClient` does. `test_applications.py` compares it with a cluster."""

import threading
from collections.abc import Callable

import pytest

from aqueduct_client import Delivery, NewEvent
from aqueduct_client.testing import MemoryClient


def test_jobs_run_in_the_thread_of_the_test_without_waiting() -> None:
    runs = []

    def handle(job: Delivery) -> None:
        runs.append((job.data, threading.current_thread()))
        if job.data == "bad":
            raise KeyError("to")

    client = MemoryClient()
    qos = {"max_deliveries": 4, "redelivery_delay": "1h", "redelivery_delay_max": "1d"}
    client.ensure_proxy("default", "p", qos=qos)
    client.publish("default", "bad", delay=3600)
    client.publish("default", "late", delay=5 * 3600)
    client.advance(3601)
    assert client.backlog("default", "p") == (1, 0, 1)
    client.work("default", "p", handle, until_empty=True)
    order = ["bad", "bad", "bad", "late", "bad"]
    assert runs == [(data, threading.current_thread()) for data in order]
    reason = "max deliveries (4) reached: KeyError: 'to'"
    assert client.dead_letters("default") == [(client.events("default")[0], "p", reason)]


def test_the_clock_skips_the_intervals_of_a_key() -> None:
    client = MemoryClient()
    queue = client.queue("calls", qos={"rate_limit_per_key": "1/min"})
    for _ in range(3):
        queue.enqueue(0, key="a")
    queue.work(lambda _: None, until_empty=True)
    queue.enqueue(0)
    first, *_, last = client.events("calls")
    assert (last.accepted_at - first.accepted_at).seconds // 60 == 2


def test_a_job_that_fails_for_ever_ends_the_worker() -> None:
    client = MemoryClient()
    client.ensure_proxy("default", "p", qos={"order_by_key": True})
    client.publish("default", 0)
    with pytest.raises(RuntimeError, match="ZeroDivisionError.*max_deliveries"):
        client.work("default", "p", lambda job: 1 / job.data, until_empty=True)


def test_a_job_has_25_attempts_with_pauses_that_double() -> None:
    client = MemoryClient()
    client.ensure_proxy("default", "p")
    client.publish("default", 0)
    client.work("default", "p", lambda job: 1 / job.data, until_empty=True)
    assert client.dead_letters("default")[0].reason.startswith("max deliveries (25)")
    client.publish("default", 1)
    first, last = client.events("default")
    assert (last.accepted_at - first.accepted_at).seconds // 3600 == 13


@pytest.mark.parametrize(
    "call",
    [
        lambda client: client.ensure_proxy("default", "q", filter="data > 1"),
        lambda client: client.ensure_proxy("default", "q", qos={"rate_limit": 1}),
        lambda client: client.ensure_schedule("default", "s", "@daily"),
        lambda client: client.cancel("default", "s"),
        lambda client: client.transact([("default", NewEvent(1, id="1"))], id="1"),
        lambda client: next(client.stream("default")),
        lambda client: client.work("default", "p", lambda job: job.publish("@system", 1)),
    ],
)
def test_what_it_lacks_is_refused(call: Callable[[MemoryClient], object]) -> None:
    client = MemoryClient()
    client.ensure_proxy("default", "p")
    client.publish("default", 1)
    with pytest.raises(NotImplementedError, match="against a node"):
        call(client)


def test_a_proxy_starts_at_a_time_or_with_the_last_events() -> None:
    client = MemoryClient()
    for data in "abc":
        client.advance(3600)
        client.publish("default", data)
    for start, expected in [("-90m", "bc"), ("last:1", "c"), ("last:9", "abc"), ("last:0", "")]:
        jobs: list[Delivery] = []
        name = "p" + start.replace(":", "")
        client.ensure_proxy("default", name, start=start)
        client.work("default", name, jobs.append, until_empty=True)
        assert "".join(job.data for job in jobs) == expected
    first, second, _ = client.events("default")
    assert 3599 < (second.accepted_at - first.accepted_at).total_seconds() < 3700
