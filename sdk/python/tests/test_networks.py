"""Nodes that hang or are slow, gateways and proxies."""

import asyncio
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest
from conftest import SOON, Cluster, python, working
from gateway import Gateway

from aqueduct_client import AqueductError, AsyncClient, Client, Delivery, NewEvent, _status
from aqueduct_client._nodes import Nodes
from aqueduct_client._rules import QUEUE_PROXY
from aqueduct_client._runtime import Blocking, complete
from aqueduct_client._session import Session


def test_a_client_with_a_short_timeout_leaves_a_node_that_never_answers(
    cluster: Cluster, channel: str
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        urls = [f"http://127.0.0.1:{silent.getsockname()[1]}", *cluster.urls]
        Client(urls, **cluster.access, timeout=4).publish(channel, 1)


def test_waits_leave_a_node_that_never_answers_after_six_seconds(
    cluster: Cluster, client: Client, channel: str
) -> None:
    queue = client.queue(f"{channel}q", keep_results="1d")
    job = queue.enqueue(7)
    queue.work(lambda job: job.data, until_empty=True)
    with socket.create_server(("127.0.0.1", 0)) as silent, ThreadPoolExecutor() as pool:
        urls = [f"http://127.0.0.1:{silent.getsockname()[1]}", *cluster.urls]
        with Client(urls, **cluster.access) as one, Client(urls, **cluster.access) as other:
            began = time.monotonic()
            asked = _status.ask(one._session(), f"{channel}q", QUEUE_PROXY, job.id, wait=SOON)
            status = pool.submit(complete, asked)
            event = other.last(f"{channel}q.results", job.id, wait=SOON)
            assert (status.result().phase, event.data) == ("succeeded", 7)
            assert time.monotonic() - began < 7.5


@pytest.mark.slow
def test_a_stream_leaves_a_node_that_hangs(cluster: Cluster, client: Client, channel: str) -> None:
    others = cluster.leader_first()[1:]
    client.publish(channel, 1)
    stream = client.stream(channel, start="all")
    assert next(stream).data == 1
    assert cluster.order("pause") == "done"
    try:
        Client(others, **cluster.access).publish(channel, 2)
        began = time.monotonic()
        assert next(stream).data == 2
        assert time.monotonic() - began < 15
    finally:
        cluster.order("resume")


@pytest.mark.slow
def test_a_worker_stays_with_a_slow_link_and_gets_each_body_once(
    cluster: Cluster, client: Client, channel: str
) -> None:
    client.ensure_proxy(channel, "far")
    client.publish(channel, bytes(900_000))
    got: list[Delivery] = []
    with Gateway(cluster) as gateway, Client(gateway.url, gateway.token, timeout=2) as far:
        gateway.seconds_per_piece = 0.1
        far.work(channel, "far", got.append, until_empty=True)
    assert [(delivery.data, delivery.delivery) for delivery in got] == [(bytes(900_000), 1)]
    assert gateway.answer_bytes < 1_300_000


@pytest.mark.slow
def test_a_page_of_a_gateway_is_not_the_answer_of_the_cluster(
    cluster: Cluster, channel: str
) -> None:
    got: list[Delivery] = []
    with Gateway(cluster) as gateway, Client(gateway.url, gateway.token) as client:
        with working(client, channel, "p", got.append):
            for count, status in enumerate((404, 403, 200, 302, 503), 1):
                pages = [status] * 4
                gateway.own_status = lambda _, pages=pages: pages.pop() if pages else None
                client.publish(channel, status)
                cluster.until(lambda count=count: len(got) == count)
        gateway.own_status = lambda _: 404
        began = time.monotonic()
        with pytest.raises(AqueductError, match="http port"):
            Client(gateway.url).work(channel, "p", print)
        assert time.monotonic() - began < 10


@pytest.mark.slow
def test_an_exclusive_worker_works_behind_a_load_balancer(
    cluster: Cluster, client: Client, channel: str
) -> None:
    client.ensure_proxy(channel, "one", qos={"exclusive_consumer": True, "ack_wait": "2s"})
    client.publish_batch(channel, map(NewEvent, range(30)))
    got: list[Delivery] = []

    def handle(delivery: Delivery) -> None:
        got.append(delivery)
        if delivery.data == 10:
            time.sleep(5)  # a job that outlasts its first lease

    with Gateway(cluster) as gateway, Client(gateway.url, gateway.token) as balanced:
        began = time.monotonic()
        balanced.work(channel, "one", handle, until_empty=True)
    assert time.monotonic() - began < 20
    assert [delivery.data for delivery in got] == list(range(30))
    assert len({delivery.fencing for delivery in got}) == 1


def test_the_next_exclusive_worker_begins_at_once(client: Client, channel: str) -> None:
    client.ensure_proxy(channel, "one", qos={"exclusive_consumer": True, "ack_wait": "40s"})
    began = time.monotonic()
    for number in range(2):
        client.publish(channel, number)
        client.work(channel, "one", id, until_empty=True)
    assert time.monotonic() - began < 20


@pytest.mark.slow
def test_a_lease_outlasts_renewals_that_reach_a_hung_node(
    cluster: Cluster, client: Client, channel: str
) -> None:
    client.ensure_proxy(channel, "long", qos={"ack_wait": "8s"})
    client.publish(channel, 1)
    hangs = iter([True] * 3)
    done = threading.Event()
    taken_meanwhile: list[object] = []

    def handle(_: Delivery) -> None:
        answer = cluster.api("POST", f"{channel}/proxies/long/pull", json={"wait_ms": 9000})
        taken_meanwhile.extend(answer["deliveries"])
        done.set()

    def hang_three_renewals(body: bytes) -> int | None:
        return 502 if b"touch" in body and next(hangs, False) and done.wait(SOON) else None

    with Gateway(cluster) as gateway, Client(gateway.url, gateway.token) as balanced:
        gateway.own_status = hang_three_renewals
        balanced.work(channel, "long", handle, until_empty=True)
    assert taken_meanwhile == []


def test_a_quick_answer_ends_the_longer_limit_after_silence() -> None:
    nodes = Nodes("127.0.0.1:1", None, None, None, None)
    for limit in (10, 20, 40):
        nodes.was_silent(nodes.silence_max(5))
        assert nodes.silence_max(5) == limit
    nodes.answered(0.01)
    assert nodes.silence_max(5) == 5


def test_a_host_name_is_resolved_after_the_main_thread(cluster: Cluster, channel: str) -> None:
    script = """
import asyncio, sys, threading
from aqueduct_client import AsyncClient
async def publish():
    threading.main_thread().join()
    async with AsyncClient(*sys.argv[1:3]) as client:
        await client.publish(sys.argv[3], 1)
    print("published")
threading.Thread(target=asyncio.run, args=[publish()]).start()"""
    with Gateway(cluster) as gateway:
        url = f"localhost:{gateway.server_port}"
        with python("-c", script, url, gateway.token, channel) as process:
            assert process.communicate(timeout=SOON)[0] == "published\n"


def test_no_secret_is_in_a_log_or_an_error(caplog: pytest.LogCaptureFixture) -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{closed.getsockname()[1]}"
        for url, token in [
            (f"http://shop:sesame@{address}", None),
            (f"http://shop:sesame/1@{address}", None),
            (f"ftp://shop:sesame@{address}", None),
            (f"{address}?access_token=sesame", None),
            (address, "sesame\nsesame"),
        ]:
            with pytest.raises((AqueductError, ValueError)) as raised:
                Client(url, token, timeout=0.5).publish("c", 1)
            assert "sesame" not in f"{raised.value} {raised.value!r} {caplog.text}"


@pytest.mark.parametrize(
    ("url", "token", "is_proxied"),
    [
        ("http://127.0.0.1:7403", None, False),
        ("https://localhost:7403", "t", False),
        ("http://node.invalid:7403", "t", False),
        ("http://node.invalid:7403", None, True),
        ("https://node.invalid:7403", "t", True),
        ("https://near.invalid:7403", "t", False),
    ],
)
def test_a_proxy_of_the_environment_never_sees_a_token(
    monkeypatch: pytest.MonkeyPatch, url: str, token: str | None, is_proxied: bool
) -> None:
    def refuse(target: str | tuple[str, int], *_: object, **__: object) -> None:
        dialled.add(target if isinstance(target, str) else target[0])
        raise ConnectionRefusedError

    dialled: set[str] = set()
    monkeypatch.setattr(socket, "create_connection", refuse)
    monkeypatch.setattr(socket, "getaddrinfo", refuse)
    for name in ("http_proxy", "https_proxy"):
        monkeypatch.setenv(name, "http://proxy.invalid:3128")
    monkeypatch.setenv("no_proxy", "near.invalid")
    with pytest.raises(AqueductError):
        Client(url, token, timeout=0.01).publish("c", 1)
    assert [host == "proxy.invalid" for host in dialled] == [is_proxied]


def test_a_named_proxy_tunnels_tls(cluster: Cluster, channel: str) -> None:
    def copy(source: socket.socket, target: socket.socket) -> None:
        with suppress(OSError):
            while data := source.recv(65536):
                target.sendall(data)
            target.shutdown(socket.SHUT_WR)

    def tunnel(listener: socket.socket) -> bytes:
        with listener.accept()[0] as near:
            head = near.recv(1000)
            port = int(head.split()[1].rpartition(b":")[2])
            with socket.create_connection(("127.0.0.1", port)) as far:
                near.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
                threading.Thread(target=copy, args=[far, near]).start()
                copy(near, far)
        return head

    async def publish(proxy: str) -> None:
        async with AsyncClient(cluster.urls, **cluster.access, http_proxy=proxy) as client:
            await client.publish(channel, 2)

    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor(1) as pool:
        listener.settimeout(SOON)
        heads = pool.map(tunnel, [listener] * 2)
        proxy = f"127.0.0.1:{listener.getsockname()[1]}"
        with Client(cluster.urls, **cluster.access, http_proxy=proxy) as client:
            client.publish(channel, 1)
        asyncio.run(publish(proxy))
        assert [head[:7] for head in heads if b"Bearer" not in head] == [b"CONNECT"] * 2


@pytest.mark.parametrize(
    ("url", "token", "scheme"),
    [
        ("node1:7403", "secret", "https"),
        ("ada:secret@192.0.2.1:7403", None, "https"),
        ("localhost.example:7403", "secret", "https"),
        ("node1:7403", None, "http"),
        ("http://node1:7403", "secret", "http"),
        ("127.0.0.1:7403", "secret", "http"),
        ("[::1]:7403", "secret", "http"),
        ("localhost:7403", "secret", "http"),
    ],
)
def test_credentials_cross_a_network_in_clear_only_after_http(
    url: str, token: str | None, scheme: str
) -> None:
    assert Client(url, token)._nodes.addresses[0].url.startswith(f"{scheme}://")


@pytest.mark.parametrize(("url", "has_hint"), [("http://node1", True), ("http://node1:80", False)])
def test_an_unreachable_address_without_a_port_is_told_the_default(
    url: str, has_hint: bool
) -> None:
    session = Session(Client(url)._nodes, Blocking())
    failure = session._unreachable(url, OSError("refused"), 1, was_sent=False)
    assert ("7403" in failure.error.hint) == has_hint
