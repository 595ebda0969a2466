"""Enqueues tasks, and reads their results."""

from __future__ import annotations

import time
import uuid
from collections.abc import Iterator
from datetime import timedelta, timezone
from functools import cache, cached_property, partial
from typing import Any
from weakref import WeakKeyDictionary

from asgiref.sync import sync_to_async
from django.apps import apps
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.utils.module_loading import import_string

from .._admin import Qos
from .._client import Client
from .._errors import AqueductError, seconds
from .._events import EventOptions, NewEvent, encode
from .._nodes import log
from . import _commit, _declared
from ._interface import BaseTaskBackend, base, exceptions, signals, to_json
from ._options import PROXY, Options
from ._record import Record
from ._results import Results

APP = "aqueduct_client.django"
UNCHANGED = ("channel_exists", "proxy_exists", "not_allowed")

# Django makes a backend for each thread and each async request, so they share these two.
_shared_client = cache(Client)
_ensured: WeakKeyDictionary[Client, set[tuple[str, str | None]]] = WeakKeyDictionary()


@cache
def _warn_of_transaction(alias: str) -> None:
    log.warning(
        "a task was enqueued within a database transaction, so it may run before the commit, or "
        "despite a rollback. Set ENQUEUE_ON_COMMIT in TASKS[%r]['OPTIONS']: True waits for the "
        "commit, and False ends this warning",
        alias,
    )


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
    def client(self) -> Client:
        """The backend's client, for schedules and for events of your own."""
        options = self._options
        urls = options["URLS"] if isinstance(options["URLS"], str) else tuple(options["URLS"])
        return options["CLIENT"] or _shared_client(
            urls, options["TOKEN"], ca=options["CA"], timeout=options["TIMEOUT"]
        )

    def validate_task(self, task: base.Task[..., Any]) -> None:
        """Django calls this for each task that is declared."""
        super().validate_task(task)
        _declared.add(task)

    def enqueue(self, task: base.Task[..., Any], args: Any, kwargs: Any) -> base.TaskResult[Any]:
        """Returns when a majority of the nodes has the task, unless that waits for a commit."""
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
        options: EventOptions = {
            "id": id,
            "type": record.path,
            "priority": record.priority,
            "at": at,
        }
        result = record.result(self.alias)
        on_commit = self._options["ENQUEUE_ON_COMMIT"]
        databases = _commit.open_transactions()

        def send_after_commit() -> None:
            self._publish(record, options)
            signals.task_enqueued.send_robust(type(self), task_result=result)

        if databases and on_commit:
            # Mistakes must raise now, while the transaction can still roll back.
            self._options.channel(record.queue)
            encode(NewEvent(call, **options), None)
            _commit.hold(record, self.client, databases, send_after_commit)
            return result
        if databases and on_commit is None:
            _warn_of_transaction(self.alias)
        _commit.send_within_test(self.client)
        self._publish(record, options)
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
        found = self._results.look_up(str(result_id), 0 if wait is None else seconds(wait))
        if found is None:
            raise exceptions.TaskResultDoesNotExist(result_id)
        record, value = found
        return record.result(self.alias, value)

    async def aget_result(
        self, result_id: str, *, wait: float | timedelta | None = None
    ) -> base.TaskResult[Any]:
        """Like `get_result`. It does not block the thread that runs the caller's queries."""
        return await sync_to_async(self.get_result, thread_sensitive=False)(result_id, wait=wait)

    def check(self, **kwargs: Any) -> Iterator[checks.CheckMessage]:
        """Checks the settings, without a request to the cluster."""
        try:
            _ = self.client
            self._middleware()
        except (ImproperlyConfigured, ImportError, OSError, TypeError, ValueError) as error:
            yield checks.Error(str(error), obj=APP, id="aqueduct.E001")
        if not apps.is_installed(APP):
            message = "The command aqueduct_worker is not available."
            yield checks.Warning(message, f"Add {APP!r} to INSTALLED_APPS.", id="aqueduct.W001")

    def _middleware(self) -> list[Any]:
        listed = self._options["MIDDLEWARE"]
        return [import_string(entry) if isinstance(entry, str) else entry for entry in listed]

    def _ensure(self, queue: str, update: bool) -> None:
        """Creates what a queue needs. It uses a queue that differs, if it cannot change that."""
        client = self.client
        channel = self._options.channel(queue)
        steps = [
            partial(client.ensure_channel, channel),
            partial(client.ensure_proxy, channel, PROXY, qos=self._options.qos(queue)),
        ]
        if self._options.results:
            qos: Qos = {"keep_last": True, "keep_last_age": self._options["KEEP_RESULTS"]}
            steps.append(partial(client.ensure_channel, self._options.results, qos=qos))
        for step in steps:
            try:
                step(update=update)
            except AqueductError as error:
                if error.code not in UNCHANGED or not self._has_proxy(channel):
                    raise
                if update:
                    log.warning("the queue %r is used as it is: %s", queue, error)

    def _has_proxy(self, channel: str) -> bool:
        try:
            self.client.backlog(channel, PROXY)
        except AqueductError:
            return False
        return True

    def _publish(self, record: Record, options: EventOptions) -> None:
        channel = self._options.channel(record.queue)
        results = self._options.results
        # A channel without a proxy would not keep the task for the first worker.
        ensured = _ensured.setdefault(self.client, set())
        if (channel, results) not in ensured:
            self._ensure(record.queue, update=False)
            ensured.add((channel, results))
        if results:
            task = NewEvent(record.call, **options)
            self.client.transact([(results, record.event()), (channel, task)])
        else:
            self.client.publish(channel, record.call, **options)
