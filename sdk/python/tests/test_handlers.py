"""Handlers that cannot run a job, and those that only look so."""

import asyncio
import gc
import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager
from functools import cache, partial, wraps
from typing import Any
from unittest.mock import AsyncMock, MagicMock

import pytest
from conftest import Cluster

from aqueduct_client import AsyncClient, Client, Delivery


def decorated(function: Any) -> Any:
    return wraps(function)(lambda *arguments: function(*arguments))


def generator(delivery: Delivery) -> Iterator[Any]:
    yield delivery.data


class Yields:
    async def __call__(self, delivery: Delivery) -> AsyncIterator[None]:
        yield


class Decorated:
    __call__ = decorated(Yields.__call__)


def test_a_wrapped_generator_is_refused_without_an_attempt(client: Client, channel: str) -> None:
    client.publish(channel, 1)
    for inner in (generator, Yields(), Decorated(), Decorated().__call__, partial(generator)):
        for wrap in (lambda same: same, partial, decorated, cache, contextmanager):
            with pytest.raises(TypeError, match="generator"):
                client.work(channel, "p", wrap(inner), until_empty=True)
    got: list[Delivery] = []
    client.work(channel, "p", decorated(got.append), until_empty=True)
    assert [of.delivery for of in got] == [1]


def test_mocks_and_decorators_that_run_a_generator_are_handlers(
    client: Client, channel: str
) -> None:
    done = MagicMock()

    @wraps(generator)
    def loops(delivery: Delivery) -> None:
        for step in generator(delivery):
            done(step)

    lists = wraps(generator)(lambda delivery: done(list(generator(delivery))))
    for handler in (decorated(loops), lists, done, AsyncMock(side_effect=done)):
        client.publish(channel, 1)
        client.work(channel, "p", handler, until_empty=True)
    assert done.call_count == 4


def test_a_job_is_released_if_its_handler_returns_a_generator(client: Client, channel: str) -> None:
    async def returns(delivery: Delivery) -> object:
        return generator(delivery)

    client.ensure_proxy(channel, "q", qos={"ack_wait": "5m", "max_deliveries": 1})
    for handler in (returns, lambda delivery: generator(delivery)):
        client.publish(channel, 1)
        with pytest.raises(TypeError, match="generator"):
            client.work(channel, "q", handler)
    assert client.backlog(channel, "q") == (2, 0, 0)


def test_an_exit_in_a_task_of_a_handler_fails_only_that_attempt(
    client: Client, channel: str
) -> None:
    attempts = []

    async def step(delivery: Delivery) -> None:
        attempts.append(delivery.delivery)
        if delivery.delivery == 1:
            sys.exit(1)

    async def handle(delivery: Delivery) -> None:
        await asyncio.create_task(step(delivery))

    client.publish(channel, 1)
    client.work(channel, "p", handle, until_empty=True)
    assert attempts == [1, 2]


def test_an_idle_worker_ends_when_its_event_loop_is_closed(
    cluster: Cluster, channel: str, caplog: pytest.LogCaptureFixture
) -> None:
    async def handle(delivery: Delivery) -> None:
        pass

    client = AsyncClient(cluster.urls, **cluster.access)
    loop = asyncio.new_event_loop()
    worker = loop.create_task(client.work(channel, "p", handle, stop=asyncio.Event()))
    loop.run_until_complete(asyncio.wait([worker], timeout=0))
    loop.close()
    cluster.until(lambda: "event loop has ended" in caplog.text)

    # asyncio logs an error when it collects the task, which must not reach a later test's log.
    def is_collected() -> bool:
        gc.collect()
        return "destroyed but it is pending" in caplog.text

    del worker
    cluster.until(is_collected)
