"""The tests need three nodes with TLS, which `tests/cluster/client_packages.rs` starts."""

import os
import socket
import ssl
import subprocess
import sys
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any

import httpx
import pytest

from aqueduct_client import Client

SOON = 60


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "slow: runs only in its share, as AQUEDUCT_SLOW_TESTS=3/8")


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    share, _, shares = (os.environ.get("AQUEDUCT_SLOW_TESTS") or "0").partition("/")
    slow = [item for item in items if item.get_closest_marker("slow")]
    for index, item in enumerate(slow):
        if index % int(shares or 1) + 1 != int(share):
            item.add_marker(pytest.mark.skip("slow: scripts/slow-tests runs it"))


class Cluster:
    """The cluster, as the environment describes it."""

    def __init__(self) -> None:
        self.urls = os.environ["NODE_URLS"].split(",")
        self.access: dict[str, Any] = {"token": os.environ["TOKEN"], "ca": os.environ["CA_FILE"]}
        self._http = httpx.Client(
            headers={"Authorization": f"Bearer {os.environ['TOKEN']}"},
            verify=ssl.create_default_context(cafile=os.environ["CA_FILE"]),
            timeout=SOON,
        )

    def order(self, command: str) -> str:
        """Has the harness do something to the nodes, and returns its answer."""
        with socket.create_connection(("127.0.0.1", int(os.environ["CONTROL_PORT"]))) as control:
            control.sendall(f"{command}\n".encode())
            return control.makefile().readline().strip()

    def leader_first(self) -> list[str]:
        return self.order("urls").split(",")

    def api(self, method: str, path: str, **request: Any) -> Any:
        url = f"{self.leader_first()[0]}/v1/channels/{path}"
        return self._http.request(method, url, **request).raise_for_status().json()

    def users(self, path: str, **body: Any) -> Any:
        """Posts to a route for users."""
        url = f"{self.leader_first()[0]}/v1/users{path}"
        return self._http.post(url, json=body).raise_for_status().json()

    def user(self, **rights: list[str]) -> Client:
        """A client of a new user."""
        made = self.users("", name=uuid.uuid4().hex, **rights)
        return Client(self.leader_first(), made["token"], ca=self.access["ca"])

    def quota(self, name: str, **limits: int) -> None:
        """Limits the channels whose names begin with this one and a dot."""
        url = f"{self.leader_first()[0]}/v1/quotas/{name}"
        self._http.put(url, json={"channels": [f"{name}.*"], **limits}).raise_for_status()

    def has(self, path: str) -> bool:
        return self._http.get(f"{self.leader_first()[0]}/v1/channels/{path}").is_success

    def until(self, condition: Callable[[], object]) -> None:
        deadline = time.monotonic() + SOON
        while not condition():
            assert time.monotonic() < deadline
            time.sleep(0.02)


@contextmanager
def working(client: Client, *arguments: Any, **options: Any) -> Iterator[None]:
    """Runs a worker in a thread, and raises its error at the end."""
    stop = threading.Event()
    with ThreadPoolExecutor(1) as pool:
        worker = pool.submit(client.work, *arguments, stop=stop, **options)
        try:
            yield
        finally:
            stop.set()
        worker.result(SOON)


@contextmanager
def python(*arguments: str, **options: Any) -> Iterator["subprocess.Popen[str]"]:
    """Runs Python in a process of its own, with pipes for its input and output."""
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen([sys.executable, "-S", "-u", *arguments], **pipes, **options) as process:
        try:
            yield process
        finally:
            process.kill()


@pytest.fixture(scope="session")
def cluster() -> Cluster:
    return Cluster()


@pytest.fixture
def client(cluster: Cluster) -> Iterator[Client]:
    """A client that begins at the leader, so that the leader's death makes it move."""
    with Client(cluster.leader_first(), **cluster.access) as client:
        yield client


@pytest.fixture
def channel(client: Client) -> str:
    """A new channel with the proxy `p`, whose leases last two seconds."""
    name = f"c{uuid.uuid4().hex}"
    client.ensure_channel(name)
    client.ensure_proxy(name, "p", qos={"ack_wait": "2s"})
    return name
