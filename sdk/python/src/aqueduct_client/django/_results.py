"""Stores the records of tasks, and joins them with the cluster's answer about each task."""

import time
from typing import Any, NamedTuple

from .. import _status
from .._client import Client
from .._errors import AqueductError, OutcomeUnknown
from .._events import Event, NewEvent, encode
from .._nodes import Cause, Failure
from .._publisher import ONE
from .._results import JOB
from .._rules import RESULT, counts_as_result
from .._runtime import complete
from .._session import Request, route
from ._options import PROXY, Options
from ._record import NotStored, Record, subject

ID_MAX = 512
GONE = "The task has left its queue without a result. It was purged, or has expired."
# The phases of a task that has ended. One that has a record, but is unknown, has left its queue.
IS_ACKED = {"succeeded": True, "failed": False, "cancelled": False, "unknown": None}


class Ending(NamedTuple):
    """How a task has left its queue."""

    is_acked: bool | None
    """`None` if the cluster no longer knows."""
    reason: str


class Results:
    """A backend's channel of results. With `KEEP_RESULTS=None` it is always empty."""

    def __init__(self, client: Client, options: Options) -> None:
        self._client = client
        self._options = options
        self._channel = options.results

    def store(self, record: Record) -> bool:
        """Returns whether the record was stored. It does not wait for room, and never raises."""
        if self._channel is None:
            return False
        queue = self._options.channel(record.queue)
        try:
            try:
                self._publish(self._channel, record.event(queue))
            except AqueductError as error:
                is_removed = error.code == "unknown_channel"
                if is_removed:  # the task's value needs it too
                    self._client.ensure_channel(self._channel, qos=self._options.results_qos())
                elif isinstance(error, OutcomeUnknown) or not (record.returned or record.errors):
                    raise
                self._publish(self._channel, record.event(queue, is_brief=not is_removed))
        except AqueductError as error:  # it must not cost an attempt or hide the task's error
            message = (
                f"the status of a task could not be stored in {self._channel!r} ({error.code})"
            )
            self._client._nodes.warn({"message": message, "hint": error.hint or error.message})
            return False
        return True

    def read(self, id: str) -> Record | None:
        """A task's record, as its latest worker has left it."""
        event = self._last(subject(id)) if len(id) <= ID_MAX else None
        return Record.of_event(event) if event else None

    def is_known(self, record: Record) -> bool:
        """Whether the cluster shows that it has accepted this task."""
        status = self._ask(record, None, 0)
        if status and status.phase != "unknown":
            return True
        try:
            return self.read(record.id) is not None
        except AqueductError as error:
            if error.code != "not_allowed":
                raise
            return False

    def look_up(self, id: str, wait: float) -> tuple[Record, Any] | None:
        """A task's record with its true status, and its value, after waiting for its end."""
        end = time.monotonic() + wait
        stored = self._last(subject(id)) if len(id) <= ID_MAX else None
        if stored is None:
            return None
        record = Record.of_event(stored)
        status = self._ask(record, self._channel, 0)
        # The cluster would wait for a task that has become unknown.
        if status and status.phase not in IS_ACKED and (left := end - time.monotonic()) > 0:
            status = self._ask(record, self._channel, left)
        if status is None:
            return self._look_up_in_results(record, end)
        has_ended = status.phase in IS_ACKED
        if (wait or has_ended) and not (status.result and _has_returned(record)):
            record = self.read(id) or record
        record.add_history([of for of in status.history if of.proxy == PROXY])
        if not has_ended:
            record.status = "RUNNING" if status.phase == "running" else "READY"
            record.finished_at = None
            return record, None
        if record.status == "SUCCESSFUL" and status.result is None:
            return None  # a worker of release 0.4.0 has written it, and its value has expired
        if record.finished_at is None and status.ended_at:
            record.finished_at = status.ended_at.timestamp()
        ending = Ending(
            IS_ACKED[status.phase], GONE if status.phase == "unknown" else status.reason or GONE
        )
        return record, _conclude(record, status.result, ending)

    def _ask(self, record: Record, results: str | None, wait: float) -> _status.Status | None:
        """The cluster's answer. `None` without the queue or a right on it."""
        job = (self._options.channel(record.queue), PROXY, record.id)
        session = self._client._session()
        asked = _status.ask(
            session, *job, seq=record.seq, results=results, wait=wait, until=IS_ACKED
        )
        try:
            return complete(asked)
        except AqueductError as error:
            if error.code not in ("not_allowed", "unknown_channel", "unknown_proxy"):
                raise
            return None

    def _look_up_in_results(self, record: Record, end: float) -> tuple[Record, Any] | None:
        """For a caller that gets no status. It learns only of an end that a worker has stored."""
        # The record does not decide the outcome, because its worker may have died or been replaced.
        outcome = self._outcome(record, 0)
        if outcome is None and record.status == "SUCCESSFUL":  # its value has just expired
            return None
        waits = outcome is None and time.monotonic() < end
        if waits:
            outcome = self._outcome(record, end)
        if (waits or outcome) and not (outcome and _has_returned(record)):
            record = self.read(record.id) or record
        if outcome:
            return record, _conclude(record, outcome, None)
        if record.status == "RUNNING":  # its acknowledgement may never come
            record.finished_at = None
        return record, None

    def _outcome(self, record: Record, end: float) -> Event | None:
        """The task's result or failure, if it is stored by the time `end`."""
        job = (self._options.channel(record.queue), record.seq)
        after = None
        while event := self._last(record.id, max(end - time.monotonic(), 0), after):
            if counts_as_result(event.type, event.attributes.get(JOB), *job):
                break
            after = event.seq
        return event

    def _last(self, subject: str, wait: float = 0, after: int | None = None) -> Event | None:
        if self._channel is None:
            return None
        try:
            return self._client.last(self._channel, subject, wait=wait, after=after)
        except AqueductError as error:
            if error.code != "unknown_channel":
                raise
            time.sleep(wait)  # or a caller that waits would ask without a pause
            return None

    def _publish(self, channel: str, event: NewEvent) -> None:
        """Like the client's `publish`, which would wait for room."""
        session = self._client._session()
        request = Request("POST", f"{route(channel)}/events", "accepted", encode(event, None), ONE)

        async def attempt(deadline: float) -> None:
            try:
                await session.attempt(request, deadline)
            except Failure as failure:
                if failure.cause is Cause.FULL:
                    raise failure.error from None
                raise

        complete(session.repeat(attempt))


def _has_returned(record: Record) -> bool:
    return record.status == "RUNNING" and record.finished_at is not None


def _conclude(record: Record, outcome: Event | None, ending: Ending | None) -> Any:
    """Gives the record of a task that has ended its status, and returns the task's value."""
    has_returned = _has_returned(record)
    if outcome and outcome.accepted_at and record.finished_at is None:
        record.finished_at = outcome.accepted_at.timestamp()
    if outcome and outcome.type == RESULT:
        return _succeed(record, outcome.data)
    if outcome:
        reason = outcome.data.get("reason") if isinstance(outcome.data, dict) else outcome.data
    else:
        assert ending
        if ending.is_acked or (ending.is_acked is None and has_returned):
            return _succeed(record, record.returned[0] if record.returned else NotStored)
        reason = ending.reason
    if record.status != "FAILED":
        record.add_ending(str(reason))
    record.status = "FAILED"
    return None


def _succeed(record: Record, value: Any) -> Any:
    record.status = "SUCCESSFUL"
    record.attempts = max(record.attempts, 1)  # its worker may have found no room for a record
    return value
