"""A job of a queue, as a caller names it: its status, its result and its cancellation."""

import time
from dataclasses import dataclass
from datetime import timedelta
from typing import Any, Literal

from . import _json, _status
from ._errors import AqueductError, JobFailed, is_unknown_field, seconds
from ._events import Accepted, identifier
from ._results import Awaited, no_result
from ._rules import QUEUE_PROXY
from ._session import Request, Session, proxy_route
from ._status import Status

Was = Literal["waiting", "running", "ended"]


@dataclass(frozen=True)
class JobStatus:
    """What the cluster knows of a job."""

    id: str
    """For the duplicate of a unique job, this is the id of the job that was kept."""
    phase: str
    """waiting, delayed, running, retrying, succeeded, failed, cancelled or unknown."""
    seq: int | None = None
    """Its position in the channel, which a replay changes."""
    attempts: int | None = None
    """How many attempts have begun, if that is still known."""
    reason: str | None = None
    """The last error of a pending job, or why the job has failed or was cancelled."""
    progress: Any = None
    """The last value of its `Delivery.progress`."""
    result: Any = None
    """What its handler has returned, for as long as the queue keeps that."""


class Queued:
    """The id names the job. A handle's sequence only chooses among the jobs with that id."""

    def __init__(self, session: Session, channel: str, job: Accepted | str) -> None:
        self._session = session
        self._channel = channel
        self._job = job if isinstance(job, Accepted) else Accepted(job, None, False)
        self._name: dict[str, Any] = {"id": identifier("id", self._job.id)}
        if self._job.seq:
            self._name["seq"] = self._job.seq
            if subject := getattr(job, "_subject", None):
                self._name["subject"] = subject

    async def status(self) -> JobStatus:
        found = await _status.ask(self._session, self._channel, QUEUE_PROXY, **self._name)
        if found is None:
            message = "a node is too old to tell the status of a job"
            hint = "upgrade all nodes to 0.6.0 or later, and remove their protocol_version_max"
            raise AqueductError("version_mismatch", message, hint)
        progress = found.progress.data if found.progress else None
        result = found.result.data if found.result else None
        return JobStatus(
            found.id, found.phase, found.seq, found.attempts, found.reason, progress, result
        )

    async def result(self, results: str, wait: float | timedelta | None) -> Any:
        end = time.monotonic() + (0 if wait is None else seconds(wait))
        found = await self._ask(results, end - time.monotonic())
        if found is None:
            left = end - time.monotonic()
            return await self._awaited().result(results, left, is_only_proxy=True)
        if found.result:
            return found.result.data
        if found.phase == "succeeded":
            raise no_result(found.id, results)
        if found.phase in _status.ENDED:
            raise JobFailed(found.id, found.reason or found.phase)
        message = f"job {found.id!r} has no result in {results!r}: its phase is {found.phase}"
        raise TimeoutError(f"{message} ({found.reason})" if found.reason else message)

    async def progress(self, results: str) -> Any:
        found = await self._ask(results, 0)
        if found is None:
            return await self._awaited().progress(results)
        return found.progress.data if found.progress else None

    async def cancel(self) -> Was:
        try:
            return await self._cancel(self._name)
        except AqueductError as error:
            is_older = error.code == "version_mismatch" or is_unknown_field(error, "seq")
            if not (is_older and self._job.seq):
                raise
        # After a restore, the sequence may be another job's. But a duplicate may have another id.
        older = {"seqs": [self._job.seq]} if self._job.duplicate else {"id": self._name["id"]}
        return await self._cancel(older)

    async def _ask(self, results: str, wait: float) -> Status | None:
        """`None` if the caller must read the channel of results itself."""
        try:
            return await _status.ask(
                self._session, self._channel, QUEUE_PROXY, **self._name, results=results, wait=wait
            )
        except AqueductError as error:
            if error.code != "not_allowed":  # a right on that channel alone is enough to read it
                raise
            return None

    def _awaited(self) -> Awaited:
        return Awaited(self._session, self._job, self._channel, QUEUE_PROXY)

    async def _cancel(self, name: dict[str, Any]) -> Was:
        path = f"{proxy_route(self._channel, QUEUE_PROXY)}/jobs/cancel"
        body = name
        while True:
            request = Request("POST", path, "jobs", _json.dumps(body).encode())
            request.feature = "cancellation of jobs"
            request.since = "0.5.0"
            answer = await self._session.call(request)
            states = [found["was"] for found in answer["jobs"]]
            if states or answer.get("next") is None:
                break
            body = {**name, "from": answer["next"]}
        return "running" if "running" in states else "waiting" if "waiting" in states else "ended"
