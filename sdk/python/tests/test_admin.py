"""Schedules, and what users with few rights can do."""

from typing import Any

import pytest
from conftest import SOON, Cluster
from gateway import Gateway

from aqueduct_client import AqueductError, Client, JobFailed, OutcomeUnknown


def test_a_schedule_is_listed_paused_and_run(
    cluster: Cluster, client: Client, channel: str
) -> None:
    client.ensure_schedule(channel, "s", "0 0 29 2 *", deadline=90)
    client.pause_schedule(channel, "s")
    assert [(of.name, of.paused, of.deadline) for of in client.schedules(channel)] == [
        ("s", True, 90)
    ]
    assert client.run_schedule(channel, "s") == 1
    with Gateway(cluster) as gateway, Client(gateway.url, gateway.token) as behind:
        gateway.loses = lambda _: True
        with pytest.raises(OutcomeUnknown):
            behind.run_schedule(channel, "s")
        assert len(gateway.requests) == 1
    client.resume_schedule(channel, "s")
    assert [(of.paused, of.next[0].day) for of in client.schedules(channel)] == [(False, 29)]


@pytest.mark.parametrize("right", ["consume", pytest.param("publish", marks=pytest.mark.slow)])
def test_what_exists_is_ensured_without_manage(
    cluster: Cluster, client: Client, channel: str, right: str
) -> None:
    rich = {"type": "t", "key": "k", "priority": 3, "expires_in": 9, "attributes": {"a": True}}
    events: list[tuple[str, Any, dict[str, Any]]] = [
        ("@every 2400h", None, {"priority": 0}),
        ("TZ=Asia/Tokyo 0 0 29 2 *", b"\xff", {"source": "/shop", "no_overlap": True}),
        (" 0  0 29 feb *", "", {"zone": "europe/berlin"}),
        ("@every 100d", b"[1]", {"content_type": "application/json"}),
        ("@every 100d", {"n": 1.5}, rich),
    ]
    with cluster.user(**{right: [channel]}) as user:
        user.ensure_channel(channel)
        user.ensure_proxy(channel, "p", qos={"ack_wait": 2000}, types=[], filter="", update=True)
        with pytest.raises(AqueductError):
            user.ensure_channel(channel, qos={"keep_last": True})
        with pytest.raises(AqueductError):
            user.ensure_proxy(channel, "p", types="other")
        with pytest.raises(AqueductError, match="not_allowed"):
            user.ensure_schedule(channel, "s", "@daily")
        for schedule, data, options in events:
            client.ensure_schedule(channel, "s", schedule, data, **options)
            user.ensure_schedule(channel, "s", schedule, data, **options)
        with pytest.raises(AqueductError, match="differs in schedule") as refused:
            user.ensure_schedule(channel, "s", "@daily", "other")
        assert ("its event" in refused.value.hint) == (right == "consume")


def test_a_caller_learns_that_the_worker_of_a_unique_job_has_died(
    cluster: Cluster, client: Client, channel: str
) -> None:
    results = f"{channel}-results"
    client.ensure_channel(results, qos={"keep_last": True})
    client.ensure_channel(
        channel, qos={"on_same_subject": "keep_first", "max_deliveries": 1}, update=True
    )
    first, second = [client.publish(channel, 1, subject="s") for _ in range(2)]
    cluster.api("POST", f"{channel}/proxies/p/pull", json={"wait_ms": 30_000, "lease_ms": 1000})
    with pytest.raises(JobFailed, match="max deliveries") as failed:
        client.result(results, second, wait=SOON)
    assert failed.value.id == first.id
    with (
        cluster.user(publish=[channel], consume=[results]) as user,
        pytest.raises(TimeoutError, match="consume"),
    ):
        user.result(results, first)
