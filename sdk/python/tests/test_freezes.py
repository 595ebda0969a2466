"""A worker that stands still for longer than a lease."""

import json
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace
from typing import Any

import pytest
from conftest import SOON, python, working

from aqueduct_client import Client, Delivery, _leases

ENDED = {"code": "lease_ended", "message": "ended", "hint": "", "retryable": False}
NO_LEADER = {"code": "no_leader", "message": "none", "hint": "", "retryable": True}

# Its handler lets no other greenlet run until a line comes.
GEVENT_WORKER = """
import gevent.monkey
gevent.monkey.patch_all()
import os, sys, threading
from aqueduct_client import Client

def handle(job):
    print("started")
    os.read(0, 1)
    stop.set()

stop = threading.Event()
Client(sys.argv[1]).work("c", "p", handle, stop=stop)
"""


class Node(BaseHTTPRequestHandler):
    """Gives each pull the next list of `pulls`. A job's id is its token."""

    server: Any

    def do_GET(self) -> None:
        qos = {"ack_wait": self.server.lease_ms, "max_deliveries": 0}
        self.reply(properties=[{"property": name, "effective": of} for name, of in qos.items()])

    def do_POST(self) -> None:
        node = self.server
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        results = []
        for action in ("touch", "ack", "release"):
            for token in body.get("settle", body).get(action, ()):
                node.note(action, token)
                refusal = node.refusals.get(token) if action == "touch" else None
                results.append({"token": token, "error": refusal})
        tokens = node.pulls.pop(0) if "id" in body and node.pulls else []
        if tokens:
            node.before_answer(tokens)
        self.reply(results=results, deliveries=[delivery(token) for token in tokens])

    def reply(self, **answer: object) -> None:
        self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\n" + json.dumps(answer).encode())


def delivery(token: str) -> dict[str, object]:
    event = {"specversion": "1.0", "id": token, "source": "s", "type": "t"}
    facts = {"seq": 1, "delivery": 1, "maybe_redelivered": False, "accepted_us": 1}
    return {"token": token, "event": event, "body_base64": "", "data_format": "none", **facts}


@contextmanager
def serving(*pulls: list[str], lease_ms: int = 3_600_000) -> Iterator[Any]:
    def note(action: str, token: str) -> None:
        with changed:
            node.story.append(f"{action} {token}")
            changed.notify_all()

    def until(line: str, times: int = 1) -> None:
        with changed:
            assert changed.wait_for(lambda: node.story.count(line) >= times, SOON), node.story

    changed = threading.Condition()
    node: Any = ThreadingHTTPServer(("127.0.0.1", 0), Node)
    node.url = f"http://127.0.0.1:{node.server_port}"
    node.pulls, node.lease_ms, node.refusals, node.story = list(pulls), lease_ms, {}, []
    node.note, node.until, node.before_answer = note, until, lambda _: None
    with node:
        threading.Thread(target=node.serve_forever, args=[0.01]).start()
        try:
            yield node
        finally:
            node.shutdown()


@pytest.fixture(params=["time", "monotonic"])
def freeze(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Callable[..., None]:
    """Puts one clock forward, by less than half a lease. The wall clock alone shows a suspension."""
    clocks = SimpleNamespace(**vars(time))
    monkeypatch.setattr(_leases, "time", clocks)
    real = getattr(time, request.param)
    return lambda *_: setattr(clocks, request.param, lambda: real() + 1000)


@pytest.mark.parametrize("is_async", [False, True])
def test_after_a_freeze_only_a_job_whose_lease_is_renewed_starts(
    freeze: Callable[..., None], is_async: bool
) -> None:
    def handle(job: Delivery) -> None:
        node.note("run", job.id)

    async def handle_async(job: Delivery) -> None:
        handle(job)

    with serving(["before"], ["taken", "kept"], ["after"]) as node, Client(node.url) as client:
        node.refusals["taken"] = ENDED
        node.before_answer = lambda tokens: (
            "kept" in tokens and (node.until("run before"), freeze())
        )
        with working(client, "c", "p", handle_async if is_async else handle, concurrency=3):
            for token in ("before", "kept", "after"):
                node.until(f"ack {token}")
    assert {line for line in node.story if "taken" in line} == {"touch taken"}
    assert node.story.index("touch kept") < node.story.index("run kept")


def test_a_job_that_is_pulled_after_a_freeze_needs_no_renewal(freeze: Callable[..., None]) -> None:
    with serving(["a"], ["b"]) as node, Client(node.url) as client:
        with working(client, "c", "p", freeze):
            node.until("ack b")
        assert node.story == ["ack a", "ack b"]


def test_a_stop_gives_back_a_job_that_awaits_its_renewal(freeze: Callable[..., None]) -> None:
    with serving(["a"]) as node, Client(node.url) as client:
        node.refusals["a"] = NO_LEADER
        node.before_answer = freeze
        with working(client, "c", "p", lambda job: node.note("run", job.id)):
            node.until("touch a")
        assert set(node.story) == {"touch a", "release a"}


def test_under_gevent_a_handler_that_never_yields_keeps_its_lease() -> None:
    with serving(["a"], lease_ms=600) as node:
        url = node.url.replace("127.0.0.1", "localhost")
        with python("-c", GEVENT_WORKER, url) as worker:
            assert worker.stdout and worker.stdout.readline() == "started\n"
            node.until("touch a", node.story.count("touch a") + 4)
            assert (worker.communicate("\n", SOON)[0], worker.returncode) == ("", 0)
        node.until("ack a")
