"""The heartbeats of a wait for a job or a subject."""

import json
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from conftest import SOON, Cluster
from gateway import Gateway

from aqueduct_client import Client, JobFailed

EVENT = {"specversion": "1.0", "id": "a", "source": "s", "type": "t", "data": 7}
LISTED = json.dumps({"seq": 1, "accepted_us": 1, "event": EVENT}).encode()
NOT_FOUND = b'{"error": {"code": "not_found", "message": "none", "hint": ""}}'
BEGUN = b"HTTP/1.0 200 OK\r\nPreference-Applied: keep-waiting=60000\r\n\r\n\n"
FOUND = b"HTTP/1.0 200 OK\r\n\r\n" + LISTED


@contextmanager
def node(*answers: list[bytes | float]) -> Iterator[tuple[str, list[str]]]:
    """Yields its URL and each request's preference. A number in an answer is a time of silence."""
    preferences: list[str] = []
    is_over = threading.Event()

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            preferences.append(self.headers.get("Prefer", ""))
            for part in answers[len(preferences) - 1]:
                if isinstance(part, bytes):
                    self.wfile.write(part)
                else:
                    is_over.wait(part)

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}", preferences
        finally:
            is_over.set()
            server.shutdown()


def await_event(*urls: str, timeout: float = 30) -> None:
    with Client(urls, timeout=timeout) as client:
        assert client.last("c", "a", wait=600).data == 7


def test_heartbeats_keep_a_wait_alive_beyond_the_timeout() -> None:
    with node([BEGUN, *[1.2, b"\n"] * 4, LISTED]) as (url, preferences):
        await_event(url, timeout=4)
    assert preferences == ["keep-waiting=60000"]


def test_a_wait_leaves_a_node_six_seconds_after_its_last_heartbeat() -> None:
    with node([BEGUN, SOON]) as (hung, _), node([FOUND]) as (healthy, _):
        began = time.monotonic()
        await_event(hung, healthy)
        assert time.monotonic() - began < 7.5


def test_a_wait_outlasts_a_node_that_dies_after_the_timeout() -> None:
    cut = BEGUN.replace(b"\r\n\r\n", b"\r\nContent-Length: 99\r\n\r\n")
    with node([cut, *[0.3, b"\n"] * 8]) as (dying, _), node([FOUND]) as (healthy, _):
        await_event(dying, healthy, timeout=2)


def test_a_wait_asks_the_same_node_again_after_null_or_an_answer_without_heartbeats() -> None:
    answers = [BEGUN, b"null\n"], [b"HTTP/1.0 404 Not Found\r\n\r\n", NOT_FOUND], [FOUND]
    with node(*answers) as (url, preferences), node([FOUND]) as (other, _):
        await_event(url, other)
    assert len(preferences) == 3


def test_a_wait_does_without_heartbeats_that_a_gateway_holds_back() -> None:
    with node([SOON], [FOUND]) as (url, preferences):
        await_event(url, timeout=4)
    assert preferences == ["keep-waiting=60000", ""]


def test_a_wait_goes_on_with_the_rest_of_its_time_after_its_results_are_removed(
    cluster: Cluster, client: Client, channel: str
) -> None:
    name = f"{channel}q"
    job = client.queue(name, keep_results="1d").enqueue(7)
    with Gateway(cluster) as gateway, Client(gateway.url, gateway.token) as waiter:
        waits: list[int] = []

        def remove_at_first_status(_: bytes) -> None:
            path = gateway.requests[-1][0]
            if "/jobs/status" in path:
                waits.append(int(path.rpartition("wait_ms=")[2].split()[0]))
                if len(waits) == 1:
                    cluster.api("DELETE", f"{name}.results")

        gateway.own_status = remove_at_first_status
        queue = waiter.queue(name, keep_results="1d")
        queue.ensure()
        with pytest.raises(TimeoutError):
            queue.result(job, wait=3)
        assert waits[1] < waits[0] - 1


def test_a_wait_on_the_status_ends_with_a_result_that_another_has_stored(
    cluster: Cluster, client: Client, channel: str
) -> None:
    name = f"{channel}q"
    job = client.queue(name, keep_results="1d").enqueue(7)
    with Gateway(cluster) as gateway, Client(gateway.url, gateway.token) as waiter:

        def store_at_status(_: bytes) -> None:
            if "/jobs/status" in gateway.requests[-1][0]:
                client.publish(f"{name}.results", 8, type="aqueduct.result", subject=job.id)

        gateway.own_status = store_at_status
        began = time.monotonic()
        assert waiter.result(f"{name}.results", job, channel=name, wait=60) == 8
        assert time.monotonic() - began < 30


def test_a_wait_for_a_result_learns_of_a_cancellation_from_the_status(
    cluster: Cluster, client: Client, channel: str
) -> None:
    name = f"{channel}q"
    queue = client.queue(name, keep_results="1d")
    job = queue.enqueue(7)
    with Gateway(cluster) as gateway, Client(gateway.url, gateway.token) as waiter:

        def cancel_at_status(_: bytes) -> None:
            if "/jobs/status" in gateway.requests[-1][0]:
                queue.cancel(job)

        gateway.own_status = cancel_at_status
        with pytest.raises(JobFailed):
            waiter.result(f"{name}.results", job, channel=name, wait=SOON)
