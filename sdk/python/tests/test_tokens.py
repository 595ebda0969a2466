"""Tokens that come from a file or a function, and end while they are in use."""

import asyncio
import threading
import time
import traceback
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from conftest import SOON, Cluster, working

from aqueduct_client import AqueductError, AsyncClient, Client, Delivery, _token


class User:
    """A user of one channel. Its `token` and its `file` lag behind `expire` until `renew`."""

    def __init__(self, cluster: Cluster, channel: str, file: Path) -> None:
        self._cluster = cluster
        self._name = uuid.uuid4().hex
        self.file = file
        self.reads = 0
        rights = {"publish": [channel], "consume": [channel]}
        self._valid = cluster.users("", name=self._name, **rights)["token"]
        self.renew()

    def expire(self, overlap_ms: int = 0) -> None:
        self._valid = self._cluster.users(f"/{self._name}/rotate", overlap_ms=overlap_ms)["token"]

    def renew(self) -> None:
        self.token = self._valid
        self.file.write_text(f"{self.token}\n")

    def read(self) -> str:
        self.reads += 1
        return self.token

    def client(self, token: Any = None, **options: Any) -> Client:
        urls = self._cluster.leader_first()
        return Client(urls, token, ca=self._cluster.access["ca"], **options)


@pytest.fixture
def user(cluster: Cluster, channel: str, tmp_path: Path) -> User:
    return User(cluster, channel, tmp_path / "token")


@pytest.fixture
def quick(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each request reads the source, and waits for it."""
    monkeypatch.setattr(_token, "READ_PAUSE", 0)
    monkeypatch.setattr(_token, "FRESH_WAIT", SOON)


@pytest.fixture
def hang() -> Iterator[threading.Event]:
    """An event that is set at the end of the test."""
    ended = threading.Event()
    yield ended
    ended.set()


def await_renewal(cluster: Cluster, proxy: str) -> None:
    def lease_end() -> int:
        return cluster.api("GET", f"{proxy}/jobs")["jobs"][0]["lease_ends_us"]

    former = lease_end()
    cluster.until(lambda: lease_end() > former)


def await_refusals(cluster: Cluster, user: User) -> None:
    """Of two reads in a row, the first has certainly ended with the former token."""
    reads = user.reads
    cluster.until(lambda: user.reads >= reads + 2)


@pytest.mark.parametrize("source", ["file", pytest.param("function", marks=pytest.mark.slow)])
def test_a_job_outlasts_three_tokens_with_one_attempt(
    cluster: Cluster, client: Client, channel: str, user: User, source: str
) -> None:
    attempts = []

    def handle(job: Delivery) -> None:
        attempts.append(job.delivery)
        for _ in range(3):
            user.expire()
            user.renew()
            await_renewal(cluster, f"{channel}/proxies/p")
        attempts.append(job.interruption)

    client.publish(channel, 1)
    own = user.client(token_file=user.file) if source == "file" else user.client(user.read)
    own.work(channel, "p", handle, concurrency=2, interrupt=True, until_empty=True)
    assert attempts == [1, None]


@pytest.mark.parametrize("publishes", [False, True])
def test_a_settlement_waits_for_the_new_token(
    cluster: Cluster, client: Client, channel: str, user: User, publishes: bool
) -> None:
    attempts = []

    def handle(job: Delivery) -> None:
        if job.data == "first":
            user.expire()
            if publishes:
                job.publish(channel, "second")
        attempts.append(job.delivery)

    client.publish(channel, "first")
    with working(user.client(user.read), channel, "p", handle):
        cluster.until(lambda: attempts)
        await_refusals(cluster, user)
        user.renew()
        cluster.until(lambda: cluster.api("GET", f"{channel}/proxies/p")["acked"] == 1 + publishes)
    assert attempts == [1] * (1 + publishes)


def test_a_stream_misses_nothing(
    cluster: Cluster, client: Client, channel: str, user: User
) -> None:
    got = []

    async def read() -> None:
        async with AsyncClient(cluster.urls, user.read, ca=cluster.access["ca"]) as own:
            async for event in own.stream(channel, start="all", until=3):
                got.append(event.data)

    client.publish(channel, 1)
    with ThreadPoolExecutor(1) as pool:
        reader = pool.submit(asyncio.run, asyncio.wait_for(read(), SOON))
        cluster.until(lambda: got)
        user.expire()
        await_refusals(cluster, user)
        client.publish(channel, 2)
        user.renew()
        cluster.until(lambda: len(got) == 2)
        client.publish(channel, 3)
        reader.result(SOON)
    assert got == [1, 2, 3]


@pytest.mark.slow
def test_a_long_wait_goes_on_with_the_new_token(
    cluster: Cluster, client: Client, channel: str, user: User
) -> None:
    client.ensure_channel(channel, qos={"keep_last": True}, update=True)
    renewal = threading.Lock()

    def read() -> str:
        with renewal:
            return user.read()

    with user.client(read, timeout=4) as own, ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(own.last, channel, "s", wait=SOON)
        cluster.until(lambda: user.reads)
        # This wait lasts until the other has had a heartbeat.
        assert client.last(channel, "s", wait=1.2) is None
        with renewal:
            reads = user.reads
            user.expire()
            user.renew()
        cluster.until(lambda: user.reads > reads)
        client.publish(channel, 1, subject="s")
        assert waiting.result(SOON).data == 1


def test_a_call_is_repeated_only_with_another_token(channel: str, user: User) -> None:
    began = time.monotonic()
    with user.client(user.read) as own:
        for number in range(20):
            own.publish(channel, number)
        assert user.reads <= 1 + time.monotonic() - began
        user.expire()
        with pytest.raises(AqueductError, match="unauthorized") as refusal:
            own.publish(channel, "refused")
        assert type(refusal.value) is AqueductError
        user.renew()
        assert own.publish(channel, "accepted").seq == 21


def test_a_worker_that_was_never_admitted_ends(channel: str, user: User) -> None:
    with pytest.raises(AqueductError, match="unauthorized"):
        user.client(lambda: "x" * (16 << 10)).work(channel, "p", print)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_file_is_taken_as_an_editor_saves_it(channel: str, user: User, encoding: str) -> None:
    user.file.write_bytes(f"{user.token}\r\n".encode(encoding))
    user.client(token_file=str(user.file)).publish(channel, 1)


def test_a_broken_file_leaves_the_former_token(
    quick: None, channel: str, user: User, caplog: pytest.LogCaptureFixture
) -> None:
    own = user.client(token_file=user.file)
    own.publish(channel, 1)
    for content, problem in [
        (" \n", "has given no token"),
        (f"{user.token}\n{user.token}", "line break"),
        (user.token * 2000, "is too long"),
        (None, "cannot be read"),
    ]:
        user.file.write_text(content) if content else user.file.unlink()
        own.publish(channel, 1)
        assert problem in caplog.messages[-1] and "former token" in caplog.messages[-1]
        with pytest.raises(AqueductError, match=f"{user.file}.*{problem}.*no_token"):
            user.client(token_file=user.file).publish(channel, 1)
    assert user.token not in caplog.text


def test_no_error_quotes_a_token(channel: str, user: User) -> None:
    def fail() -> str:
        raise ValueError(user.token)

    for own, problem in [
        (user.client(fail), "has raised ValueError"),
        (user.client(user.token.encode), "must be text"),
        (user.client(token_file=user.token), "cannot be read"),
    ]:
        with pytest.raises(AqueductError, match=problem) as refusal:
            own.publish(channel, 1)
        assert user.token not in "".join(traceback.format_exception(refusal.value))


@pytest.mark.slow
def test_a_function_that_hangs_holds_up_no_renewal(
    cluster: Cluster, client: Client, channel: str, user: User, hang: threading.Event
) -> None:
    def read() -> str:
        token = user.read()
        if user.reads > 1:
            hang.wait()
        return token

    attempts = []

    def handle(job: Delivery) -> None:
        cluster.until(lambda: user.reads > 1)
        await_renewal(cluster, f"{channel}/proxies/p")
        attempts.append(job.delivery)

    client.publish(channel, 1)
    user.client(read).work(channel, "p", handle, until_empty=True)
    assert attempts == [1]


def test_a_function_that_hangs_is_called_again(
    monkeypatch: pytest.MonkeyPatch, channel: str, user: User, hang: threading.Event
) -> None:
    monkeypatch.setattr(_token, "READ_TIMEOUT", 0.1)
    answers = iter([hang.wait, user.read])
    own = user.client(lambda: next(answers)())
    with pytest.raises(AqueductError, match="has not answered in time"):
        own.publish(channel, 1)
    monkeypatch.undo()
    own.publish(channel, 1)


def test_a_source_counts_as_a_token_and_excludes_another() -> None:
    for source in [{"token": str}, {"token_file": "token"}]:
        assert Client("node1:7403", **source)._nodes.addresses[0].is_tls
    with pytest.raises(ValueError, match="either"):
        Client("127.0.0.1:1", "secret", token_file="token")
    with pytest.raises(TypeError, match="async"):
        AsyncClient("127.0.0.1:1", asyncio.sleep)


@pytest.mark.parametrize("concurrency", [1, 2])
def test_an_exclusive_proxy_keeps_its_holder(
    cluster: Cluster, client: Client, channel: str, user: User, concurrency: int
) -> None:
    """With room for a second job, a pull is waiting when the token ends."""
    client.ensure_proxy(channel, "one", qos={"exclusive_consumer": True, "ack_wait": "3s"})
    client.publish(channel, "long")
    got = []

    def handle(job: Delivery) -> None:
        got.append((job.data, job.delivery, job.fencing))
        if len(got) == 1:
            user.expire()
            user.renew()
            for _ in range(2):
                await_renewal(cluster, f"{channel}/proxies/one")
            client.publish(channel, "next")

    worker = user.client(token_file=user.file)
    worker.work(channel, "one", handle, concurrency=concurrency, until_empty=True)
    assert got == [("long", 1, got[0][2]), ("next", 1, got[0][2])]
