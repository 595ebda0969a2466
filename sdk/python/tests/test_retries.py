"""Jobs that are put off, and jobs that hang."""

import json
import threading
from unittest.mock import MagicMock

import pytest
from conftest import Cluster, working
from gateway import Gateway

from aqueduct_client import Client, Delivery, Retry, Snooze, _rules, _suspects


def settlements(cluster: Cluster, channel: str, error: Exception, refusal: str) -> list[bytes]:
    """What a worker sends after `error` to a node that refuses the first request with a delay."""

    def handle(_: Delivery) -> None:
        raise error

    def sent() -> list[bytes]:
        return [body for _, body in gateway.requests if b"delay_ms" in body]

    with Gateway(cluster) as gateway, Client(gateway.url, gateway.token) as client:
        page = {"error": {"code": "bad_request", "message": refusal, "hint": ""}}
        gateway.own_page = json.dumps(page).encode()
        gateway.own_status = lambda body: 400 if body in sent()[:1] else None
        client.ensure_proxy(channel, "q")
        client.publish(channel, 1)
        with working(client, channel, "q", handle):
            cluster.until(lambda: client.backlog(channel, "q").delayed)
        return list(dict.fromkeys(sent()))


def test_a_delay_reaches_a_week_and_at_an_older_node_an_hour(
    cluster: Cluster, channel: str
) -> None:
    sent = settlements(cluster, channel, Retry(1e9), "delay_ms is out of range")
    assert [json.loads(body)["delay_ms"] for body in sent] == [604_800_000, 3_600_000]


def test_the_leader_chooses_the_backoff_unless_it_is_older(
    cluster: Cluster, client: Client, channel: str
) -> None:
    client.ensure_proxy(channel, "q", qos={"redelivery_delay": "1h"})
    first, second = settlements(cluster, channel, KeyError(), "unknown field `back_off`")
    assert json.loads(first) == json.loads(second) | {"back_off": True}


def test_an_older_node_gets_a_nack_for_a_snooze(cluster: Cluster, channel: str) -> None:
    first, second = settlements(cluster, channel, Snooze(900), "unknown field `snooze`")
    assert json.loads(first)["snooze"] == json.loads(second)["nack"]
    assert json.loads(second)["delay_ms"] == 900_000


@pytest.mark.parametrize("hung", ["other", "suspect"])
def test_a_hung_job_and_a_suspect_stop_no_other_job(
    cluster: Cluster,
    client: Client,
    channel: str,
    hung: str,
    caplog: pytest.LogCaptureFixture,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(_rules, "PATIENCE", 0.2)
    monkeypatch.setattr(_rules, "GIVE_BACK", 0.2)
    monkeypatch.setattr(_rules, "ALONE", 0.2)
    path = f"{channel}/proxies/q"
    started = []
    finish = threading.Event()

    def handle(job: Delivery) -> None:
        started.append(job.data)
        if job.data == hung:
            finish.wait()

    client.ensure_proxy(channel, "q", qos={"max_deliveries": 2})
    client.publish(channel, "suspect")
    pulled = cluster.api("POST", f"{path}/pull", json={"wait_ms": 30_000, "lease_ms": 600_000})
    client.publish(channel, "other")
    with working(client, channel, "q", handle, concurrency=2):
        try:
            cluster.until(lambda: started)
            expiry = {"touch": [pulled["deliveries"][0]["token"]], "lease_ms": 1}
            cluster.api("POST", f"{path}/settle", json=expiry)
            cluster.until(lambda: hung in started)
            cluster.until(lambda: hung == "suspect" or "is given back" in caplog.text)
            client.publish(channel, "sound")
            cluster.until(lambda: "sound" in started)
            assert ("suspect" in started) == (hung == "suspect")
            monkeypatch.setattr(_rules, "HUNG", 0.2)
            cluster.until(lambda: "suspect" in started)
        finally:
            finish.set()
        cluster.until(lambda: cluster.api("GET", path)["acked"] == 3)


def test_a_suspect_waits_five_minutes_for_a_hung_suspect_and_names_it_once(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    clock = MagicMock()
    monkeypatch.setattr(_suspects, "time", clock)
    leases = MagicMock()
    leases.__contains__.return_value = True
    suspects = _suspects.Suspects()

    def starts(seq: int, now: float) -> bool:
        clock.monotonic.return_value = now
        job = MagicMock(pulled=0, delivery=MagicMock(seq=seq))
        suspects.held[job] = leases
        return suspects.decide([leases])[0] is job

    assert starts(1, 0)
    leases.starts.return_value = [(0, 1)]
    assert [starts(2, now) for now in (10, 299, 300)] == [False, False, True]
    assert caplog.text.count("waits for the job of event 1") == 1
