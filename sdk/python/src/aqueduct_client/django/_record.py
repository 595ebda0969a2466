"""What Django shows of a task besides its outcome: the call, its times, workers and errors."""

from __future__ import annotations

import time
import traceback
from dataclasses import dataclass, field, fields, replace
from datetime import datetime, timezone
from typing import Any

from django.conf import settings

from .._errors import GiveUp
from .._events import Delivery, Event, EventOptions
from . import _declared
from ._interface import base

# A record is one event, so it keeps only the latest errors and workers.
ATTEMPTS_KEPT = 10
TRACEBACK_MAX = 8000
UNIX_TIME_MAX = 253_402_300_799


def subject(id: str) -> str:
    """The subject of a task's record. The id itself is the subject of its outcome."""
    return f"{id}.record"


def _datetime(seconds: float | None) -> datetime | None:
    zone = timezone.utc if settings.USE_TZ else None
    return None if seconds is None else datetime.fromtimestamp(seconds, zone)


def _is_call(data: object) -> bool:
    if not isinstance(data, dict):
        return False
    times = (data.get("enqueued_at") or 0, data.get("run_after") or 0)
    return (
        (not data or "args" in data or "kwargs" in data)
        and isinstance(data.get("args", []), list)
        and isinstance(data.get("kwargs", {}), dict)
        and all(isinstance(at, (int, float)) and abs(at) <= UNIX_TIME_MAX for at in times)
    )


@dataclass
class Record:
    """The last value of a task's subject in the channel of results. Times are Unix times."""

    id: str
    path: str
    queue: str
    priority: int
    call: dict[str, Any]
    """The data of the task's event: `args`, `kwargs`, `enqueued_at` and `run_after`."""
    status: str = "READY"
    started_at: float | None = None
    last_attempted_at: float | None = None
    finished_at: float | None = None
    attempts: int = 0
    snoozes: int = 0
    workers: list[str] = field(default_factory=list)
    errors: list[list[str]] = field(default_factory=list)

    @classmethod
    def of_delivery(cls, delivery: Delivery, queue: str) -> Record:
        """A new record. The event may also come from a schedule or from another program."""
        call = {} if delivery.data is None else delivery.data
        if not _is_call(call):
            raise GiveUp('the data of a task must be {"args": [...], "kwargs": {...}}')
        priority = int(delivery.attributes.get("aqpriority", 0))
        priority = max(base.TASK_MIN_PRIORITY, min(priority, base.TASK_MAX_PRIORITY))
        return cls(delivery.id, delivery.type, queue, priority, call)

    @classmethod
    def of_event(cls, event: Event) -> Record:
        """A stored record, without the fields that a later release may add."""
        return cls(**{known.name: event.data[known.name] for known in fields(cls)})

    def event_options(self) -> EventOptions:
        return {"type": "aqueduct.django.record", "subject": subject(self.id)}

    def resume(self, earlier: Record) -> None:
        """Takes over the earlier attempts. What is called depends only on the event."""
        self.started_at = earlier.started_at
        self.snoozes = earlier.snoozes
        self.workers = earlier.workers
        self.errors = earlier.errors

    def start(self, delivery: int, worker: str) -> None:
        self.status = "RUNNING"
        self.last_attempted_at = time.time()
        self.started_at = self.started_at or self.last_attempted_at
        self.finished_at = None
        self.attempts = max(delivery - self.snoozes, 1)
        self.workers = [*self.workers, worker][-min(self.attempts, ATTEMPTS_KEPT) :]

    def snooze(self) -> None:
        self.status = "READY"
        self.snoozes += 1
        self.attempts -= 1
        self.workers.pop()

    def finish(self, status: str) -> None:
        self.status = status
        self.finished_at = time.time()

    def add_error(self, error: BaseException) -> None:
        text = "".join(traceback.format_exception(error)).encode(errors="replace").decode()
        if len(text) > TRACEBACK_MAX:
            text = f"{text[: TRACEBACK_MAX // 2]}\n[...]\n{text[-TRACEBACK_MAX // 2 :]}"
        path = f"{type(error).__module__}.{type(error).__qualname__}"
        self.errors = [*self.errors, [path, text]][-ATTEMPTS_KEPT:]

    def result(self, backend: str, value: Any = None) -> base.TaskResult[Any]:
        """The record in Django's form."""
        task = replace(
            _declared.find(self.path),
            backend=backend,
            queue_name=self.queue,
            priority=self.priority,
            run_after=_datetime(self.call.get("run_after")),
        )
        result: base.TaskResult[Any] = base.TaskResult(
            task=task,
            id=self.id,
            status=base.TaskResultStatus(self.status),
            enqueued_at=_datetime(self.call.get("enqueued_at")),
            started_at=_datetime(self.started_at),
            last_attempted_at=_datetime(self.last_attempted_at),
            finished_at=_datetime(self.finished_at),
            args=self.call.get("args", []),
            kwargs=self.call.get("kwargs", {}),
            backend=backend,
            errors=[
                base.TaskError(exception_class_path=path, traceback=text)
                for path, text in self.errors
            ],
            # Django counts the attempts by the length of this list.
            worker_ids=["unknown"] * (self.attempts - len(self.workers)) + self.workers,
        )
        object.__setattr__(result, "_return_value", value)
        return result
