"""Checks a handler before the first pull, because every delivery counts as an attempt."""

import dis
import inspect
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

from . import _json, _mistakes, _rules
from ._errors import Snooze
from ._events import Delivery

Handler = Callable[[Delivery], object]
Handlers = Handler | Mapping[str, Handler]

GENERATOR = "the handler is a generator, whose code would never run: take `yield` out of it"
WRAPPERS_MAX = 100
# A decorator that has one of these instructions or names may run a generator itself.
LOOPS = {"GET_ITER", "FOR_ITER", "GET_AITER"}
CONSUMERS = {"all", "anext", "asend", "deque", "join", "list", "next", "send", "sum", "tuple"}


class Routes:
    """The handler for each type of event."""

    def __init__(self, handlers: Handlers, snoozes_unknown: bool) -> None:
        self._snoozes_unknown = snoozes_unknown
        self._by_type: dict[str, Handler] = {}
        self._default: Handler = self._refuse
        if callable(handlers) or not isinstance(handlers, Mapping):
            self._default = handlers
        else:
            self._by_type = {_json.plain(name): handler for name, handler in handlers.items()}
            if not handlers or not all(isinstance(name, str) for name in self._by_type):
                raise TypeError(f"give handlers as {{'type': function}}, not {handlers!r}")
        self.handlers = [self._default, *self._by_type.values()]
        for handler in self.handlers:
            check_handler(handler)

    def get(self, type: str) -> Handler:
        return self._by_type.get(type, self._default)

    def _refuse(self, delivery: Delivery) -> None:
        known = ", ".join(map(repr, self._by_type))
        message = f"no handler for the type {delivery.type!r}; this worker has {known}"
        if self._snoozes_unknown and (after := _rules.snooze_of_unknown_type(delivery.delivery)):
            _mistakes.warn_once(f"{message}, so such jobs wait ten minutes for another worker")
            raise Snooze(after)
        raise LookupError(message)


def check_middleware(middleware: Callable[..., object]) -> None:
    """Refuses a middleware that could not run any job."""
    form = "a middleware must be a function of (delivery, call_next) without `yield`"
    if not callable(middleware) or _makes_generator(middleware):
        raise TypeError(f"{form}, not {middleware!r}")
    _check_arguments(middleware, 2, form)


def check_handler(handler: Handler) -> None:
    """Refuses a handler that could not run any job."""
    if not callable(handler):
        raise TypeError(f"the handler must be a function, not {handler!r}")
    if _makes_generator(handler):
        raise TypeError(f"{GENERATOR}, or if a decorator runs it, pass `lambda d: handler(d)`")
    _check_arguments(handler, 1, "the handler must take the delivery as its argument")


def _check_arguments(function: Callable[..., object], count: int, rule: str) -> None:
    try:
        signature = inspect.signature(function, follow_wrapped=False)
    except (TypeError, ValueError):  # a built-in function
        return
    try:
        signature.bind(*[None] * count)
    except TypeError as error:
        raise TypeError(f"{rule}: {error}") from None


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
