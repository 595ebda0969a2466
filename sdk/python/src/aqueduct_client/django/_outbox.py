"""Keeps a task in the caller's database until the cluster has it."""

from __future__ import annotations

import json
import math
import time
from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING
from weakref import WeakKeyDictionary

from django.apps import apps
from django.core.exceptions import ImproperlyConfigured
from django.db import connections

from .. import _telemetry
from .._client import Client
from .._errors import AqueductError
from .._nodes import log
from . import _commit
from ._interface import signals
from ._record import Record

if TYPE_CHECKING:
    from django.db.models import QuerySet

    from ._backend import AqueductBackend
    from .outbox.models import OutboxTask

APP = "aqueduct_client.django.outbox"
# For this long, workers leave a new row to the process that has stored it.
GRACE = 5.0
# After a send has waited in vain, its process leaves new tasks to the workers for this long.
OUTAGE_PAUSE = 30.0
# The pause after a failed send doubles from `GRACE` up to these.
OUTAGE_RETRY_MAX = 60.0
REFUSAL_RETRY_MAX = 3600.0
BATCH = 100

_paused_until: WeakKeyDictionary[Client, float] = WeakKeyDictionary()


def is_installed() -> bool:
    """Whether the project has the outbox's table."""
    return apps.is_installed(APP)


def _record(row: OutboxTask) -> Record:
    return Record(row.task_id, row.path, row.queue, row.priority, json.loads(row.call))


class Outbox:
    """A backend's rows. Two senders of one row do no harm, because both use the task's id."""

    def __init__(self, backend: AqueductBackend, database: str) -> None:
        prefix = f"TASKS[{backend.alias!r}]: OUTBOX"
        if not is_installed():
            advice = f"add {APP!r} to INSTALLED_APPS, and run `manage.py migrate`"
            raise ImproperlyConfigured(
                f"{prefix} keeps the tasks of transactions in a table: {advice}"
            )
        if database not in connections:
            raise ImproperlyConfigured(f"{prefix} names {database!r}, which is not in DATABASES")
        self.database = database
        self._backend = backend
        self._model: type[OutboxTask] = apps.get_model("aqueduct_outbox", "OutboxTask")

    def enqueue(self, record: Record) -> None:
        """Stores a task in the caller's transaction, and sends it after the commit."""
        client = self._backend.client
        own = connections[self.database]
        databases = _commit.open_transactions()
        manual = [of.alias for of in _commit.manual_transactions() if of is not own]
        if manual and self._backend._options["OUTBOX"] is None:
            raise ImproperlyConfigured(
                f"TASKS[{self._backend.alias!r}]: the task {record.path} is enqueued while "
                f"autocommit is turned off on the database {manual[0]!r}, whose rollback would not "
                f"drop a task from the outbox in {self.database!r}. Set OUTBOX to the database "
                "whose commit alone decides"
            )
        if own in databases or _commit.commits_unseen(own):
            others = [of.alias for of in databases if of is not own]
            self.refuse_beside(others, f"the task {record.path} is enqueued within")
        if _commit.commits_unseen(own):
            self._store(record)
        elif own in databases:
            send = partial(self._send_own, self._store(record))
            _commit.hold(record, client, databases, send)
        elif databases:
            # A row stored now would outlive a rollback, and one stored later could be lost.
            other = databases[0].alias
            raise ImproperlyConfigured(
                f"TASKS[{self._backend.alias!r}]: the task {record.path} is enqueued within a "
                f"transaction on the database {other!r}, but the outbox is in {self.database!r}, "
                f"so a crash could lose it. Set OUTBOX to {other!r} and run `manage.py migrate "
                f"--database {other}`, or give the task a second backend with that OUTBOX"
            )
        else:
            _commit.send_within_test(client)
            self._send_own(self._store(record))

    def refuse_beside(self, others: Sequence[str], cause: str) -> None:
        """Refuses transactions on other databases, unless `OUTBOX` says which one a task follows."""
        # A row shares only one commit, and nothing shows which database the task is about.
        if others and self._backend._options["OUTBOX"] is None:
            raise ImproperlyConfigured(
                f"TASKS[{self._backend.alias!r}]: {cause} a transaction on the database "
                f"{others[0]!r}, whose rollback would not drop a task from the outbox in "
                f"{self.database!r}. Set OUTBOX to the database whose commit alone decides, or to "
                "False for tasks that wait in memory until all have committed"
            )

    def read(self, id: str) -> Record | None:
        """The record of a task that has a row, with the error of its last send."""
        row = self._rows().filter(task_id=id).first() if id.isprintable() else None
        if row is None:
            return None
        record = _record(row)
        if row.error:
            record.errors = [["aqueduct_client.AqueductError", row.error]]
        return record

    def relay(self, queues: Sequence[str], due: float, is_stopped: Callable[[], bool]) -> None:
        """Sends the rows of these queues that are due by this time, oldest first."""
        queues = list(queues)
        rows = self._rows() if due == math.inf else self._rows().filter(due__lte=due)
        last = 0
        while queues:
            # Arguments can be large, so they are read one row at a time.
            later = rows.filter(queue__in=queues, id__gt=last).order_by("id")
            batch = list(later.values_list("id", "task_id", "queue", "claims")[:BATCH])
            for _, id, queue, claims in batch:
                if is_stopped():
                    return
                row = self._claim(id, claims) if queue in queues else None
                if row and not self._send(row, is_repeat=True):
                    queues.remove(queue)  # each of its rows would wait as long
            if len(batch) < BATCH:
                return
            last = batch[-1][0]

    def _rows(self) -> QuerySet[OutboxTask]:
        return self._model.objects.using(self.database).filter(backend=self._backend.alias)

    def _store(self, record: Record) -> OutboxTask:
        row = self._model(
            task_id=record.id,
            backend=self._backend.alias,
            queue=record.queue,
            path=record.path,
            priority=record.priority,
            call=json.dumps(record.call),
            trace=json.dumps(_telemetry.trace_context()),
            due=time.time() + GRACE,
        )
        # `save` would call the receivers of `post_save`, which may enqueue a task in turn.
        self._rows().bulk_create([row])
        return row

    def _send_own(self, row: OutboxTask) -> None:
        """It never raises, because the task is safe, and the caller's other callbacks must run."""
        client = self._backend.client
        if time.monotonic() < _paused_until.get(client, -math.inf):
            return
        try:
            if time.time() < row.due:
                # Django calls back although `savepoint_rollback` has undone the row.
                own = row if self._rows().filter(task_id=row.task_id).exists() else None
            else:
                # After a long transaction, a worker may have been quicker.
                own = self._claim(row.task_id, 0)
            if own:
                self._send(own, is_repeat=False)
        except Exception:
            log.exception("task %s stays in the outbox", row)

    def _claim(self, id: str, claims: int) -> OutboxTask | None:
        """Takes a row, unless another sender has. No lock is held while the cluster is asked."""
        row = self._rows().filter(task_id=id)
        due = time.time() + self._backend.client._nodes.timeout + GRACE
        is_taken = row.filter(claims=claims).update(claims=claims + 1, due=due)
        return row.first() if is_taken else None

    def _send(self, row: OutboxTask, *, is_repeat: bool) -> bool:
        """Sends a task, and deletes its row. Returns whether the cluster can take further tasks."""
        backend = self._backend
        try:
            record = _record(row)
            # The row may have outlived a send, and a channel remembers an id only for minutes.
            if not (is_repeat and backend._results.is_known(record)):
                trace = json.loads(row.trace) if is_repeat else None
                backend._publish(record, trace, may_repeat=True)
        except Exception as error:  # noqa: BLE001 (it is logged, and must not block other rows)
            # Only this task has its id, so a conflict means that an earlier send is stored.
            if not (isinstance(error, AqueductError) and error.code == "id_conflict"):
                return self._put_off(row, error)
        _paused_until.pop(backend.client, None)
        if self._delete(row):
            result = record.result(backend.alias)
            signals.task_enqueued.send_robust(type(backend), task_result=result)
        return True

    def _put_off(self, row: OutboxTask, error: Exception) -> bool:
        client = self._backend.client
        is_outage = isinstance(error, AqueductError) and client._nodes.is_temporary(error)
        if is_outage:
            _paused_until[client] = time.monotonic() + OUTAGE_PAUSE
            log.warning("task %s stays in the outbox, from where a worker sends it: %s", row, error)
        else:
            log.error("task %s is refused, and stays in the outbox: %s", row, error, exc_info=error)
        pause = GRACE * 2 ** min(row.claims, 20)
        due = time.time() + min(pause, OUTAGE_RETRY_MAX if is_outage else REFUSAL_RETRY_MAX)
        self._rows().filter(task_id=row.task_id).update(due=due, error=str(error))
        return not is_outage

    def _delete(self, row: OutboxTask) -> bool:
        """Returns whether this call has deleted the row. Like `_store`, it calls no receivers."""
        database = connections[self.database]
        table = database.ops.quote_name(self._model._meta.db_table)
        with database.cursor() as cursor:
            cursor.execute(f"DELETE FROM {table} WHERE task_id = %s", [row.task_id])
            return bool(cursor.rowcount)
