"""The thread of a worker that sends the tasks that were left in the outbox."""

import math
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

from django.db import connections

from .._nodes import log
from .._session import STOP_CHECK
from ._outbox import Outbox

POLL = 5.0
# A send that is cut short is repeated by another worker, so a stop need not outwait an outage.
STOP_WAIT = 1.0


class Relay:
    """Looks at the outbox every `POLL` seconds, with a database connection of its own."""

    def __init__(self, outbox: Outbox, queues: Sequence[str]) -> None:
        self._outbox = outbox
        self._queues = queues
        self._stopped = threading.Event()
        self._has_looked = threading.Event()
        self._failure: Exception | None = None

    @contextmanager
    def running(self) -> Iterator[None]:
        thread = threading.Thread(target=self._run, name="aqueduct-outbox", daemon=True)
        thread.start()
        try:
            yield
        finally:
            self._stopped.set()
            thread.join(STOP_WAIT)

    def wait_for_first_pass(self, is_stopped: Callable[[], bool]) -> None:
        """Raises if the outbox could not be read."""
        while not self._has_looked.wait(STOP_CHECK) and not is_stopped():
            pass
        if self._failure:
            raise self._failure

    def _run(self) -> None:
        # A new worker tries every row, because the cause of a refusal may just have been mended.
        self._pass(math.inf)
        self._has_looked.set()
        while not self._stopped.wait(POLL):
            self._pass(time.time())
        connections.close_all()

    def _pass(self, due: float) -> None:
        try:
            database = connections[self._outbox.database]
            if not database.get_autocommit():
                database.set_autocommit(True)
            self._outbox.relay(self._queues, due, self._stopped.is_set)
        except Exception as error:
            # One report is enough for as long as a database is away.
            if str(error) != str(self._failure):
                log.exception("the outbox cannot be used, and the worker keeps trying")
            self._failure = error
            connections.close_all()
        else:
            self._failure = None
            for used in connections.all(initialized_only=True):
                used.queries_log.clear()
                used.close_if_unusable_or_obsolete()
