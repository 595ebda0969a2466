"""Holds a task back until the database transactions of its caller have committed."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from typing import Any
from weakref import WeakValueDictionary

from django.db import connections

from .._client import Client
from .._errors import AqueductError
from .._nodes import log
from ._record import Record

NOT_ENQUEUED = "task %s (id %s) could not be enqueued, although its transaction has committed: %s"

# Only Django's lists of callbacks keep these alive, so a rollback removes its tasks here too.
_held: WeakValueDictionary[str, _Held] = WeakValueDictionary()


class _Outage(threading.local):
    """The last call of this thread that has waited in vain for a cluster."""

    client: Client | None = None
    ended = 0.0
    code = ""
    reason = ""


_outage = _Outage()


def _has_own_block(database: Any) -> bool:
    """Whether a block is open besides those of a `TestCase`, which never commit."""
    return any(not block._from_testcase for block in database.atomic_blocks)


def open_transactions() -> list[Any]:
    """The databases on which this thread is within `atomic`."""
    # Without autocommit, `commit_on_exit` is false, and Django may never call back.
    databases = connections.all(initialized_only=True)
    return [of for of in databases if _has_own_block(of) and of.commit_on_exit]


def commits_unseen(database: Any) -> bool:
    """Whether autocommit is turned off, so that no callback follows this database's commit."""
    return not (database.commit_on_exit if database.in_atomic_block else database.get_autocommit())


def manual_transactions() -> list[Any]:
    """The databases to which this thread is connected with autocommit turned off."""
    databases = connections.all(initialized_only=True)
    return [of for of in databases if of.connection is not None and commits_unseen(of)]


def lacks_autocommit(database: Any) -> bool:
    """Like `commits_unseen`, without opening a connection."""
    if database.connection is None:
        return not database.settings_dict["AUTOCOMMIT"]
    return commits_unseen(database)


class DirectSend:
    """The only send of a task after its commit. It reports a failure, and never raises."""

    def __init__(
        self,
        record: Record,
        client: Client,
        send: Callable[[], None],
        on_failure: Callable[[Exception], object],
    ) -> None:
        self._record = record
        self._client = client
        self._send = send
        self._on_failure = on_failure
        self._since = time.monotonic()

    def __call__(self) -> None:
        record = self._record
        # If each task of a commit waited in turn, the web server would end the process midway.
        if _outage.client is self._client and self._since <= _outage.ended:
            log.error(NOT_ENQUEUED, record.path, record.id, _outage.reason)
            self._on_failure(AqueductError(_outage.code, _outage.reason))
            return
        # An exception would skip the application's other callbacks, and could undo nothing.
        try:
            self._send()
        except Exception as error:
            log.error(NOT_ENQUEUED, record.path, record.id, error, exc_info=error)
            if isinstance(error, AqueductError) and self._client._nodes.is_temporary(error):
                _outage.client = self._client
                _outage.ended = time.monotonic()
                _outage.code = error.code
                _outage.reason = f"an earlier task of the commit has failed: {error}"
            self._on_failure(error)


class _Held:
    """A task that waits for one commit of each of its databases."""

    def __init__(self, record: Record, client: Client, send: Callable[[], None]) -> None:
        self.record = record
        self.client = client
        self.awaited: set[str] = set()
        self._send = send

    def committed(self, alias: str) -> None:
        self.awaited.discard(alias)
        if not self.awaited and _held.pop(self.record.id, None) is not None:
            self._send()


class _Callback:
    """What Django calls after the commit of one database."""

    def __init__(self, held: _Held, alias: str) -> None:
        self.held = held
        self._alias = alias

    def __call__(self) -> None:
        self.held.committed(self._alias)


def hold(record: Record, client: Client, databases: list[Any], send: Callable[[], None]) -> None:
    """Calls `send` when all these databases have committed, and never after a rollback."""
    held = _Held(record, client, send)
    _held[record.id] = held
    for database in databases:
        held.awaited.add(database.alias)
        database.on_commit(_Callback(held, database.alias))


def held_record(id: str) -> Record | None:
    """The record of a task that waits for a commit in this process."""
    held = _held.get(id)
    return held.record if held else None


def send_within_test(client: Client) -> None:
    """Sends the tasks whose blocks have ended within a `TestCase`, where no commit follows."""
    for database in connections.all(initialized_only=True):
        if database.in_atomic_block and not _has_own_block(database):
            for _, callback, *_ in list(database.run_on_commit):
                if isinstance(callback, _Callback) and callback.held.client is client:
                    callback()
