"""A job's result or failure, which is the last event of the job's id in a channel."""

import os
import time
from collections.abc import Callable, Mapping
from datetime import timedelta
from typing import Any, NamedTuple
from urllib.parse import urlencode

from . import _json, _rules, _status, _subjects
from ._errors import AqueductError, JobFailed, OutcomeUnknown, seconds
from ._events import Accepted, NewEvent, identifier
from ._rules import FAILURE, RESULT, progress_subject, result_subject
from ._session import KEEP_WAITING_MAX, WAIT_MAX, Request, Session, proxy_route, route

PROGRESS = "aqueduct.progress"
# The attribute with the job's channel and sequence.
JOB = "aqueductjob"
FAILED = ("dead_lettered", "expired", "discarded", "skipped")
PENDING = ("waiting", "in_flight")
# The causes with which an outcome is about to be known.
UNSETTLED = ("settling", "changed")
SETTLING_PAUSE = 0.05
# A caller waits so long for a result before it asks what has become of its job. That is short,
# because the job may have failed long ago.
FIRST_WAIT = 1.0


class JobName(NamedTuple):
    """Makes the events that a channel of results has for one job."""

    channel: str
    seq: int
    id: str
    key: str | None
    """By it, an erasure finds these events after the job has left the history."""

    def result(self, value: object) -> NewEvent:
        return self._event(RESULT, result_subject(self.id), value)

    def failure(self, reason: str) -> NewEvent:
        return self._event(FAILURE, result_subject(self.id), {"reason": reason})

    def progress(self, value: object) -> NewEvent:
        return self._event(PROGRESS, progress_subject(self.id), value)

    def _event(self, type: str, subject: str, data: object) -> NewEvent:
        attributes = {JOB: f"{self.channel}/{self.seq}"}
        return NewEvent(data, type=type, subject=subject, key=self.key, attributes=attributes)


def key_text(key: object) -> str | None:
    """A job's key as the cluster compares it. Another program may have given a number or a flag."""
    return None if key is None else str(key).lower() if isinstance(key, bool) else str(key) or None


def failure_reason(data: object) -> str:
    """The reason in the data of a stored failure."""
    return str(data.get("reason") if isinstance(data, dict) else data)


def channel_name(channel: str) -> str:
    """The text of a name that may be bytes, or the member of an enum."""
    return os.fsdecode(_json.plain(channel))


def _explain(channel: str, **query: object) -> Request:
    given = {name: _json.plain(value) for name, value in query.items() if value is not None}
    return Request("GET", f"{route(channel)}/explain?{urlencode(given)}", "proxies")


def _failure(report: Mapping[str, Any]) -> str | None:
    """Why the explained event has failed, if it has and no proxy can still succeed."""
    reason = None
    for proxy in report["proxies"]:
        state = proxy.get("replay_state") or proxy["state"]
        if state in PENDING or proxy.get("cause") in UNSETTLED:
            return None
        if state in FAILED:
            reason = reason or (proxy.get("dead_letter") or proxy)["reason"]
    return reason


async def final_failure(
    session: Session, job: JobName, proxy: str, is_unwanted: Callable[[], bool]
) -> str | None:
    """Why a settled job has failed, if that is final, which only the cluster knows."""
    request = _explain(job.channel, seq=job.seq, proxy=proxy)
    request.is_unwanted = is_unwanted
    end = time.monotonic() + session.nodes.timeout
    while True:
        report = await session.call(request)
        is_settled = not any(of.get("cause") in UNSETTLED for of in report["proxies"])
        if is_settled or time.monotonic() >= end:
            return _failure(report)
        await session.pause(SETTLING_PAUSE)


def _only_pending(report: Mapping[str, Any]) -> str | None:
    """The proxy at which the explained event is pending, if there is just one."""
    pending = [of for of in report["proxies"] if (of.get("replay_state") or of["state"]) in PENDING]
    return pending[0].get("name") if len(pending) == 1 and pending[0]["state"] in PENDING else None


class Awaited:
    """Reads a job's result from its channel. A queue does so if it may not ask for a status."""

    def __init__(
        self, session: Session, job: Accepted | str, channel: str | None, proxy: str | None
    ) -> None:
        accepted = job if isinstance(job, Accepted) else Accepted(job, None, False)
        self._session = session
        self._id = identifier("id", accepted.id)
        self._seq = accepted.seq
        self._is_duplicate = accepted.duplicate
        self._channel = channel or getattr(accepted, "_channel", None)
        self._proxy = proxy
        self._state = "give its `channel` to learn what has become of it"
        # The only proxy that can still store a result, as far as the last explanation shows.
        self._pending_at: str | None = None
        self._trusts_status = True
        # What the caller has named. A search by id may find an earlier job.
        self._named = (channel_name(self._channel) if self._channel else None, accepted.seq)

    async def result(self, results: str, wait: float | timedelta | None) -> Any:
        end = time.monotonic() + (0 if wait is None else seconds(wait))
        await self._find_original()
        subject = result_subject(self._id)
        reason = None
        ignored = None
        most = FIRST_WAIT
        while True:
            pause = 0 if reason is not None else min(end - time.monotonic(), most)
            if event := await _subjects.last(self._session, results, subject, pause, ignored):
                if not _rules.counts_as_result(event.type, event.attributes.get(JOB), *self._named):
                    ignored = event.seq
                elif event.type == FAILURE:
                    raise JobFailed(self._id, failure_reason(event.data))
                else:
                    return event.data
            # Only now, because another proxy's result may have come just before the explanation.
            if reason is not None:
                raise JobFailed(self._id, reason)
            reason = await self._look_for_failure()
            if reason is None and time.monotonic() >= end:
                raise TimeoutError(f"job {self._id!r} has no result in {results!r}: {self._state}")
            if reason is None and await self._await_end(results, ignored or 0, end):
                most = 0
            else:
                most = WAIT_MAX if self._channel else KEEP_WAITING_MAX

    async def progress(self, results: str) -> Any:
        """The last value that the job's handler has given, or `None`."""
        await self._find_original()
        subject = progress_subject(self._id)
        event = await _subjects.last(self._session, results, subject, None, None)
        if event is None or _rules.is_of_earlier_job(event.attributes.get(JOB), *self._named):
            return None
        return event.data if event.type == PROGRESS else None

    async def _find_original(self) -> None:
        """A unique job is the duplicate of an event with another id."""
        if self._channel and self._seq and self._is_duplicate:
            path = f"{route(self._channel)}/events/{self._seq}"
            if stored := await self._ask(Request("GET", path, "event")):
                self._id = stored["event"]["id"]

    async def _await_end(self, results: str, after: int, end: float) -> bool:
        """Waits for any kind of end of the job, or for a result. Returns whether it could."""
        if not (self._channel and self._pending_at and self._trusts_status):
            return False
        query = urlencode({"id": self._id, "seq": self._seq, "results": results})
        target = f"{proxy_route(self._channel, self._pending_at)}/jobs/status?{query}"
        try:
            found = await self._session.call_waiting(target, "phase", end, f"until-result={after}")
            # If the explanation disagrees, another such wait would end at once.
            self._trusts_status = not found or found["phase"] not in (*_status.ENDED, "unknown")
        except OutcomeUnknown:
            raise
        except AqueductError:
            self._trusts_status = False
        return True

    async def _look_for_failure(self) -> str | None:
        self._pending_at = None
        if self._channel is None:
            return None
        event = {"seq": self._seq} if self._seq else {"id": self._id}
        report = await self._ask(_explain(self._channel, proxy=self._proxy, **event))
        if report is None:
            return None
        self._seq = report["seq"]
        if self._proxy is None:  # otherwise the report leaves the other proxies out
            self._pending_at = _only_pending(report)
        self._state = " ".join(of["reason"] for of in report["proxies"]) or "it has no proxy"
        return _failure(report)

    async def _ask(self, request: Request) -> Any:
        """The answer, or `None` for a refusal, after which a result can still come."""
        try:
            return await self._session.call(request)
        except OutcomeUnknown:
            raise
        except AqueductError as error:
            self._state = f"its state is unknown, because {error.message}"
            if error.code == "not_allowed":
                self._channel = None
            return None
