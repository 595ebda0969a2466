"""Checks a handler before the first pull, because every delivery counts as an attempt."""

import dis
import inspect
from collections.abc import Callable
from functools import partial
from typing import Any

from ._events import Delivery

Handler = Callable[[Delivery], object]

GENERATOR = "the handler is a generator, whose code would never run: take `yield` out of it"
WRAPPERS_MAX = 100
# A decorator that has one of these instructions or names may run a generator itself.
LOOPS = {"GET_ITER", "FOR_ITER", "GET_AITER"}
CONSUMERS = {"all", "anext", "asend", "deque", "join", "list", "next", "send", "sum", "tuple"}


def check_handler(handler: Handler) -> None:
    """Refuses a handler that could not run any job."""
    if not callable(handler):
        raise TypeError(f"the handler must be a function, not {handler!r}")
    if _makes_generator(handler):
        raise TypeError(f"{GENERATOR}, or if a decorator runs it, pass `lambda d: handler(d)`")
    try:
        signature = inspect.signature(handler, follow_wrapped=False)
    except (TypeError, ValueError):  # a built-in function
        return
    try:
        signature.bind(None)
    except TypeError as error:
        raise TypeError(f"the handler must take the delivery as its argument: {error}") from None


def _makes_generator(function: Any) -> bool:
    """Looks through partials, decorators and callable objects."""
    for _ in range(WRAPPERS_MAX):
        if isinstance(function, partial):
            function = function.func
            continue
        if not callable(function):
            break
        called = function if inspect.isroutine(function) else type(function).__call__
        if inspect.isgeneratorfunction(called) or inspect.isasyncgenfunction(called):
            return True
        if _may_iterate(called):
            break
        function = getattr(function, "__wrapped__", None) or getattr(called, "__wrapped__", None)
    return False


def _may_iterate(function: object) -> bool:
    code = getattr(function, "__code__", None)
    if not inspect.iscode(code):
        return False
    has_loop = any(step.opname in LOOPS for step in dis.get_instructions(code))
    return has_loop or not CONSUMERS.isdisjoint(code.co_names)
