"""Runs the tasks of a backend's queues."""

import logging
import os
import socket
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from contextvars import ContextVar
from functools import partial
from typing import Any

from django.core.cache import close_caches
from django.db import connections
from django.dispatch import Signal

from .. import _rules
from .._errors import AqueductError, GiveUp, Snooze, obeyable
from .._events import Delivery
from .._nodes import log
from .._presence import is_missing
from .._signals import on_signal
from . import _commit, _declared
from ._backend import AqueductBackend
from ._interface import base, signals, to_json
from ._options import PROXY
from ._queue import Queue
from ._record import Record
from ._relay import Relay

# A task that was pulled beyond `--max-tasks` goes back to the other workers after this time.
SURPLUS_SNOOZE = 0.001

task_log = logging.getLogger("aqueduct_client.django")
_succeeded: ContextVar[Record | None] = ContextVar("aqueduct_succeeded", default=None)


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


class _Stop:
    """Says when the worker ends: after a signal, or when it has started its last task."""

    def __init__(self, max_tasks: int | None) -> None:
        self._left = max_tasks
        self._lock = threading.Lock()
        self._is_set = False

    def set(self) -> None:
        """It takes no lock, so a signal handler may call it."""
        self._is_set = True

    def is_set(self) -> bool:
        return self._is_set or self._left == 0

    def may_start(self) -> bool:
        """Counts a task, unless the worker has had its last."""
        with self._lock:
            if self._left == 0:
                return False
            if self._left is not None:
                self._left -= 1
            return True


class Worker:
    """Calls tasks, keeps their records, and sends Django's signals."""

    def __init__(self, backend: AqueductBackend, max_tasks: int | None) -> None:
        self._backend = backend
        self._client = backend.client
        self._options = backend._options
        self._results = backend._results
        self._stop = _Stop(max_tasks)
        self._id = f"{socket.gethostname()}:{os.getpid()}"

    def work(self, queues: Sequence[str], accept_losses: bool, **options: Any) -> None:
        """Serves earlier queues first, with the options of `Client.work_many`."""
        _declared.discover()
        for queue in queues:
            self._backend._ensure(queue, update=True, accept_losses=accept_losses)
            self._warn_of_other_properties(queue)
        _commit.send_within_test(self._client)
        # Checks and imports may have taken connections, which this thread would never give back.
        for database in connections.all():
            if not database.in_atomic_block:
                database.close()
        sources = [(self._options.channel(of), PROXY, partial(self._run, of)) for of in queues]
        options["stop"] = self._stop
        outbox = self._backend._outbox
        with on_signal(self._stop.set), ExitStack() as stack:
            # Another thread cannot see the rows of a `TestCase`.
            if outbox and not connections[outbox.database].in_atomic_block:
                relay = Relay(outbox, queues)
                stack.enter_context(relay.running())
                if options["until_empty"]:
                    relay.wait_for_first_pass(self._stop.is_set)
            try:
                self._client.work_many(
                    sources,
                    middleware=[self._note_return, _like_a_request, *self._backend._middleware()],
                    results=self._options.results,
                    **options,
                )
            except AqueductError as error:
                if is_missing(error):
                    for queue in queues:
                        self._backend._check_present(queue)
                raise

    def _queue(self, name: str) -> Queue:
        return Queue(self._client, self._options.channel(name))

    def _warn_of_other_properties(self, name: str) -> None:
        """They are not reset, because an operator may have set them."""
        queue = self._queue(name)
        for property, value in queue.properties_besides(self._options.qos(name)).items():
            log.warning(
                "the queue %r has %s=%s, which QOS does not have. Add it there, or remove it with "
                "`aqueduct qos unset %s --proxy %s %s`",
                *(name, property, value, queue.channel, PROXY, property),
            )

    def _note_return(self, delivery: Delivery, call_next: Callable[[Delivery], object]) -> object:
        """Stores the record of a task that has returned, once its middleware has done so too."""
        try:
            value = call_next(delivery)
        finally:
            _commit.send_within_test(self._client)
        if record := _succeeded.get():
            # Only the acknowledgement makes the task SUCCESSFUL. It does not wait for a record.
            record.status = "RUNNING"
            self._store(record, delivery)
        return value

    def _run(self, queue: str, delivery: Delivery) -> object:
        _succeeded.set(None)  # a task may run a worker itself
        record = Record.of_delivery(delivery, queue)
        self._check_declared(delivery)
        if not self._stop.may_start():
            raise Snooze(SURPLUS_SNOOZE)
        failures = self._start(record, delivery)
        result = record.result(self._backend.alias)
        self._send(signals.task_started, record)
        context = [base.TaskContext(task_result=result)] if result.task.takes_context else []
        began = time.monotonic()
        try:
            # An async task's queries come back to this thread, whose connections we give back.
            value = result.task.call(*context, *result.args, **result.kwargs)
            value = to_json(value)
        except BaseException as raised:
            error = obeyable(raised)
            ending = (
                "has snoozed" if isinstance(error, Snooze) else f"has raised {type(error).__name__}"
            )
            self._log(record, delivery, ending, began)
            self._note_failure(record, error, failures + 1)
            self._store(record, delivery)
            # Django logs the exception that is being handled, and Sentry reports each only once.
            self._send(signals.task_finished, record)
            raise
        self._log(record, delivery, "has succeeded", began)
        record.finish("SUCCESSFUL")
        self._send(signals.task_finished, record, value)
        _succeeded.set(record)
        return value

    def _check_declared(self, delivery: Delivery) -> None:
        """Leaves an unknown task to the newer workers of a deployment, for some time."""
        if _declared.find(delivery.type):
            return
        after = _rules.snooze_of_unknown_type(delivery.delivery)
        if after is None:
            raise _declared.unknown(delivery.type)
        message = f"this worker has no task {delivery.type!r}"
        self._client._nodes.warn({"message": message, "hint": "it waits for a worker that has"})
        raise Snooze(after)

    def _start(self, record: Record, delivery: Delivery) -> int:
        """Records the start of an attempt, and returns how many deliveries have failed."""
        earlier = None
        failures = 0
        if delivery.delivery > 1:
            with suppress(AqueductError):  # it must not cost an attempt
                earlier = self._results.read(record.id)
            if earlier and earlier.seq in (None, record.seq):
                record.resume(earlier)
            counted = self._queue(record.queue).failures(delivery.seq)
            failures = record.attempts if counted is None else counted
        # Only a record that is up to date can tell the runs from the other failed deliveries.
        if earlier is None:
            record.attempts = failures
        record.start(self._id)
        if not self._store(record, delivery):
            record.attempts = max(record.attempts, failures + 1)
        return failures

    def _note_failure(self, record: Record, error: BaseException, failures: int) -> None:
        if isinstance(error, Snooze):
            record.snooze()
            return
        record.add_error(error, failures)
        limit = int(self._options.qos(record.queue)["max_deliveries"] or 0)
        if isinstance(error, GiveUp) or 0 < limit <= failures:
            record.finish("FAILED")
        else:
            record.status = "READY"

    def _store(self, record: Record, delivery: Delivery) -> bool:
        # After its time limit, an attempt must not replace the record of a later one.
        return not delivery.interruption and self._results.store(record)

    def _log(self, record: Record, delivery: Delivery, ending: str, began: float) -> None:
        late = ", too late to count" if delivery.interruption else ""
        task_log.info(
            "task %s %s after %.3f s%s (id %s, queue %s, attempt %d)",
            *(record.path, ending, time.monotonic() - began, late),
            *(record.id, record.queue, record.attempts),
        )

    def _send(self, signal: Signal, record: Record, value: object = None) -> None:
        # Django logs a receiver's error, which must not make a finished task run again.
        result = record.result(self._backend.alias, value)
        signal.send_robust(type(self._backend), task_result=result)
