"""The threads of a worker. `ThreadPoolExecutor` takes no work once the main thread has ended."""

import asyncio
import os
import queue
import threading
import weakref
from collections.abc import Callable
from contextlib import suppress


class Threads:
    """Runs functions in up to `limit` threads. One starts at once, and the others as needed."""

    def __init__(self, name: str, limit: int, on_error: Callable[[BaseException], None]) -> None:
        self.limit = limit
        self._name = name
        self._on_error = on_error
        self._lock = threading.Lock()
        self._queue: queue.SimpleQueue[Callable[[], None] | None] = queue.SimpleQueue()
        self._started = 0
        self._unfinished = 0
        self._start()

    def run(self, function: Callable[[], None]) -> None:
        with self._lock:
            self._unfinished += 1
            if self._started < min(self._unfinished, self.limit):
                with suppress(RuntimeError):  # no more threads: the function waits for one
                    self._start()
        self._queue.put(function)

    def close(self) -> None:
        """Ends each thread when it is idle."""
        for _ in range(self._started):
            self._queue.put(None)

    def _start(self) -> None:
        threading.Thread(target=self._serve, name=self._name, daemon=True).start()
        self._started += 1

    def _serve(self) -> None:
        while function := self._queue.get():
            try:
                function()
            except BaseException as error:  # noqa: BLE001 (`work` raises it)
                self._on_error(error)
            function = None
            with self._lock:
                self._unfinished -= 1


class Wakeup:
    """Ends one thread's current or next wait. A `threading.Event` costs several times as much."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._lock.acquire()

    def set(self) -> None:
        if self._lock.locked():
            with suppress(RuntimeError):  # another thread was first
                self._lock.release()

    def wait(self, timeout: float) -> None:
        self._lock.acquire(timeout=timeout)


class NoThreads(Threads):
    """Runs each function at once, in the calling thread."""

    def run(self, function: Callable[[], None]) -> None:
        pid = os.getpid()
        function()
        if os.getpid() != pid:  # a fork must not go on with its parent's connections
            os._exit(1)

    def _start(self) -> None:
        pass


class LoopThread:
    """An event loop for the `async` handlers of a blocking client. It starts at its first use."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._loop: asyncio.AbstractEventLoop | None = None

    def get(self) -> asyncio.AbstractEventLoop:
        """The loop, which runs until this object is dropped."""
        with self._lock:
            if self._loop is None:
                loop = asyncio.new_event_loop()
                threading.Thread(target=_run, args=[loop], name="aqueduct", daemon=True).start()
                weakref.finalize(self, loop.call_soon_threadsafe, loop.stop).atexit = False
                self._loop = loop
            return self._loop


def _run(loop: asyncio.AbstractEventLoop) -> None:
    while not loop.is_closed():
        # These leave the loop from any task. Whoever awaits that task gets them too.
        with suppress(SystemExit, KeyboardInterrupt):
            loop.run_forever()
            loop.close()
