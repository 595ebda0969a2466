"""Transactions: acknowledgements and events that take effect together or not at all."""

import hashlib
import os
import threading
import time
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

from . import _json, _telemetry
from ._errors import AqueductError, OutcomeUnknown
from ._events import EVENTS_MAX, Accepted, NewEvent, accepted_by, encode_for, identifier
from ._leases import Leases
from ._memory_qos import lacking
from ._nodes import Cause, Failure, log
from ._publisher import BYTES_MAX
from ._session import Request, Session
from ._threads import Threads

Ack = tuple[str, str, str]
"""A channel, a proxy, and the token of a delivery."""

Addressed = tuple[str, NewEvent] | tuple[str, NewEvent, int | None]
"""A channel, an event, and perhaps the version that the event's key must have."""

# The codes that say that a job is no longer this worker's.
NOT_OURS = ("already_settled", "fenced", "lease_ended", "unknown_proxy")
FULL_PAUSE = 0.1


def _new_id() -> str:
    return os.urandom(16).hex()


def _with_id(event: NewEvent, transaction: str, position: int) -> NewEvent:
    """Replaces a random id by one that is the same in each repeat of the transaction."""
    if not hasattr(event, "_has_random_id"):
        return event
    return replace(event, id=hashlib.sha256(f"{transaction}/{position}".encode()).hexdigest()[:32])


def _request(id: str, acks: Iterable[Ack], events: Iterable[bytes]) -> Request:
    listed = [
        {"channel": channel, "proxy": proxy, "token": token} for channel, proxy, token in acks
    ]
    parts = (_json.dumps(id).encode(), _json.dumps(listed).encode(), b",".join(events))
    body = b'{"id":%s,"ack":%s,"publish":[%s]}' % parts
    return Request("POST", "/v1/transactions", "accepted", body)


async def transact(
    session: Session,
    addressed: Iterable[Addressed],
    acks: Iterable[Ack] | None,
    id: str | None,
    json_default: _json.Default | None,
) -> list[Accepted]:
    """Sends a program's own transaction."""
    listed = list(addressed)
    acks = list(acks or ())
    if not all(isinstance(pair, (tuple, list)) and len(pair) in (2, 3) for pair in listed):
        raise TypeError("a transaction has (channel, NewEvent(data, ...)) for each event")
    events = [(item[0], item[1]) for item in listed]
    versions = [item[2] if len(item) == 3 else None for item in listed]
    if not events and not acks:
        return []
    if session.nodes.in_memory and (acks or id is not None):
        raise lacking("`id` and `ack` in a transaction")
    if id is not None:
        id = identifier("id", id)
        if any(hasattr(event, "_has_random_id") for _, event in events):
            # Each user has transaction ids of its own, but all share a channel's event ids.
            caller = await session.call(Request("GET", "/v1/whoami", "name"))
            scope = f"{caller['name']}/{id}"
            events = [(to, _with_id(event, scope, i)) for i, (to, event) in enumerate(events)]
    ids = [event.id for _, event in events]
    try:
        with _telemetry.sending(None, _telemetry.of_batch(len(events))):
            encoded = [
                encode_for(channel, event, json_default, version)
                for (channel, event), version in zip(events, versions, strict=True)
            ]
            answer = await session.call(_request(_new_id() if id is None else id, acks, encoded))
    except OutcomeUnknown as error:
        error.ids = ids
        raise
    if id is not None:  # an earlier call may have given the events other ids
        ids = [
            entry.get("id", sent) or "" for sent, entry in zip(ids, answer["accepted"], strict=True)
        ]
    is_repeat = "repeated" in answer
    return [
        accepted_by(channel, event, event_id, entry["seq"], is_repeat or entry["duplicate"])
        for (channel, event), event_id, entry in zip(events, ids, answer["accepted"], strict=True)
    ]


@dataclass
class Step:
    """A finished job, with the events that its handler has published."""

    seq: int
    ack: Ack
    events: Sequence[bytes]
    on_end: Callable[[Failure | None], None]
    """Gets the refusal, or `None` if the worker has nothing more to do for the job."""
    on_result_refused: Callable[[Failure], None] | None = None
    """Is called instead if the last event is the job's result, and can never be stored."""
    expects_version: bool = False
    id: str = field(default_factory=_new_id)
    since: float = field(default_factory=time.monotonic)


def _cannot_store_last_event(step: Step, refusal: Failure) -> bool:
    if refusal.error.status not in (400, 413) and refusal.error.code != "unknown_channel":
        return False
    if refusal.event_at is None:
        return refusal.error.status == 413
    return refusal.event_at == len(step.events) - 1


def _log_duplicates(steps: list[Step], accepted: list[Any]) -> None:
    sent = ((step.seq, event) for step in steps for event in step.events)
    for (seq, event), entry in zip(sent, accepted, strict=False):
        if entry["duplicate"]:
            listed = _json.loads(event.decode())
            log.warning(
                "event %d has published %r to %r, where it is left out as a duplicate of event %d",
                seq,
                listed["event"]["id"],
                listed["channel"],
                entry["seq"],
            )


class Steps:
    """Commits a worker's steps. Those that end during one transaction share the next."""

    def __init__(
        self,
        session: Session,
        leases: Leases,
        is_stopped: Callable[[], bool],
        on_error: Callable[[BaseException], None],
    ) -> None:
        self._session = session
        self._leases = leases
        self._is_stopped = is_stopped
        self._on_error = on_error
        self._lock = threading.Lock()
        self._queue: deque[Step] = deque()
        self._is_sending = False
        self._sender = Threads("aqueduct-steps", 1, on_error)
        # Steps that wait for room take turns here, where they delay no others.
        self._resender = Threads("aqueduct-steps", 1, on_error)

    def commit(self, step: Step) -> None:
        """Sends the step in the background."""
        with self._lock:
            self._queue.append(step)
            if not self._is_sending:
                self._is_sending = True
                self._sender.run(self._send_all)

    def close(self) -> None:
        self._sender.close()
        self._resender.close()

    def _send_all(self) -> None:
        while steps := self._take():
            self._send(steps)

    def _take(self) -> list[Step]:
        taken: dict[int, Step] = {}
        count = 0
        size = 0
        with self._lock:
            while self._queue:
                step = self._queue[0]
                count += len(step.events)
                size += sum(map(len, step.events))
                # Two deliveries of one event must not succeed together.
                if taken and (count > EVENTS_MAX or size > BYTES_MAX or step.seq in taken):
                    break
                # Its versions would not be compared with the events of the steps before it.
                if taken and step.expects_version:
                    break
                taken[step.seq] = self._queue.popleft()
                if step.expects_version:  # its conflict would delay the others
                    break
            self._is_sending = bool(taken)
        return list(taken.values())

    def _send(self, steps: list[Step]) -> Failure | None:
        refusal = self._call(steps)
        first = steps[0]
        if refusal is None:
            for step in steps:
                step.on_end(None)
        elif len(steps) > 1:
            # New ids are safe, because only one transaction can acknowledge an event.
            self._send(steps[: len(steps) // 2])
            self._send(steps[len(steps) // 2 :])
        elif first.on_result_refused and _cannot_store_last_event(first, refusal):
            first.on_result_refused(refusal)
        elif refusal.cause is Cause.FULL:
            self._session.nodes.warn({"message": refusal.error.message, "hint": "trying again"})
            self._resender.run(partial(self._resend, first, refusal))
        elif refusal.error.code in NOT_OURS:
            log.warning("event %d is no longer this worker's: %s", first.seq, refusal.error)
            first.on_end(None)
        else:
            first.on_end(refusal)
        return refusal

    def _resend(self, step: Step, refusal: Failure) -> None:
        if self._is_stopped() and time.monotonic() > step.since + self._session.nodes.timeout:
            log.warning("event %d is given back: %s", step.seq, refusal.error)
            step.on_end(refusal)
        elif self._send([step]):
            time.sleep(FULL_PAUSE)

    def _call(self, steps: list[Step]) -> Failure | None:
        """Repeats one transaction until the cluster answers, and returns its refusal."""
        id = steps[0].id if len(steps) == 1 else _new_id()
        events = [event for step in steps for event in step.events]
        request = _request(id, [step.ack for step in steps], events)
        request.is_urgent = True

        async def attempt(deadline: float) -> Failure | None:
            try:
                answer = await self._session.attempt(request, deadline)
            except Failure as failure:
                if failure.cause in (Cause.REFUSED, Cause.FULL):
                    return failure
                raise
            _log_duplicates(steps, answer["accepted"])
            return None

        try:
            return self._leases.repeat(request, attempt)
        except NotImplementedError as error:  # from `MemoryClient`
            self._on_error(error)
            return Failure(Cause.REFUSED, AqueductError("bad_request", str(error)))
        except AqueductError as error:
            for step in steps:
                log.warning("event %d could not be settled: %s", step.seq, error)
            return None
