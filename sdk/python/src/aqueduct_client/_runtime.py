"""Sockets, waiting and background work, with blocking calls or with asyncio.

The rest of the package is written once, as coroutines over `Runtime`. With `Blocking` none of them
ever suspends, so `complete` runs one without an event loop. That suits gevent, forks and scripts.
"""

import asyncio
import contextvars
import socket
import ssl
import threading
import time
from collections.abc import Coroutine
from contextlib import suppress
from typing import Any, TypeAlias, TypeVar, cast

T = TypeVar("T")

# The most bytes that are read or written at a time, and that wait unread in an `AsyncSocket`.
PIECE_BYTES = 256 << 10


def complete(coroutine: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine over `Blocking` to its end."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        return cast(T, end.value)
    raise RuntimeError("a blocking call has suspended")


class BlockingSocket:
    """A TCP connection that one thread uses at a time."""

    def __init__(self, connected: socket.socket) -> None:
        self._socket = connected
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._unsent = memoryview(b"")

    async def start_tls(self, context: ssl.SSLContext, host: str, timeout: float) -> None:
        self._socket.settimeout(timeout)
        self._socket = context.wrap_socket(self._socket, server_hostname=host)

    def send(self, data: bytes) -> None:
        """Has `receive` send the bytes."""
        self._unsent = memoryview(data)

    def unsent(self) -> int:
        return len(self._unsent)

    async def receive(self, timeout: float) -> bytes | None:
        """The next bytes, or empty ones at the end. `None` after the timeout, or after sending."""
        if self._unsent:
            self._set_timeout(timeout)
            try:
                self._unsent = self._unsent[self._socket.send(self._unsent[:PIECE_BYTES]) :]
                return None
            except TimeoutError:
                timeout = 0  # a refusal may have come before the request's end
            except OSError:
                self._unsent = memoryview(b"")
        return self._read(timeout)

    def is_usable(self) -> bool:
        """Whether an idle connection is still open and silent."""
        try:
            return self._read(0) is None
        except OSError:
            return False

    def close(self) -> None:
        self._socket.close()

    def _read(self, timeout: float) -> bytes | None:
        self._set_timeout(timeout)
        try:
            return self._socket.recv(PIECE_BYTES // 4)
        except (TimeoutError, BlockingIOError, ssl.SSLWantReadError):
            return None

    def _set_timeout(self, timeout: float) -> None:
        if self._socket.gettimeout() != timeout:  # saves a system call
            self._socket.settimeout(timeout)


class BlockingSignal:
    """Wakes one waiter once."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._lock.acquire()

    def set(self) -> None:
        self._lock.release()

    async def wait(self, timeout: float) -> None:
        self._lock.acquire(timeout=max(timeout, 0))


class Blocking:
    """Blocks the calling thread."""

    signal = BlockingSignal

    async def connect(self, host: str, port: int, timeout: float) -> BlockingSocket:
        return BlockingSocket(socket.create_connection((host, port), timeout))

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)  # noqa: ASYNC251 (there is no event loop)

    def spawn(self, coroutine: Coroutine[Any, Any, None]) -> None:
        thread = threading.Thread(target=complete, args=[coroutine], name="aqueduct", daemon=True)
        try:
            thread.start()
        except RuntimeError:  # no more threads, as while the interpreter exits
            complete(coroutine)


class AsyncSignal:
    """Like `BlockingSignal`, within one event loop."""

    def __init__(self) -> None:
        self._future: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def set(self) -> None:
        if not self._future.done():
            self._future.set_result(None)

    async def wait(self, timeout: float) -> None:
        timer = self._future.get_loop().call_later(timeout, self.set)
        try:
            await self._future
        finally:
            timer.cancel()


# With a `BufferedProtocol`, asyncio drops the rest of a long answer when its TLS connection ends.
class AsyncSocket(asyncio.Protocol):
    """Like `BlockingSocket`, within one event loop."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._received = bytearray()
        self._has_ended = False
        self._changed = AsyncSignal()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    def data_received(self, data: bytes) -> None:
        self._received += data
        if len(self._received) >= PIECE_BYTES:
            self._transport.pause_reading()
        self._changed.set()

    def connection_lost(self, exc: Exception | None) -> None:
        self._has_ended = True
        self._changed.set()

    async def start_tls(self, context: ssl.SSLContext, host: str, timeout: float) -> None:
        started = self._loop.start_tls(self._transport, self, context, server_hostname=host)
        transport = await asyncio.wait_for(started, timeout)
        if transport is None:
            raise ConnectionResetError("the connection was closed")
        self._transport = transport

    def send(self, data: bytes) -> None:
        if not self._has_ended:
            self._transport.write(data)

    def unsent(self) -> int:
        return 0 if self._has_ended else self._transport.get_write_buffer_size()

    async def receive(self, timeout: float) -> bytes | None:
        if not self._received and not self._has_ended:
            self._changed = AsyncSignal()
            await self._changed.wait(timeout)
        data = bytes(self._received)
        self._received.clear()
        if len(data) >= PIECE_BYTES and not self._has_ended:
            self._transport.resume_reading()
        return data if data or self._has_ended else None

    def is_usable(self) -> bool:
        return not self._has_ended and not self._received

    def close(self) -> None:
        """May be called in any thread, as the garbage collector does."""
        with suppress(RuntimeError):  # the loop is closed
            self._loop.call_soon_threadsafe(self._transport.abort)


async def _connect(host: str, port: int) -> AsyncSocket:
    return (await asyncio.get_running_loop().create_connection(AsyncSocket, host, port))[1]


class Asyncio:
    """Uses the running event loop."""

    signal = AsyncSignal

    def __init__(self) -> None:
        # An event loop keeps only weak references to its tasks.
        self._tasks: set[asyncio.Task[None]] = set()

    async def connect(self, host: str, port: int, timeout: float) -> AsyncSocket:
        return await asyncio.wait_for(_connect(host, port), timeout)

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    def spawn(self, coroutine: Coroutine[Any, Any, None]) -> None:
        # It serves several callers, so it has the context of none.
        task = contextvars.Context().run(asyncio.create_task, coroutine)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)


Runtime: TypeAlias = Blocking | Asyncio
Socket: TypeAlias = BlockingSocket | AsyncSocket
Signal: TypeAlias = BlockingSignal | AsyncSignal
