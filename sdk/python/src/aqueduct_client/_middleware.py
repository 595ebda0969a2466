"""Wraps a handler in middleware. Each of them may block or be `async`."""

import asyncio
import contextvars
import inspect
from collections.abc import Awaitable, Callable, Sequence
from concurrent.futures import Future
from dataclasses import dataclass
from functools import partial
from types import AsyncGeneratorType, GeneratorType
from typing import Any

from ._events import Delivery
from ._handlers import GENERATOR, Handler
from ._threads import Threads

Middleware = Callable[[Delivery, Callable[..., Any]], object]
"""Gets a delivery and `call_next`, and returns the job's result."""


class Outcome:
    """How a call has ended, and in which context.

    An error travels as a value, because an error tracker may report each one that ends a task.
    """

    def __init__(self, value: object = None, error: BaseException | None = None) -> None:
        self.value = value
        self.error = error
        self.context = contextvars.copy_context()

    def unwrap(self) -> object:
        """Acts as if the call had been made here."""
        for variable, value in self.context.items():
            variable.set(value)
        if self.error is not None:
            raise self.error
        return self.value


def call(function: Callable[[], object]) -> Outcome:
    """Calls a blocking function."""
    try:
        return Outcome(function())
    except BaseException as error:  # noqa: BLE001 (it is passed on)
        return Outcome(error=error)


async def call_async(function: Callable[[], object]) -> Outcome:
    """Calls a function on the event loop, and awaits what it returns."""
    try:
        return Outcome(await _awaited(function()))
    except (Exception, SystemExit, asyncio.CancelledError) as error:  # noqa: BLE001 (it is passed on)
        return Outcome(error=error)


async def _awaited(value: object) -> object:
    # A handler may return a coroutine whose `await` was forgotten. Its work must be done.
    while value is not None and inspect.isawaitable(value):
        value = await value
    return value


def is_generator(value: object) -> bool:
    return isinstance(value, (GeneratorType, AsyncGeneratorType))


def _checked(value: object) -> object:
    if is_generator(value):
        raise TypeError(GENERATOR)
    return value


@dataclass
class Chain:
    """The middleware and the handler of one job."""

    middleware: Sequence[Middleware]
    handler: Handler
    threads: Threads
    """For blocking functions within `async` ones."""
    wait_for: Callable[[Awaitable[object]], Outcome]
    """For `async` functions within blocking ones."""
    is_on_loop: Callable[[], bool]

    def run(self, depth: int, delivery: Delivery) -> object:
        """Calls the function at this depth."""
        if depth == len(self.middleware):
            return self.handler(delivery)
        own = delivery
        return self.middleware[depth](own, lambda delivery=own: self._next(depth + 1, delivery))

    def _next(self, depth: int, delivery: Delivery) -> object:
        if self.is_on_loop():
            return self._next_async(depth, delivery)
        value = self.run(depth, delivery)
        return _checked(self.wait_for(value).unwrap() if inspect.isawaitable(value) else value)

    async def _next_async(self, depth: int, delivery: Delivery) -> object:
        run = partial(self.run, depth, delivery)
        if inspect.iscoroutinefunction([*self.middleware, self.handler][depth]):
            return _checked(await _awaited(run()))
        ended: Future[Outcome] = Future()
        ended.set_running_or_notify_cancel()
        context = contextvars.copy_context()
        self.threads.run(lambda: ended.set_result(context.run(call, run)))
        try:
            outcome = await asyncio.wrap_future(ended)
        except asyncio.CancelledError:
            await asyncio.wrap_future(ended)  # a thread cannot be stopped
            raise
        return _checked(await _awaited(outcome.unwrap()))
