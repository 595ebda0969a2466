"""A client's token: a fixed text, or the latest one of a file or a function."""

import codecs
import inspect
import math
import os
import re
import time
from collections.abc import Callable, Mapping
from functools import partial
from typing import TypeAlias

from ._runtime import Blocking, Runtime

Token: TypeAlias = str | Callable[[], str]

# The least time between two reads of a source, and the same after a node has refused its token.
READ_PAUSE = 1.0
REFUSED_READ_PAUSE = 0.25
# How long the request that begins a read waits for it, before it takes the former token.
FRESH_WAIT = 0.1
# How long a request without a usable token waits for a read.
READ_TIMEOUT = 10.0
# The bounds of the pause between two checks of a running read.
PAUSE_MIN = 0.001
PAUSE_MAX = 0.02
# A token of 16 KiB fits also in UTF-16.
SOURCE_BYTES_MAX = 64 << 10
TOO_SLOW = "has not answered in time"


class NoToken(Exception):
    """A source has given no token. The text quotes nothing that it has given or raised."""


def fixed_token(token: object) -> str:
    """A token without what surrounds it. It is empty if there is none."""
    if token is not None and not isinstance(token, str):
        raise TypeError(f"the token must be text, not {type(token).__name__}")
    text = (token or "").removeprefix("\ufeff").strip()
    if not re.fullmatch("[ -~]*", text):
        raise ValueError("the token has a line break, or a character that is not ASCII")
    return text


def source_of(
    token: Token | None,
    file: str | os.PathLike[str] | None,
    warn: Callable[[Mapping[str, str]], None],
) -> "TokenSource | None":
    """The source that a client's arguments name, if they name one."""
    if token and file:
        raise ValueError("give either token or token_file")
    if file:
        given = os.fsdecode(file)
        # A token that is given in place of its file must not be shown.
        shown = "" if given.startswith(("aqu_", "eyJ")) else f" {given!r}"
        read = partial(_read_file, os.path.abspath(given))
        return TokenSource(f"the token file{shown}", read, warn)
    if inspect.iscoroutinefunction(token):
        raise TypeError("the token function runs in a thread, so it must not be async")
    if callable(token):
        return TokenSource("the token function", partial(_call, token), warn)
    return None


def _read_file(path: str) -> str:
    try:
        with open(path, "rb") as file:
            data = file.read(SOURCE_BYTES_MAX + 1)
    except OSError as error:
        raise NoToken(f"cannot be read: {error.strerror}") from None
    if len(data) > SOURCE_BYTES_MAX:
        raise NoToken("is too long")
    is_wide = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    return data.decode("utf-16" if is_wide else "utf-8", "replace")


def _call(function: Callable[[], object]) -> object:
    try:
        return function()
    except Exception as error:  # noqa: BLE001 (its text may quote a token)
        raise NoToken(f"has raised {type(error).__name__}") from None


def _checked(given: object) -> str:
    try:
        token = fixed_token(given)
    except (TypeError, ValueError) as error:
        raise NoToken(f"has given no valid token: {error}") from None
    if not token:
        raise NoToken("has given no token")
    return token


class TokenSource:
    """Reads in the background, so that a source that hangs holds up no renewal.

    It has no lock, and so works alike in threads, greenlets, event loops and forks.
    """

    def __init__(
        self, name: str, read: Callable[[], object], warn: Callable[[Mapping[str, str]], None]
    ) -> None:
        self.was_accepted = False
        """Whether a node has ever accepted one of its tokens."""
        self._name = name
        self._read = read
        self._warn = warn
        self._token = ""
        self._problem = TOO_SLOW
        # When the latest read began, and the process in which it still runs.
        self._began = -math.inf
        self._running_in: int | None = None
        # After this time a read is left to itself. It doubles, because each one keeps a thread.
        self._patience = READ_TIMEOUT

    async def current(self, runtime: Runtime, deadline: float, check: Callable[[], None]) -> str:
        """The token for a request. Raises `NoToken`, or what `check` raises during a wait."""
        has_begun = self._begin(READ_PAUSE)
        if has_begun or not self._token:
            limit = FRESH_WAIT if self._token else READ_TIMEOUT
            await _wait(runtime, lambda: not self._is_running(), limit, deadline, check)
        if not self._token:
            raise NoToken(f"{self._name} {self._problem}")
        return self._token

    async def after_refusal(
        self, refused: str, runtime: Runtime, deadline: float, check: Callable[[], None]
    ) -> str:
        """Another token than `refused`, or that one if the source still gives it."""
        since = time.monotonic()

        def is_decided() -> bool:
            if self._token != refused or (self._began >= since and not self._is_running()):
                return True
            self._begin(REFUSED_READ_PAUSE)
            return False

        await _wait(runtime, is_decided, READ_TIMEOUT, deadline, check)
        return self._token

    def _is_running(self) -> bool:
        return self._running_in == os.getpid()

    def _begin(self, pause: float) -> bool:
        """Begins a read if one is due, and returns whether it has."""
        now, pid = time.monotonic(), os.getpid()
        is_running = self._running_in == pid
        # A fork lacks the thread of a read that was under way.
        is_inherited = self._running_in not in (None, pid)
        if now < self._began + (self._patience if is_running else pause) and not is_inherited:
            return False
        self._running_in = pid
        self._began = now
        if is_running:
            self._patience *= 2
            self._fail(TOO_SLOW)
        Blocking().spawn(self._run(now))
        return True

    async def _run(self, began: float) -> None:
        try:
            token = _checked(self._read())
            if began == self._began:
                self._token = token
        except NoToken as problem:
            self._fail(str(problem))
        finally:
            if began == self._began:
                self._patience = max(READ_TIMEOUT, 2 * (time.monotonic() - began))
                self._running_in = None

    def _fail(self, problem: str) -> None:
        self._problem = problem
        if self._token:
            self._warn({"message": f"{self._name} {problem}", "hint": "using the former token"})


async def _wait(
    runtime: Runtime,
    is_over: Callable[[], bool],
    limit: float,
    deadline: float,
    check: Callable[[], None],
) -> None:
    began = time.monotonic()
    end = max(min(began + limit, deadline), began + FRESH_WAIT)
    while not is_over() and (now := time.monotonic()) < end:
        check()
        await runtime.sleep(min(max((now - began) / 8, PAUSE_MIN), PAUSE_MAX))
