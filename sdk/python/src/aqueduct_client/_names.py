"""Looks up host names in the background, so that a slow name server holds up only the first use."""

import ipaddress
import os
import socket
import time

from ._runtime import Blocking, Runtime

# How long a new connection waits for a lookup before it takes the previous answer.
FRESH_WAIT = 0.2
# The bounds of the pause between two checks of a running lookup. Checking needs no lock, so it
# works alike in threads, greenlets, event loops and forks.
PAUSE_MIN = 0.001
PAUSE_MAX = 0.05


class LookupFailed(OSError):
    """A name has no known address."""


class HostName:
    """A host's name or IP address. One lookup runs at a time, and outlives those that wait for it."""

    def __init__(self, host: str) -> None:
        self._host = host
        self._found: list[str] = []
        self._problem = ""
        # The process in which a lookup runs. A fork has none of its parent's threads.
        self._running_in: int | None = None
        self._began = 0.0
        try:
            ipaddress.ip_address(host)
            self._is_ip = True
        except ValueError:
            self._is_ip = False

    def prepare(self) -> None:
        """Begins the first lookup, so that a failover to this host need not wait for one."""
        if not self._is_ip and not self._began:
            self._begin()

    async def addresses(self, runtime: Runtime, timeout: float) -> list[str]:
        """At least one IP address. Raises `LookupFailed`."""
        if self._is_ip:
            return [self._host]
        deadline = time.monotonic() + timeout
        self._begin()
        began = self._began
        while self._running_in is not None and self._began == began:
            now = time.monotonic()
            taken = now - began
            if (found := self._found) and (taken >= FRESH_WAIT or now >= deadline):
                return found
            if now >= deadline:
                raise LookupFailed(f"the DNS lookup of {self._host} has not ended in time")
            await runtime.sleep(min(max(taken / 8, PAUSE_MIN), PAUSE_MAX))
        if found := self._found:
            return found
        raise LookupFailed(f"the DNS lookup of {self._host} has failed: {self._problem}")

    def _begin(self) -> None:
        if self._running_in != os.getpid():
            self._began = time.monotonic()
            self._running_in = os.getpid()
            Blocking().spawn(self._look_up())

    async def _look_up(self) -> None:
        try:
            entries = socket.getaddrinfo(self._host, None, type=socket.SOCK_STREAM)
            self._found = [str(entry[4][0]) for entry in entries]
        except (OSError, UnicodeError) as error:
            self._problem = str(error)
            # The address of a name that is gone may pass to a stranger.
            if getattr(error, "errno", None) != socket.EAI_AGAIN:
                self._found = []
        finally:
            self._running_in = None
