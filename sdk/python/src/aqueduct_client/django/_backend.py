"""Enqueues tasks, and reads their results."""

from __future__ import annotations

import time
import uuid
from collections.abc import Iterator, Mapping
from dataclasses import replace
from datetime import timedelta, timezone
from functools import cache, cached_property, partial
from typing import Any
from weakref import WeakKeyDictionary

from asgiref.sync import sync_to_async
from django.apps import apps
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.db import connections
from django.utils.module_loading import import_string

from .._client import Client
from .._errors import AqueductError, seconds
from .._events import NewEvent, encode
from .._nodes import log
from .._presence import Presence, is_missing
from .._runtime import complete
from . import _commit, _declared
from ._interface import BaseTaskBackend, base, exceptions, signals, to_json
from ._options import PROXY, Options
from ._outbox import Outbox, is_installed
from ._record import Record
from ._results import Results
from .signals import task_enqueue_failed

APP = "aqueduct_client.django"
UNCHANGED = ("proxy_exists", "not_allowed")
# How often a caller that waits for a task in the outbox looks whether it has been sent.
OUTBOX_PAUSE = 0.25

# Django makes a backend for each thread and each async request, so they share these two.
_shared_client = cache(Client)
_presences: WeakKeyDictionary[Client, dict[tuple[str, str | None], Presence]] = WeakKeyDictionary()


class AqueductBackend(BaseTaskBackend):
    """Keeps each queue of tasks in a channel. `manage.py aqueduct_worker` runs them."""

    supports_defer = True
    supports_async_task = True
    supports_priority = True
    supports_get_result = True

    def __init__(self, alias: str, params: dict[str, Any]) -> None:
        super().__init__(alias, params)
        self._queue_order: list[str] = list(params.get("QUEUES", self.queues))
        self.supports_get_result = bool(self.options.get("KEEP_RESULTS", True))

    @cached_property
    def _options(self) -> Options:
        return Options(self.alias, self._queue_order, self.options)

    @property
    def _results(self) -> Results:
        return Results(self.client, self._options)

    @property
    def _outbox(self) -> Outbox | None:
        """Without its app, the default outbox has no rows, and only a transaction needs it."""
        return self._needed_outbox() if self._options["OUTBOX"] or is_installed() else None

    def _needed_outbox(self) -> Outbox | None:
        database = self._options.outbox
        return Outbox(self, database) if database else None

    @property
    def client(self) -> Client:
        """The backend's client, for schedules and for events of your own."""
        options = self._options
        urls = options["URLS"] if isinstance(options["URLS"], str) else tuple(options["URLS"])
        return options["CLIENT"] or _shared_client(
            urls,
            options["TOKEN"],
            token_file=options["TOKEN_FILE"],
            ca=options["CA"],
            timeout=options["TIMEOUT"],
        )

    def validate_task(self, task: base.Task[..., Any]) -> None:
        """Django calls this for each task that is declared."""
        super().validate_task(task)
        _declared.add(task)

    def enqueue(self, task: base.Task[..., Any], args: Any, kwargs: Any) -> base.TaskResult[Any]:
        """Returns when a majority of the nodes has the task, or a commit or the outbox holds it."""
        self.validate_task(task)
        at = task.run_after.astimezone(timezone.utc) if task.run_after else None
        call = {
            "args": to_json(args),
            "kwargs": to_json(kwargs),
            "enqueued_at": time.time(),
            "run_after": at.timestamp() if at else None,
        }
        id = str(uuid.uuid4())
        record = Record(id, task.module_path, task.queue_name, int(task.priority), call)
        result = record.result(self.alias)
        databases = _commit.open_transactions()
        own = self._options.outbox
        is_in_transaction = databases or (
            own and (_commit.lacks_autocommit(connections[own]) or _commit.manual_transactions())
        )
        outbox = self._needed_outbox() if is_in_transaction or self._options["OUTBOX"] else None
        if outbox or (databases and self._options["ENQUEUE_ON_COMMIT"] is not False):
            # Mistakes must raise now, while the transaction can still roll back.
            self._options.channel(record.queue)
            encode(NewEvent(call, **record.options()), None)
            if outbox:
                outbox.enqueue(record)
            else:
                _commit.hold(record, self.client, databases, self._direct_send(record))
            return result
        _commit.send_within_test(self.client)
        self._publish(record)
        signals.task_enqueued.send(type(self), task_result=result)
        return result

    def get_result(
        self, result_id: str, *, wait: float | timedelta | None = None
    ) -> base.TaskResult[Any]:
        """The state of a task, after waiting up to `wait` seconds for it to finish."""
        if self._options.results is None:
            raise NotImplementedError("This backend keeps no results: set its KEEP_RESULTS.")
        _commit.send_within_test(self.client)
        if held := _commit.held_record(str(result_id)):  # to wait would keep the commit away
            return held.result(self.alias)
        found = self._look_up(str(result_id), 0 if wait is None else seconds(wait))
        if found is None:
            raise exceptions.TaskResultDoesNotExist(result_id)
        record, value = found
        return record.result(self.alias, value)

    async def aget_result(
        self, result_id: str, *, wait: float | timedelta | None = None
    ) -> base.TaskResult[Any]:
        """Like `get_result`. It does not block the thread that runs the caller's queries."""

        def get_result() -> base.TaskResult[Any]:
            try:
                return self.get_result(result_id, wait=wait)
            finally:
                if self._options.outbox:  # no request ends in this thread to give it back
                    connections[self._options.outbox].close()

        return await sync_to_async(get_result, thread_sensitive=False)()

    def check(self, **kwargs: Any) -> Iterator[checks.CheckMessage]:
        """Checks the settings, without a request to the cluster."""
        try:
            _ = self.client
            if outbox := self._needed_outbox():
                atomic = (
                    name for name, of in connections.settings.items() if of["ATOMIC_REQUESTS"]
                )
                others = [name for name in atomic if name != outbox.database]
                outbox.refuse_beside(others, "ATOMIC_REQUESTS gives each request")
            self._middleware()
        except (ImproperlyConfigured, ImportError, OSError, TypeError, ValueError) as error:
            yield checks.Error(str(error), obj=APP, id="aqueduct.E001")
        if not apps.is_installed(APP):
            message = "The command aqueduct_worker is not available."
            yield checks.Warning(message, f"Add {APP!r} to INSTALLED_APPS.", id="aqueduct.W001")

    def _look_up(self, id: str, wait: float) -> tuple[Record, Any] | None:
        """Asks the cluster before the outbox, where a row may outlive its send."""
        outbox = self._outbox
        end = time.monotonic() + wait
        while outbox:
            try:
                if found := self._results.look_up(id, max(end - time.monotonic(), 0)):
                    return found
            except AqueductError:
                if unsent := outbox.read(id):
                    return unsent, None
                raise
            unsent = outbox.read(id)
            if unsent is None:  # it may have been sent just now
                break
            if time.monotonic() >= end:
                return unsent, None
            time.sleep(max(min(end - time.monotonic(), OUTBOX_PAUSE), 0))
        return self._results.look_up(id, max(end - time.monotonic(), 0))

    def _direct_send(self, record: Record) -> _commit.DirectSend:
        result = record.result(self.alias)

        def send() -> None:
            self._publish(record)
            signals.task_enqueued.send_robust(type(self), task_result=result)

        def report(error: Exception) -> None:
            task_enqueue_failed.send_robust(type(self), task_result=result, exception=error)

        return _commit.DirectSend(record, self.client, send, report)

    def _middleware(self) -> list[Any]:
        listed = self._options["MIDDLEWARE"]
        return [import_string(entry) if isinstance(entry, str) else entry for entry in listed]

    def _presence(self, queue: str) -> Presence:
        channel = self._options.channel(queue)
        of_client = _presences.setdefault(self.client, {})
        return of_client.setdefault((channel, self._options.results), Presence(channel))

    def _check_present(self, queue: str) -> None:
        """Raises if this process has seen the queue, and it was removed since."""
        complete(self._presence(queue).look(self.client._session()))

    def _ensure(self, queue: str, *, update: bool, accept_losses: bool = False) -> None:
        """Creates what a queue needs. With `update`, it raises unless given options take effect."""
        client = self.client
        options = self._options
        channel = options.channel(queue)
        self._check_present(queue)

        def steps(only_given: bool) -> Iterator[partial[None]]:
            yield partial(client.ensure_channel, channel, qos=options["CHANNEL_QOS"].get(queue))
            qos = options.qos(queue, only_given=only_given)
            yield partial(client.ensure_proxy, channel, PROXY, qos=qos)
            if options.results:
                qos = options.results_qos(only_given=only_given)
                yield partial(client.ensure_channel, options.results, qos=qos)

        for step, as_given in zip(steps(False), steps(True), strict=True):
            try:
                step(update=update, accept_losses=accept_losses)
            except AqueductError as error:
                if error.code == "channel_exists":  # only without `update`
                    continue
                if error.code not in UNCHANGED or not self._has_proxy(channel):
                    raise
                # Without any right on the results, the worker names the one that it needs.
                if update and self._can_see(step.args[0]):
                    as_given(update=True, accept_losses=accept_losses)
                    log.warning("the queue %r keeps values that are no defaults: %s", queue, error)
        self._presence(queue).note_seen()

    def _can_see(self, channel: str) -> bool:
        try:
            self.client.ensure_channel(channel)
        except AqueductError:
            return False
        return True

    def _has_proxy(self, channel: str) -> bool:
        try:
            self.client.backlog(channel, PROXY)
        except AqueductError:
            return False
        return True

    def _publish(
        self, record: Record, trace: Mapping[str, str] | None = None, *, may_repeat: bool = False
    ) -> None:
        channel = self._options.channel(record.queue)
        results = self._options.results
        # A channel without a proxy would not keep the task for the first worker.
        presence = self._presence(record.queue)
        if not presence.is_seen:
            self._ensure(record.queue, update=False)
        complete(presence.look_if_due(self.client._session()))
        options = record.options(trace)
        events = [(channel, NewEvent(record.call, **options))]
        if results:
            # With this id, a second send does not put the first record in a later one's place.
            events.insert(0, (results, replace(record.event(channel), id=record.id)))

        def send() -> None:
            if may_repeat and not self.client._nodes.in_memory:
                # The cluster remembers a transaction's id for much longer than an event's.
                self.client.transact(events, id=record.id)
            elif results:
                self.client.transact(events)
            else:
                self.client.publish(channel, record.call, **options)

        try:
            send()
        except AqueductError as error:
            if not is_missing(error):
                raise
            self._ensure(record.queue, update=False)
            send()
