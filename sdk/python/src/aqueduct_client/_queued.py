"""A job of a queue, as a caller names it: its status, its result and its cancellation."""

import time
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Literal

from . import _json, _status
from ._errors import AqueductError, JobFailed
from ._events import Accepted, identifier
from ._results import Awaited
from ._rules import QUEUE_PROXY
from ._session import Request, Session, proxy_route
from ._status import Attempt, Status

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
    """The last error of a pending job, or why the job has failed, was cancelled or is unknown."""
    progress: Any = None
    """The last value of its `Delivery.progress`."""
    result: Any = None
    """What its handler has returned, for as long as the queue keeps that."""
    history: Sequence[Attempt] = ()
    """With `job_history`, its failed attempts and the one that has then succeeded, oldest first."""
    history_error: str | None = None
    """Why `history` is empty although the channel has one, as while its index is being built."""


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
        progress = found.progress.data if found.progress else None
        result = found.result.data if found.result else None
        return JobStatus(
            found.id,
            found.phase,
            found.seq,
            found.attempts,
            found.reason,
            progress,
            result,
            found.history,
            found.history_error,
        )

    async def result(self, results: str, end: float) -> Any:
        found = await self._ask(results, end - time.monotonic())
        if found is None:
            return await self._awaited().result(results, end - time.monotonic())
        if found.result:
            return found.result.data
        if found.phase == "succeeded":
            message = f"job {found.id!r} is done, but has no result in {results!r}"
            hint = "it has expired, or the job ran before the queue kept results"
            raise AqueductError("not_found", message, hint)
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
        path = f"{proxy_route(self._channel, QUEUE_PROXY)}/jobs/cancel"
        body = self._name
        while True:
            request = Request("POST", path, "jobs", _json.dumps(body).encode())
            answer = await self._session.call(request)
            states = [found["was"] for found in answer["jobs"]]
            if states or answer.get("next") is None:
                break
            body = {**self._name, "from": answer["next"]}
        return "running" if "running" in states else "waiting" if "waiting" in states else "ended"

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
