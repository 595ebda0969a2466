"""Streams."""

import asyncio
import copy
import pickle
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict
from datetime import datetime, timedelta, timezone
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import islice
from urllib.parse import parse_qs

import pytest
from conftest import Cluster

from aqueduct_client import AsyncClient, Client, Delivery, Event, Gap, NewEvent


@contextmanager
def node_with(*answers: str) -> Iterator[tuple[Client, list[tuple[str, str]]]]:
    """A client of a server that answers each stream with the next headers and body. The list
    gets the `until` and the position of each request."""
    asked: list[tuple[str, str]] = []

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            answer = 'Content-Type: application/json\r\n\r\n{"id":1}'
            if "/events?" in self.path:
                answer = f"Content-Type: text/event-stream\r\n{answers[len(asked)]}"
                until = parse_qs(self.path).get("until", [""])[0]
                asked.append((until, self.headers["Last-Event-ID"]))
            self.wfile.write(f"HTTP/1.0 200 OK\r\n{answer}".encode())

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        try:
            with Client(f"http://127.0.0.1:{server.server_port}") as client:
                yield client, asked
        finally:
            server.shutdown()


def test_a_stream_resumes_after_a_leader_kill(cluster: Cluster, channel: str) -> None:
    async def main() -> None:
        async with AsyncClient(cluster.leader_first(), **cluster.access) as client:
            stream = client.stream(channel, start="all", types="a", filter="data.n > 0")
            for n in range(1, 4):
                unwanted = [NewEvent({"n": n}, type="b"), NewEvent({"n": 0}, type="a")]
                await client.publish_batch(channel, [*unwanted, NewEvent({"n": n}, type="a")])
                assert (await anext(stream)).data == {"n": n}
                assert n == 3 or cluster.order("kill") == "done"

    asyncio.run(main())


def test_a_stream_reports_what_is_no_longer_retained(cluster: Cluster, client: Client) -> None:
    client.ensure_channel("short", qos={"history_events": 2})
    client.publish_batch("short", map(NewEvent, range(1, 6)))
    cluster.until(lambda: cluster.api("GET", "short")["first_retained"] == 4)
    gap, event = islice(client.stream("short", start=2), 2)
    assert (gap, event.data) == (Gap(2, 3), 4)


@pytest.mark.slow
def test_a_stream_reports_a_channel_that_was_made_anew(
    cluster: Cluster, client: Client, channel: str
) -> None:
    client.publish(channel, "old")
    stream = client.stream(channel, start="all")
    assert next(stream).data == "old"
    # After the kill, the stream is not told of the removal.
    for is_away in (False, True):
        assert not is_away or cluster.order("kill") == "done"
        cluster.api("DELETE", channel)
        client.ensure_channel(channel)
        client.publish_batch(channel, map(NewEvent, "ab"))
        gap, *events = islice(stream, 3)
        assert (gap, [event.data for event in events]) == (Gap(channel_remade=True), ["a", "b"])


def test_a_stream_reads_from_a_relative_start_to_its_end(
    cluster: Cluster, client: Client, channel: str
) -> None:
    async def read() -> list[Event | Gap]:
        async with AsyncClient(cluster.urls, **cluster.access) as reader:
            return [item async for item in reader.stream(channel, start="-2h", until="now")]

    assert list(client.stream(channel, start="all", until="now")) == []
    client.publish_batch(channel, map(NewEvent, "abc"))
    assert [event.data for event in asyncio.run(read())] == ["a", "b", "c"]
    last = client.stream(channel, start="last:2", until="now")
    assert next(last).data == "b"
    client.publish(channel, "d")
    assert [event.data for event in last] == ["c"]


def test_a_stream_keeps_its_start_and_its_end_when_it_reconnects() -> None:
    with node_with(
        "Aqueduct-Until: seq:8\r\n\r\n",
        'Aqueduct-Until: seq:9\r\n\r\nevent: position\nid: 4\ndata: {"after":4}\n\n',
        'Aqueduct-Until: seq:9\r\n\r\nevent: end\ndata: {"error":{"message":"stopping"}}\n\n',
        "Aqueduct-Until: seq:9\r\n\r\nevent: end\ndata: {}\n\n",
    ) as (client, asked):
        assert list(client.stream("c", start="last:5", until="now")) == []
    assert asked == [("now", ""), ("now", ""), ("seq:9", "4"), ("seq:9", "4")]


def test_a_stream_that_arrives_whole_is_read_once(caplog: pytest.LogCaptureFixture) -> None:
    body = 'event: gap\nid: 2\ndata: {"first":1,"last":2}\n\nevent: end\ndata: {}\n\n'
    head = "Aqueduct-Until: seq:2\r\nTransfer-Encoding: chunked\r\n\r\n"
    with node_with(f"{head}{len(body):x}\r\n{body}\r\n0\r\n\r\n") as (client, asked):
        assert list(client.stream("c", start=1, until="now")) == [Gap(1, 2)]
    assert (len(asked), caplog.messages) == (1, [])


def test_a_start_by_time_before_the_history_gives_a_gap(cluster: Cluster, client: Client) -> None:
    client.ensure_channel("trimmed", qos={"history_events": 2})
    client.publish_batch("trimmed", map(NewEvent, range(1, 6)))
    cluster.until(lambda: cluster.api("GET", "trimmed")["first_retained"] == 4)
    gap, *events = client.stream("trimmed", start="-2h", until="now")
    assert (gap, [event.data for event in events]) == (Gap(), [4, 5])


@pytest.mark.parametrize(
    ("start", "until"), [("-2h", None), ("time:-2h", "now"), ("time:-2h", None)]
)
def test_each_start_at_a_time_gets_a_gap_without_sequences(start: str, until: str | None) -> None:
    body = 'event: start_gap\ndata: {}\n\nevent: gap\ndata: {"first":8,"last":9}\n\n'
    with node_with(f"Aqueduct-Until: seq:9\r\n\r\n{body}") as (client, _):
        assert next(client.stream("c", start=start, until=until)) == Gap()


def test_times_may_be_datetimes_and_timedeltas(client: Client, channel: str) -> None:
    client.ensure_channel(channel, qos={"retention": timedelta(days=7)}, update=True)
    client.ensure_channel(channel, qos={"retention": "7d"})
    client.publish_batch(channel, map(NewEvent, "ab"))
    hour = timedelta(hours=1)
    earlier = datetime.now(timezone(5 * hour)) - hour
    for proxy, past in [("ago", -hour), ("at", earlier)]:
        assert [event.data for event in client.stream(channel, start=past, until=2)] == ["a", "b"]
        assert list(client.stream(channel, start="all", until=past)) == []
        client.ensure_proxy(channel, proxy, start=past, qos={"ack_wait": hour})
        client.ensure_proxy(channel, proxy, qos={"ack_wait": "1h"})
        assert client.backlog(channel, proxy).ready == 2


@pytest.mark.parametrize(
    ("value", "error", "text"),
    [
        (datetime.fromisoformat("2027-01-31T12:00"), TypeError, "with a time zone"),
        (timedelta(hours=2), ValueError, "negative"),
    ],
)
def test_an_ambiguous_time_is_refused(
    value: datetime | timedelta, error: type[Exception], text: str
) -> None:
    with node_with() as (client, _):
        for option in ("start", "until"):
            with pytest.raises(error, match=f"`{option}`.*{text}"):
                next(client.stream("c", **{option: value}))
        with pytest.raises(error, match=f"`start`.*{text}"):
            client.ensure_proxy("c", "p", start=value)


def test_received_events_have_their_time(client: Client, channel: str) -> None:
    client.ensure_channel(channel, qos={"keep_last": True}, update=True)
    client.publish(channel, 1, subject="s")
    streamed = next(client.stream(channel, start="all"))
    assert abs(streamed.accepted_at - datetime.now(timezone.utc)) < timedelta(minutes=5)
    others = [client.last(channel, "s"), *client.subjects(channel)]
    client.work(channel, "p", others.append, until_empty=True)
    others += [copy.copy(streamed), pickle.loads(pickle.dumps(others[-1]))]
    assert [event.accepted_at for event in others] == [streamed.accepted_at] * 5
    assert Event(**vars(streamed)) == Event(**asdict(streamed)) == streamed
    assert Delivery(data=1).accepted_at is None
