"""The connections of a client: opening, reusing and limiting them."""

import asyncio
import math
import threading
import time
from collections.abc import Callable
from contextlib import suppress

from ._address import Address
from ._http import Response
from ._nodes import Nodes
from ._runtime import Runtime, Signal, Socket

# The most connections for requests that a node answers at once. Further requests wait for one.
CONNECTIONS_MAX = 64
# Load balancers close an idle connection after a minute, and firewalls may forget it.
IDLE_MAX = 30
# A connection that was idle for longer is checked before its next request.
IDLE_UNCHECKED = 0.1


class Silence(OSError):
    """Nothing was sent or received for `seconds`, or the caller's time is up."""

    def __init__(self, seconds: float) -> None:
        super().__init__("no answer in time")
        self.seconds = seconds


class Exchange:
    """One request on a connection, and its response. `check` is called every `step` seconds."""

    def __init__(
        self, socket: Socket, request: bytes, check: Callable[[Response], None], step: float
    ) -> None:
        self.socket = socket
        self.response = Response()
        self.last_progress = time.monotonic()
        self._check = check
        self._step = step
        socket.send(request)

    async def read(self, silence_max: float, deadline: float = math.inf) -> None:
        """Adds the next bytes to the response."""
        # Only time spent waiting counts, so that a blocked event loop is not taken for a silent node.
        silence = 0.0
        while True:
            self._check(self.response)
            step = max(min(self._step, silence_max - silence, deadline - time.monotonic()), 0.001)
            unsent = self.socket.unsent()
            data = await self.socket.receive(step)
            if data is not None:
                self.response.feed(data)
            elif self.socket.unsent() < unsent:
                silence = 0.0
                self.last_progress = time.monotonic()
            else:
                silence += step
            is_late = time.monotonic() > deadline and not self.response.is_complete
            if is_late or silence >= silence_max:
                raise Silence(silence)
            if data is not None:
                return


class Pool:
    """Idle connections, and places for those in use."""

    def __init__(self, nodes: Nodes, runtime: Runtime) -> None:
        self._nodes = nodes
        self._runtime = runtime
        self._lock = threading.Lock()
        # The most recently used is last.
        self._idle: list[tuple[Address, Socket, float]] = []
        self._is_closed = False
        self._free_places = CONNECTIONS_MAX
        self._waiting: dict[Signal, bool] = {}

    def __del__(self) -> None:
        for _, socket, _ in self._idle:
            with suppress(AttributeError, TypeError):  # modules are emptied at exit
                socket.close()

    def close(self) -> None:
        """Closes the idle connections, and the others when their requests end."""
        with self._lock:
            self._is_closed = True
            idle = self._idle
            self._idle = []
        for _, socket, _ in idle:
            socket.close()

    async def take(self, address: Address, timeout: float) -> Socket:
        """An idle connection to the node, or else a new one."""
        while found := self._pop(address):
            socket, idle_for = found
            if idle_for < IDLE_UNCHECKED or (idle_for < IDLE_MAX and socket.is_usable()):
                return socket
            socket.close()
        socket = await self._connect(address, timeout)
        try:
            if address.tunnel:
                await _open_tunnel(socket, address.tunnel, timeout)
            if address.is_tls:
                await socket.start_tls(self._nodes.trust.context(), address.host, timeout)
        except BaseException:
            socket.close()
            raise
        return socket

    def keep(self, address: Address, socket: Socket) -> None:
        """Keeps a connection whose response is complete."""
        with self._lock:
            self._idle.append((address, socket, time.monotonic()))
            is_spare = len(self._idle) > CONNECTIONS_MAX or self._is_closed
            if is_spare or self._idle[0][2] + IDLE_MAX < time.monotonic():
                self._idle.pop(0)[1].close()

    async def take_place(self, timeout: float) -> bool:
        """Waits for a place, in the order of arrival. Returns whether there was one in time."""
        with self._lock:
            if self._free_places > 0:
                self._free_places -= 1
                return True
            turn = self._runtime.signal()
            self._waiting[turn] = False
        try:
            await turn.wait(min(timeout, threading.TIMEOUT_MAX))
        except BaseException:
            if self._stop_waiting(turn):
                self.free_place()
            raise
        return self._stop_waiting(turn)

    def free_place(self) -> None:
        with self._lock:
            if self._waiting:
                turn = next(iter(self._waiting))
                del self._waiting[turn]
                turn.set()
            else:
                self._free_places += 1

    async def _connect(self, address: Address, timeout: float) -> Socket:
        for other in self._nodes.addresses:
            if other is not address:
                other.name.prepare()
        port = address.connect_to[1]
        *others, last = await address.name.addresses(self._runtime, timeout)
        for host in others:
            with suppress(OSError, asyncio.TimeoutError):
                return await self._runtime.connect(host, port, timeout)
        return await self._runtime.connect(last, port, timeout)

    def _stop_waiting(self, turn: Signal) -> bool:
        """Returns whether the waiter has been given a place."""
        with self._lock:
            return self._waiting.pop(turn, True)

    def _pop(self, address: Address) -> tuple[Socket, float] | None:
        with self._lock:
            for at in reversed(range(len(self._idle))):
                if self._idle[at][0] is address:
                    _, socket, since = self._idle.pop(at)
                    return socket, time.monotonic() - since
        return None


async def _open_tunnel(socket: Socket, request: bytes, timeout: float) -> None:
    exchange = Exchange(socket, request, lambda _: None, timeout)
    while not exchange.response.status:
        await exchange.read(timeout)
    if exchange.response.status >= 300:
        raise ConnectionRefusedError(f"the HTTP proxy answered {exchange.response.status}")
