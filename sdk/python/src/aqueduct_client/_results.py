"""A job's result or failure, which is the last event of the job's id in a channel."""

import time
from collections.abc import Mapping
from datetime import timedelta
from typing import Any
from urllib.parse import urlencode

from . import _json, _subjects
from ._errors import AqueductError, JobFailed, OutcomeUnknown, seconds
from ._events import Accepted, Delivery, NewEvent, identifier
from ._publisher import Publisher
from ._session import Request, Session, route

RESULT = "aqueduct.result"
FAILURE = "aqueduct.failure"
FAILED = ("dead_lettered", "expired", "discarded", "skipped")
PENDING = ("waiting", "in_flight")
# The causes with which an outcome is about to be known.
UNSETTLED = ("settling", "changed")
SETTLING_PAUSE = 0.05
# How often a waiting caller asks what has become of its job.
EXPLAIN_PAUSE = 1.0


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


async def record_failure(
    session: Session, results: str, channel: str, proxy: str, job: Delivery
) -> None:
    """Stores the failure of a settled job if it is final, which only the cluster knows."""
    end = time.monotonic() + session.nodes.timeout
    while time.monotonic() < end:
        report = await session.call(_explain(channel, seq=job.seq, proxy=proxy))
        if (reason := _failure(report)) is not None:
            event = NewEvent({"reason": reason}, type=FAILURE, subject=job.id)
            await Publisher(session, None).publish(results, event)
        if not any(of.get("cause") in UNSETTLED for of in report["proxies"]):
            return
        await session.pause(SETTLING_PAUSE)


class Awaited:
    """A job whose result a caller wants."""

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

    async def result(self, results: str, wait: float | timedelta | None) -> Any:
        end = time.monotonic() + (0 if wait is None else seconds(wait))
        if self._channel and self._seq and self._is_duplicate:
            # A unique job is the duplicate of an event with another id.
            path = f"{route(self._channel)}/events/{self._seq}"
            if stored := await self._ask(Request("GET", path, "event")):
                self._id = stored["event"]["id"]
        reason = None
        while True:
            pause = min(end - time.monotonic(), EXPLAIN_PAUSE) if reason is None else 0
            if event := await _subjects.last(self._session, results, self._id, pause, None):
                if event.type != FAILURE:
                    return event.data
                reason = event.data.get("reason") if isinstance(event.data, dict) else event.data
                raise JobFailed(self._id, str(reason))
            # Only now, because another proxy's result may have come just before the explanation.
            if reason is not None:
                raise JobFailed(self._id, reason)
            reason = await self._look_for_failure()
            if reason is None and time.monotonic() >= end:
                raise TimeoutError(f"job {self._id!r} has no result in {results!r}: {self._state}")

    async def _look_for_failure(self) -> str | None:
        if self._channel is None:
            return None
        event = {"seq": self._seq} if self._seq else {"id": self._id}
        report = await self._ask(_explain(self._channel, proxy=self._proxy, **event))
        if report is None:
            return None
        self._seq = report["seq"]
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
