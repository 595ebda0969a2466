"""Publishing, ensuring, and errors."""

import json
import os
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from datetime import timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from conftest import Cluster

from aqueduct_client import AqueductError, Client, NewEvent, OutcomeUnknown, _nodes


def test_the_timeout_does_not_cut_the_repeat_of_a_partly_accepted_batch() -> None:
    retries = _nodes.Retries(_nodes.Nodes("127.0.0.1:1", None, None, 60, ""))
    deadline = retries.deadline
    error = {"code": "partly_accepted", "message": "only 1 of 2 events", "hint": ""}
    retries.pause_after(_nodes.failure_of("url", 504, {"error": error}))
    assert retries.deadline == deadline + _nodes.ATTEMPT_TIMEOUT


def test_each_event_is_taken_once_through_leader_kills(
    cluster: Cluster, client: Client, channel: str
) -> None:
    with ThreadPoolExecutor(1) as pool:
        kills = pool.submit(lambda: [cluster.order("kill") for _ in range(2)])
        ids = []
        while not kills.done():
            ids.append(client.publish(channel, len(ids)).id)
            ids += [one.id for one in client.publish_batch(channel, map(NewEvent, "abc"))]
        assert kills.result() == ["done", "done"]
    assert cluster.api("GET", channel)["accepted"] == len(ids)
    stream = client.stream(channel, start="all")
    assert [next(stream).id for _ in ids] == ids


def test_a_repeated_id_is_a_duplicate(client: Client, channel: str) -> None:
    first, again = (client.publish(channel, "x", id="order-1") for _ in range(2))
    assert (first.seq, first.duplicate, again.seq, again.duplicate) == (1, False, 1, True)


def test_errors_have_the_code_and_hint_of_the_node(
    cluster: Cluster, client: Client, channel: str
) -> None:
    client.ensure_channel(channel)
    client.ensure_proxy(channel, "p", qos={"ack_wait": 2000})
    with (
        Client(cluster.urls, "a-wrong-token", ca=cluster.access["ca"]) as stranger,
        Client(cluster.urls, cluster.access["token"]) as without_ca,
    ):
        for call, code in [
            (lambda: client.publish("nowhere", 1), "unknown_channel"),
            (lambda: client.ensure_channel(channel, qos={"ack_wait": "1h"}), "channel_exists"),
            (lambda: client.ensure_proxy(channel, "p", types="other"), "proxy_exists"),
            (lambda: client.work(channel, "nobody", print), "unknown_proxy"),
            (lambda: next(client.stream("nowhere")), "unknown_channel"),
            (lambda: stranger.publish(channel, 1), "unauthorized"),
            (lambda: without_ca.publish(channel, 1), "untrusted"),
        ]:
            with pytest.raises(AqueductError) as raised:
                call()
            assert (type(raised.value), raised.value.code) == (AqueductError, code)
            assert raised.value.hint and raised.value.hint in str(raised.value)


@contextmanager
def scripted_node(statuses: list[int], bodies: list[bytes]) -> Iterator[str]:
    """Answers with these statuses, the last one for ever. 0 closes the connection."""

    class Node(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            bodies.append(self.rfile.read(int(self.headers["Content-Length"])))
            if status := statuses[min(len(bodies), len(statuses)) - 1]:
                error = {"code": f"code{status}", "message": "m", "hint": "h"}
                answer = {"error": error, "accepted": [{"seq": 1, "duplicate": True}]}
                self.send_response(status)
                self.end_headers()
                self.wfile.write(json.dumps(answer).encode())

    with ThreadingHTTPServer(("127.0.0.1", 0), Node) as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        try:
            yield f"127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


@pytest.mark.parametrize(
    ("statuses", "outcome"),
    [
        ([0, 504, 503, 429, 502, 200], None),
        ([503, 404], AqueductError),
        ([504, 404], OutcomeUnknown),
        ([0, 404], OutcomeUnknown),
        ([504], OutcomeUnknown),
        ([429], AqueductError),
    ],
)
def test_a_publish_is_called_refused_only_if_that_is_certain(
    statuses: list[int], outcome: type[AqueductError] | None
) -> None:
    bodies: list[bytes] = []
    timeout = 1 if len(statuses) == 1 else 60
    with scripted_node(statuses, bodies) as url, Client(url, timeout=timeout) as client:
        if outcome is None:
            assert client.publish("c", 1, delay=timedelta(seconds=5)).duplicate
        else:
            with pytest.raises(AqueductError) as raised:
                client.publish("c", 1, id="mine")
            assert type(raised.value) is outcome
            assert outcome is AqueductError or raised.value.ids == ["mine"]
    assert len(bodies) >= len(statuses) and len(set(bodies)) == 1


def test_an_attribute_does_not_replace_an_option(client: Client, channel: str) -> None:
    with pytest.raises(ValueError, match="'type'"):
        client.publish(channel, 1, attributes={"type": "x"})


@pytest.mark.filterwarnings("ignore:.*fork")
def test_a_client_works_after_a_fork(client: Client, channel: str) -> None:
    child = os.fork()
    if child == 0:
        try:
            client.publish(channel, "from the child")
        finally:
            os._exit(0)
    os.waitpid(child, 0)
    assert client.publish(channel, "from the parent").seq == 2
