"""SIGTERM and SIGINT, shared by all workers of a process and by the program's own handlers."""

import os
import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from types import FrameType
from typing import Any, TypeGuard

SIGNALS = (signal.SIGTERM, signal.SIGINT)

_listeners: list[Callable[[], object]] = []
_catchers = 0
# The handlers that `_notify` has replaced.
_replaced: dict[int, Any] = {}
# The same for a `_notify` that the program has replaced in turn, and may put back at any time.
_covered: dict[int, Any] = {}
# The signals that uvicorn gets when the workers have ended.
_deferred: list[int] = []
_passing_on: set[int] = set()
_forking = threading.local()


@contextmanager
def on_signal(listener: Callable[[], object]) -> Iterator[None]:
    """Calls `listener` at the first signal, and then the program's own handler.

    Python lets only the main thread catch signals, so some worker must run there.
    """
    global _catchers
    catches = False
    _listeners.append(listener)
    try:
        with suppress(ValueError):  # not the main thread
            for number in SIGNALS:
                # Setting the same handler again only finds out whether this thread may.
                current = signal.getsignal(number)
                former = signal.signal(number, current if number in _replaced else _notify)
                former = _covered.get(number) if former is _notify else former
                _replaced.setdefault(number, signal.SIG_DFL if former is None else former)
            catches = True
            _catchers += 1
        yield
    finally:
        with suppress(ValueError):  # a fork has emptied the list
            _listeners.remove(listener)
            _catchers -= catches
            if catches and not _catchers:
                _restore()
                _raise_deferred()


def _notify(number: int, frame: FrameType | None) -> None:
    if number not in _replaced and signal.getsignal(number) is _notify:  # no worker is left
        signal.signal(number, _covered.pop(number, signal.SIG_DFL))
        signal.raise_signal(number)
        return
    for listener in _listeners.copy():  # other threads may change the list
        listener()
    # The next signal goes to the program's handler, or else ends the process at once.
    for caught, former in _replaced.items():
        if signal.getsignal(caught) is _notify:
            signal.signal(caught, former if _is_programs(former) else signal.SIG_DFL)
    former = _replaced.get(number)
    if server := _uvicorn_of(former):
        # After a signal, `serve` would end the process while jobs still run. After this it returns.
        server.should_exit = True
        _deferred.append(number)
    # The program's handler may call the one that it found, which can be this one.
    elif number not in _passing_on and _is_programs(former):
        _passing_on.add(number)
        try:
            former(number, frame)
        finally:
            _passing_on.discard(number)


def _uvicorn_of(handler: Any) -> Any:
    """The `uvicorn.Server` whose own handler this is, if any."""
    is_uvicorns = getattr(handler, "__module__", "") == "uvicorn.server"
    return getattr(handler, "__self__", None) if is_uvicorns else None


def _raise_deferred() -> None:
    """Passes the signals to uvicorn, or if it has returned, to the handlers that it has put back."""
    while _deferred:
        number = _deferred.pop()
        if server := _uvicorn_of(signal.getsignal(number)):
            server.should_exit = False  # or it takes a Ctrl-C for the second, and skips its cleanup
        signal.raise_signal(number)


def _is_programs(handler: Any) -> TypeGuard[Callable[..., object]]:
    """False for Python's own handlers of Ctrl-C, which would turn a clean stop into an exception."""
    of_asyncio = getattr(getattr(handler, "func", None), "__module__", "") == "asyncio.runners"
    return callable(handler) and handler is not signal.default_int_handler and not of_asyncio


def _restore() -> None:
    """Puts the replaced handlers back, unless the program has set others since."""
    while _replaced:
        number, former = _replaced.popitem()
        current = signal.getsignal(number)
        if current is _notify or (current is signal.SIG_DFL and not _is_programs(former)):
            signal.signal(number, former)
        elif current is not former:
            _covered[number] = former


def _before_fork() -> None:
    # A signal that reaches the child before its handlers are restored would be lost.
    _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS) if _replaced else None


def _after_fork() -> None:
    if getattr(_forking, "mask", None) is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, _forking.mask)


def _in_child() -> None:
    global _catchers
    _listeners.clear()
    _deferred.clear()
    _catchers = 0
    _restore()
    _after_fork()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_before_fork, after_in_parent=_after_fork, after_in_child=_in_child)
