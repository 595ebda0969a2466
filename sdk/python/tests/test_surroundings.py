"""A CA that is replaced, a slow name server, and an outage of all nodes."""

import asyncio
import itertools
import shutil
import socket
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import certifi
import pytest
from conftest import SOON, Cluster, working
from gateway import Gateway

from aqueduct_client import AqueductError, AsyncClient, Client, Delivery, _connections
from aqueduct_client._threads import Wakeup


def test_a_running_client_follows_its_ca_file(
    cluster: Cluster,
    client: Client,
    channel: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
) -> None:
    def arrives(data: str) -> None:
        own.publish(channel, data)
        cluster.until(lambda: data in got)

    monkeypatch.setattr(_connections.Pool, "_pop", lambda *_: None)  # no connection is reused
    right = Path(cluster.access["ca"]).read_text()
    wrong = Path(certifi.where()).read_text().partition("-----END CERTIFICATE-----\n")
    file = tmp_path / "ca.pem"
    file.write_text(wrong[0] + wrong[1])
    got: list[str] = []
    own = Client(cluster.urls, cluster.access["token"], ca=file)
    with pytest.raises(AqueductError, match="untrusted"):
        own.publish(channel, "refused")
    shutil.copy(cluster.access["ca"], file)
    with own, working(own, channel, "p", lambda job: got.append(job.data)):
        arrives("new")
        file.unlink()
        arrives("missing")
        file.write_text(right[: len(right) // 2])
        arrives("half written")
        # A CA that has left the file is trusted no more, and the worker waits for its return.
        file.write_text(wrong[0] + wrong[1])
        client.publish(channel, "late")
        cluster.until(lambda: "certificate verify failed" in caplog.text)
        file.write_text(right)
        arrives("restored")


class NameServer:
    """Answers for the names that end in `.test`, while `is_quick` is set."""

    def __init__(self) -> None:
        self.is_quick = threading.Event()
        self.asked: list[str] = []
        self._real = socket.getaddrinfo

    def look_up(self, host: str, *rest: Any, **options: Any) -> Any:
        if host.endswith(".test"):
            self.asked.append(host)
            self.is_quick.wait(SOON)
            if host == "gone.test":
                raise socket.gaierror(socket.EAI_NONAME, "no such name")
            host = "127.0.0.1"
        return self._real(host, *rest, **options)


@pytest.fixture
def names(monkeypatch: pytest.MonkeyPatch) -> Iterator[NameServer]:
    server = NameServer()
    monkeypatch.setattr(socket, "getaddrinfo", server.look_up)
    yield server
    server.is_quick.set()


def test_an_error_names_a_lookup_that_is_slow_or_has_failed(names: NameServer) -> None:
    async def publish() -> None:
        async with AsyncClient("slow.test", timeout=0.3, http_proxy="") as client:
            await client.publish("c", 1)

    slow = r"the DNS lookup of slow\.test has not ended in time"
    with pytest.raises(AqueductError, match=slow):
        Client("slow.test", timeout=0.3, http_proxy="").publish("c", 1)
    with pytest.raises(AqueductError, match=slow):
        asyncio.run(publish())
    assert names.asked == ["slow.test"] * 2, "the attempts of a client share one lookup"
    names.is_quick.set()
    with pytest.raises(AqueductError, match=r"DNS lookup of gone\.test has failed: .*no such name"):
        Client("gone.test", timeout=0.3, http_proxy="").publish("c", 1)


@pytest.mark.slow
def test_a_slow_name_server_holds_up_neither_a_failover_nor_renewals(
    cluster: Cluster, channel: str, names: NameServer
) -> None:
    def handle(job: Delivery) -> None:
        names.is_quick.clear()
        in_use = first if any(path.endswith("/pull") for path, _ in first.requests) else second
        in_use.own_status = lambda _: 502
        pull = cluster.api("POST", f"{channel}/proxies/p/pull", json={"wait_ms": 3000})
        runs.append((job.delivery, pull["deliveries"]))

    runs: list[object] = []
    with Gateway(cluster) as first, Gateway(cluster) as second:
        urls = [f"a.test:{first.server_port}", f"b.test:{second.server_port}"]
        with Client(urls, first.token, timeout=4) as client:
            # The first lookups outlast an attempt.
            threading.Timer(1.2, names.is_quick.set).start()
            client.publish(channel, 1)
            client.work(channel, "p", handle, until_empty=True)
    assert runs == [(1, [])]


@pytest.mark.parametrize("hangs", [pytest.param(False, marks=pytest.mark.slow), True])
def test_a_failed_renewal_is_repeated_every_second(
    cluster: Cluster, client: Client, channel: str, hangs: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(body: bytes) -> int | None:
        if b"touch" not in body:
            return None
        times.append(time.monotonic())
        if times[-1] > times[0] + 3:
            is_back.set()
            return None
        if hangs:
            is_back.wait(SOON)
        return 503

    # The lease is long, so its usual times would allow a silence of five seconds.
    client.ensure_proxy(channel, "long", qos={"ack_wait": "40s"})
    client.publish(channel, 1)
    wait = Wakeup.wait  # only the wait for the first renewal is cut short
    monkeypatch.setattr(Wakeup, "wait", lambda self, seconds: wait(self, min(seconds, 2.5)))
    times: list[float] = []
    is_back = threading.Event()
    with Gateway(cluster) as gateway, Client(gateway.url, gateway.token, timeout=SOON) as worker:
        gateway.own_status = fail
        worker.work(channel, "long", lambda _: is_back.wait(SOON), until_empty=True)
    assert is_back.is_set()
    assert max(later - earlier for earlier, later in itertools.pairwise(times)) < 2


def test_a_job_that_ends_during_a_long_outage_is_acknowledged_after_it(
    cluster: Cluster, client: Client, channel: str
) -> None:
    def handle(job: Delivery) -> None:
        back = time.monotonic() + 2
        gateway.own_status = lambda _: 503 if time.monotonic() < back else None
        runs.append(job.delivery)

    client.ensure_proxy(channel, "long", qos={"ack_wait": "10m"})
    client.publish(channel, 1)
    runs: list[int] = []
    with (
        Gateway(cluster) as gateway,
        Client(gateway.url, gateway.token, timeout=0.5) as worker,
        working(worker, channel, "long", handle),
    ):
        cluster.until(lambda: cluster.api("GET", f"{channel}/proxies/long")["acked"] == 1)
    assert runs == [1]
