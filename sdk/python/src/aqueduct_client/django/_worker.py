"""Runs the tasks of a backend's queues."""

import os
import socket
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from django.core.cache import close_caches
from django.db import connections
from django.dispatch import Signal

from .._errors import AqueductError, GiveUp, Snooze
from .._events import Delivery
from .._nodes import log
from . import _declared
from ._backend import AqueductBackend
from ._interface import base, signals, to_json
from ._options import PROXY
from ._record import Record


def _like_a_request(delivery: Delivery, call_next: Callable[[Delivery], object]) -> object:
    """Gives connections back after a job, as Django does after a request."""
    # A `TestCase` runs the worker inside its own transaction, which must stay open.
    databases = [database for database in connections.all() if not database.in_atomic_block]
    for database in databases:
        database.queries_log.clear()
        database.close_if_unusable_or_obsolete()
    try:
        return call_next(delivery)
    finally:
        for database in databases:
            database.close_if_unusable_or_obsolete()
        close_caches()


class Worker:
    """Calls tasks, keeps their records, and sends Django's signals."""

    def __init__(self, backend: AqueductBackend) -> None:
        self._backend = backend
        self._options = backend._options
        self._id = f"{socket.gethostname()}:{os.getpid()}"

    def work(self, queues: Sequence[str], **options: Any) -> None:
        """Serves earlier queues first, with the options of `Client.work_many`."""
        _declared.discover()
        for queue in queues:
            self._backend._ensure(queue, update=True)
        # Checks and imports may have taken connections, which this thread would never give back.
        for database in connections.all():
            if not database.in_atomic_block:
                database.close()
        self._backend.client.work_many(
            [(self._options.channel(queue), PROXY, partial(self._run, queue)) for queue in queues],
            middleware=[_like_a_request, *self._backend._middleware()],
            results=self._options.results,
            **options,
        )

    def _run(self, queue: str, delivery: Delivery) -> object:
        record = Record.of_delivery(delivery, queue)
        if delivery.delivery > 1 and (earlier := self._backend._read(delivery.id)):
            record.resume(earlier)
        record.start(delivery.delivery, self._id)
        result = record.result(self._backend.alias)
        self._store(record)
        self._send(signals.task_started, record)
        context = [base.TaskContext(task_result=result)] if result.task.takes_context else []
        try:
            # An async task's queries come back to this thread, whose connections we give back.
            value = result.task.call(*context, *result.args, **result.kwargs)
            value = to_json(value)
        except BaseException as error:
            self._note_failure(record, error)
            self._store(record)
            # Django logs the exception that is being handled, and Sentry reports each only once.
            self._send(signals.task_finished, record)
            raise
        record.finish("SUCCESSFUL")
        if self._options.results:
            delivery.publish(self._options.results, vars(record), **record.event_options())
        self._send(signals.task_finished, record, value)
        return value

    def _note_failure(self, record: Record, error: BaseException) -> None:
        if isinstance(error, Snooze):
            record.snooze()
            return
        record.add_error(error)
        limit = int(self._options.qos(record.queue)["max_deliveries"] or 0)
        if isinstance(error, GiveUp) or 0 < limit <= record.attempts:
            record.finish("FAILED")
        else:
            record.status = "READY"

    def _store(self, record: Record) -> None:
        if results := self._options.results:
            try:
                self._backend.client.publish(results, vars(record), **record.event_options())
            except AqueductError as error:  # it must not cost an attempt or hide the task's error
                log.warning("task %s is not shown as %s: %s", record.id, record.status, error)

    def _send(self, signal: Signal, record: Record, value: object = None) -> None:
        # Django logs a receiver's error, which must not make a finished task run again.
        result = record.result(self._backend.alias, value)
        signal.send_robust(type(self._backend), task_result=result)
