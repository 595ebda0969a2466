"""Jobs that are put off, and jobs that hang."""

import json
import threading
from unittest.mock import MagicMock

import pytest
from conftest import Cluster, working
from gateway import Gateway

from aqueduct_client import Client, Delivery, JobFailed, Retry, Snooze, _rules, _suspects


@pytest.mark.parametrize(
    ("error", "action", "delay"),
    [
        (Retry(604_800), "nack", {"delay_ms": 604_800_000}),
        (KeyError(), "nack", {"back_off": True}),
        (Snooze(900), "snooze", {"delay_ms": 900_000}),
    ],
    ids=["the longest retry", "the leader's backoff", "a snooze"],
)
def test_the_error_of_a_handler_decides_the_delay(
    cluster: Cluster, channel: str, error: Exception, action: str, delay: dict[str, int]
) -> None:
    def handle(_: Delivery) -> None:
        raise error

    with Gateway(cluster) as gateway, Client(gateway.url, gateway.token) as client:
        client.ensure_proxy(channel, "q", qos={"redelivery_delay": "1h"})
        client.publish(channel, 1)
        with working(client, channel, "q", handle):
            cluster.until(lambda: client.backlog(channel, "q").delayed)
    bodies = [json.loads(body) for path, body in gateway.requests if path.endswith("/settle")]
    sent = next(body for body in bodies if action in body)
    assert {name: sent[name] for name in ("delay_ms", "back_off") if name in sent} == delay


@pytest.mark.parametrize("error", [Retry(604_801), Snooze(float("inf"))], ids=["retry", "snooze"])
def test_a_job_that_asks_for_too_long_a_pause_is_given_up(
    client: Client, channel: str, error: Exception
) -> None:
    def handle(_: Delivery) -> None:
        raise error

    queue = client.queue(f"{channel}.jobs", keep_results="1h")
    job = queue.enqueue(1)
    queue.work(handle, until_empty=True)
    with pytest.raises(JobFailed, match="at most seven days"):
        queue.result(job)
    assert queue.status(job).attempts == 1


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
