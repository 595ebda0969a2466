"""What Django shows of a task besides its outcome: the call, its times, workers and errors."""

from __future__ import annotations

import time
import traceback
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, fields
from datetime import datetime, timezone
from typing import Any

from django.conf import settings

from .. import _json
from .._errors import GiveUp, JobFailed
from .._events import Delivery, Event, EventOptions, NewEvent
from .._results import JOB, key_text
from .._status import Attempt
from . import _declared
from ._interface import base

# A record is one event, so it keeps only the latest errors and workers.
ATTEMPTS_KEPT = 10
TRACEBACK_MAX = 8000
BRIEF_TRACEBACK_MAX = 80
# A full channel still takes a record that does not grow. So until its end, a record has at least
# this size besides its call, which leaves room for the times, a worker and an error.
RESERVED_BYTES = 600
# What the attribute that names the task's event needs, besides the name of its channel.
JOB_BYTES = 40
UNKNOWN = "unknown"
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


def _described(error: BaseException) -> list[str]:
    """The path of an exception's class, and its traceback."""
    text = "".join(traceback.format_exception(error)).encode(errors="replace").decode()
    if len(text) > TRACEBACK_MAX:
        text = f"{text[: TRACEBACK_MAX // 2]}\n[...]\n{text[-TRACEBACK_MAX // 2 :]}"
    return [f"{type(error).__module__}.{type(error).__qualname__}", text]


class NotStored:
    """Stands for the value of a task that has succeeded, and has no stored result."""


class Result(base.TaskResult):  # type: ignore[type-arg]  # Django's own class is not generic
    """A result that does not pass off a missing value as `None`."""

    __slots__ = ()

    @property
    def return_value(self) -> Any:
        value = super().return_value
        if value is NotStored:
            raise ValueError(
                "The task has succeeded, but its value is not stored: it has expired, or the "
                "task ran in a worker without KEEP_RESULTS."
            )
        return value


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
    workers: list[str] = field(default_factory=list)
    errors: list[list[str]] = field(default_factory=list)
    failed: list[int] = field(default_factory=list)
    """The cluster's numbers of the attempts with the latest `errors`."""
    seq: int | None = None
    """The sequence of the task's event. A record of `enqueue`, or of release 0.4.0, has none."""
    returned: list[Any] = field(default_factory=list)
    """A worker of release 0.6.0 has a copy of the task's value here."""
    key: str | None = None
    """That of the task's event, if another program has given it one. An erasure finds it so."""

    @classmethod
    def of_delivery(cls, delivery: Delivery, queue: str) -> Record:
        """A new record. The event may also come from a schedule or from another program."""
        call = {} if delivery.data is None else delivery.data
        if not _is_call(call):
            raise GiveUp('the data of a task must be {"args": [...], "kwargs": {...}}')
        priority = int(delivery.attributes.get("aqpriority", 0))
        priority = max(base.TASK_MIN_PRIORITY, min(priority, base.TASK_MAX_PRIORITY))
        key = key_text(delivery.key)
        return cls(delivery.id, delivery.type, queue, priority, call, seq=delivery.seq, key=key)

    @classmethod
    def of_event(cls, event: Event) -> Record:
        """A stored record, without the fields that only other releases have."""
        names = event.data.keys() & {known.name for known in fields(cls)}
        return cls(**{name: event.data[name] for name in names})

    def options(self, trace: Mapping[str, str] | None = None) -> EventOptions:
        """The options of the task's event, whose data is `call`."""
        start = self.call.get("run_after")
        return {
            "id": self.id,
            "type": self.path,
            "priority": self.priority,
            "at": None if start is None else datetime.fromtimestamp(start, timezone.utc),
            "attributes": trace,
        }

    def event(self, channel: str, *, is_brief: bool = False) -> NewEvent:
        """The stored record of a task in `channel`. The brief form is for a full channel."""
        data = dict(vars(self))
        key = data.pop("key")
        if is_brief:
            data["returned"] = []
            data["workers"] = self.workers[-1:]
            data["failed"] = self.failed[-1:]
            data["errors"] = [[of, text[-BRIEF_TRACEBACK_MAX:]] for of, text in self.errors[-1:]]
        if self.finished_at is None:
            used = len(_json.dumps(data | {"call": None}).encode())
            for_job = 0 if self.seq else JOB_BYTES + len(channel)
            data["reserved"] = " " * (RESERVED_BYTES + for_job - used)
        # By it, the cluster refuses the record of a task that was erased while it ran.
        job = {JOB: f"{channel}/{self.seq}"} if self.seq else None
        return NewEvent(
            data, type="aqueduct.django.record", subject=subject(self.id), key=key, attributes=job
        )

    def resume(self, earlier: Record) -> None:
        """Takes over the earlier attempts. What is called depends only on the event."""
        self.started_at = earlier.started_at
        self.attempts = earlier.attempts
        self.workers = earlier.workers
        self.errors = earlier.errors
        self.failed = earlier.failed

    def start(self, worker: str) -> None:
        self.status = "RUNNING"
        self.last_attempted_at = time.time()
        self.started_at = self.started_at or self.last_attempted_at
        self.attempts += 1
        self.workers = [*self.workers, worker][-min(self.attempts, ATTEMPTS_KEPT) :]

    def snooze(self) -> None:
        self.status = "READY"
        self.attempts -= 1
        self.workers.pop()

    def finish(self, status: str) -> None:
        self.status = status
        self.finished_at = time.time()

    def add_error(self, error: BaseException, attempt: int) -> None:
        self.errors = [*self.errors, _described(error)][-ATTEMPTS_KEPT:]
        self.failed = [*self.failed, attempt][-ATTEMPTS_KEPT:]

    def add_history(self, history: Sequence[Attempt]) -> None:
        """Adds what no worker has stored, such as crashes and the attempts before the last ten."""
        # A replay of a dead letter counts its attempts from 1 again, and has a new record.
        first = max((at for at, of in enumerate(history) if of.attempt == 1), default=0)
        noted = [of for of in history[first:] if of.recorded]
        if not noted:
            return
        known = self.attempts
        self.attempts = max(known, noted[-1].attempt)
        workers = [UNKNOWN] * (known - len(self.workers)) + self.workers
        self.workers = workers + [UNKNOWN] * (self.attempts - len(workers))
        for of in noted:
            if of.worker and self.workers[of.attempt - 1] == UNKNOWN:
                self.workers[of.attempt - 1] = of.worker
            if of.started:
                started = of.started.timestamp()
                if of.attempt == 1:
                    self.started_at = min(self.started_at or started, started)
                if of.attempt > known:
                    self.last_attempted_at = started
        # The errors of a worker of release 0.6.0 have no numbers, so the history would repeat them.
        if len(self.failed) == len(self.errors):
            reasons = {of.attempt: of.error for of in noted if of.error is not None}
            errors = {number: _described(JobFailed(self.id, of)) for number, of in reasons.items()}
            errors.update(zip(self.failed, self.errors, strict=True))
            self.failed = sorted(errors)
            self.errors = [errors[number] for number in self.failed]

    def add_ending(self, reason: str) -> None:
        """Says why the task has failed without an exception. It replaces that attempt's note."""
        ending = _described(JobFailed(self.id, reason))
        is_noted = self.failed[-1:] == [self.attempts] and self.errors[-1][0] == ending[0]
        self.errors = [*(self.errors[:-1] if is_noted else self.errors), ending]

    def result(self, backend: str, value: Any = None) -> base.TaskResult[Any]:
        """The record in Django's form."""
        task = _declared.describe(
            self.path,
            backend=backend,
            queue_name=self.queue,
            priority=self.priority,
            run_after=_datetime(self.call.get("run_after")),
        )
        result = Result(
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
            worker_ids=[UNKNOWN] * (self.attempts - len(self.workers)) + self.workers,
        )
        object.__setattr__(result, "_return_value", value)
        return result
