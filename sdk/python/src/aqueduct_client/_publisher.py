"""Publishing. Concurrent calls for one channel are joined into one request.

An event goes at once if few requests for its channel are under way. Otherwise it waits for the next
request, which takes all that waited. A request is one attempt: each caller repeats its own event
until its own deadline.
"""

import threading
import time
from collections.abc import Iterable
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from . import _telemetry
from ._errors import AqueductError, OutcomeUnknown
from ._events import EVENTS_MAX, Accepted, NewEvent, accepted_by, encode
from ._json import Default, plain
from ._nodes import ATTEMPT_TIMEOUT, Cause, Failure
from ._runtime import Signal
from ._session import Request, Session, route

# Requests under way for one channel, and how many there may be while a full request waits.
REQUESTS = 2
REQUESTS_MAX = 8
# A joined request has at most so many bytes. nginx takes 1 MiB by default.
BYTES_MAX = 512 << 10
# The statuses with which one event can fail a whole request.
OF_ONE_EVENT = (400, 409, 413)
ONE = "Content-Type: application/cloudevents+json\r\n"
BATCH = "Content-Type: application/cloudevents-batch+json\r\n"


@dataclass(eq=False)
class Waiter:
    """A call whose event is sent by another thread or task."""

    event: bytes
    done: Signal
    outcome: Any = None
    """The event's entry in the answer, or an exception."""
    is_wanted: bool = True

    def finish(self, outcome: Any) -> None:
        if self.outcome is None:
            self.outcome = outcome
            self.done.set()


@dataclass
class Queue:
    """The events that wait for a request to one channel."""

    waiters: dict[Waiter, None] = field(default_factory=dict)
    size: int = 0
    requests: int = 0

    def add(self, waiter: Waiter) -> None:
        self.waiters[waiter] = None
        self.size += len(waiter.event)

    def remove(self, waiter: Waiter) -> None:
        del self.waiters[waiter]
        self.size -= len(waiter.event)

    def has_room(self) -> bool:
        """Whether another request may begin."""
        is_full = self.size >= BYTES_MAX or len(self.waiters) >= EVENTS_MAX
        return self.requests < (REQUESTS_MAX if is_full else REQUESTS)

    def take(self) -> list[Waiter]:
        """Removes the events of the next request."""
        taken: list[Waiter] = []
        size = 0
        for waiter in self.waiters:
            size += len(waiter.event)
            if taken and (size > BYTES_MAX or len(taken) == EVENTS_MAX):
                break
            taken.append(waiter)
        for waiter in taken:
            self.remove(waiter)
        return taken


class Publisher:
    """Publishes through one session."""

    def __init__(self, session: Session, json_default: Default | None) -> None:
        self.session = session
        self._json_default = json_default
        self._lock = threading.Lock()
        # By the path of each channel that has a request under way.
        self._queues: dict[str, Queue] = {}

    async def publish(self, channel: str, event: NewEvent) -> Accepted:
        """Publishes one event, together with those of concurrent calls."""
        path = f"{route(channel)}/events"
        try:
            with _telemetry.sending(
                plain(channel), _telemetry.of_event(event.id, plain(event.type))
            ):
                attempt = partial(self._attempt, path, encode(event, self._json_default))
                entry = await self.session.repeat(attempt)
        except OutcomeUnknown as error:
            error.ids = [event.id]
            raise
        return accepted_by(channel, event, event.id, entry["seq"], entry["duplicate"])

    async def publish_batch(self, channel: str, events: Iterable[NewEvent]) -> list[Accepted]:
        """Publishes events in a request of their own."""
        events = list(events)
        try:
            with _telemetry.sending(plain(channel), _telemetry.of_batch(len(events))):
                encoded = [encode(event, self._json_default) for event in events]
                answer = await self.session.call(_batch(f"{route(channel)}/events", encoded))
        except OutcomeUnknown as error:
            error.ids = [event.id for event in events]
            raise
        pairs = zip(events, answer["accepted"], strict=True)
        return [
            accepted_by(channel, event, event.id, entry["seq"], entry["duplicate"])
            for event, entry in pairs
        ]

    async def _attempt(self, path: str, event: bytes, deadline: float) -> Any:
        with self._lock:
            queue = self._queues.get(path) or self._queues.setdefault(path, Queue())
            waiter = Waiter(event, self.session.runtime.signal()) if queue.requests else None
            if waiter:
                queue.add(waiter)
            begins_request = queue.has_room()
            queue.requests += begins_request
        if waiter:
            if begins_request:  # it takes the events of all calls that come before it runs
                self.session.runtime.spawn(self._send_all(path, []))
            return await self._wait(queue, waiter, deadline)
        try:
            return (await self.session.attempt(request_for_one(path, event), deadline))["accepted"][
                0
            ]
        finally:
            # Others' events do not go in this call, which may be cancelled.
            if taken := self._next(path):
                self.session.runtime.spawn(self._send_all(path, taken))

    async def _wait(self, queue: Queue, waiter: Waiter, deadline: float) -> Any:
        try:
            await waiter.done.wait(min(deadline - time.monotonic(), threading.TIMEOUT_MAX))
        finally:
            with self._lock:
                waiter.is_wanted = False
                was_sent = waiter not in queue.waiters
                if not was_sent:
                    queue.remove(waiter)
        outcome = waiter.outcome
        if outcome is None:
            error = AqueductError("unreachable", "no node has answered in time")
            raise Failure(Cause.UNAVAILABLE, error, was_sent)
        if isinstance(outcome, Failure):  # a copy, so that tracebacks do not pile up in one
            raise Failure(outcome.cause, outcome.error, outcome.may_have_effect)
        if isinstance(outcome, Exception):
            raise outcome
        return outcome

    def _next(self, path: str) -> list[Waiter]:
        """Ends a request, and returns the events of the one that takes its place."""
        with self._lock:
            queue = self._queues[path]
            taken = queue.take()
            if not taken:
                queue.requests -= 1
            if queue.requests == 0:
                del self._queues[path]
            return taken

    async def _send_all(self, path: str, waiters: list[Waiter]) -> None:
        waiters = waiters or self._next(path)
        while waiters:
            try:
                await self._send(path, waiters)
            except Exception as error:  # noqa: BLE001 (the callers raise it)
                for waiter in waiters:
                    waiter.finish(error)
            except BaseException:  # the event loop ends
                cancelled = AqueductError("unreachable", "the request was cancelled")
                while waiters:
                    for waiter in waiters:
                        waiter.finish(Failure(Cause.UNAVAILABLE, cancelled, may_have_effect=True))
                    waiters = self._next(path)
                raise
            waiters = self._next(path)

    async def _send(self, path: str, waiters: list[Waiter]) -> None:
        waiters = [waiter for waiter in waiters if waiter.is_wanted]
        if not waiters:
            return
        events = [waiter.event for waiter in waiters]
        request = request_for_one(path, events[0]) if len(events) == 1 else _batch(path, events)
        deadline = time.monotonic() + self.session.nodes.timeout + ATTEMPT_TIMEOUT
        try:
            outcomes = (await self.session.attempt(request, deadline))["accepted"]
        except Failure as failure:
            outcomes = _outcomes(failure, len(waiters))
        refused = []
        for waiter, outcome in zip(waiters, outcomes, strict=True):
            if outcome is None:
                refused.append(waiter)
            else:
                waiter.finish(outcome)
        # Halves are sent until a refused event gets an answer of its own.
        await self._send(path, refused[: len(refused) // 2])
        await self._send(path, refused[len(refused) // 2 :])


def _outcomes(failure: Failure, count: int) -> list[Any]:
    """What a failed request means for each event. `None`: it was not taken, perhaps for another."""
    error = failure.error
    if count > 1 and len(error.results) == count:
        return [_outcome(result, error.status) for result in error.results]
    if count > 1 and error.status in OF_ONE_EVENT and failure.cause is Cause.REFUSED:
        return [None] * count
    return [failure] * count


def _outcome(result: Any, status: int | None) -> Any:
    error = result.get("error")
    if error is None:
        return result
    if error["code"] != "unknown":
        return None
    unknown = AqueductError(error["code"], error["message"], error["hint"], status)
    return Failure(Cause.UNAVAILABLE, unknown, may_have_effect=True)


def request_for_one(path: str, event: bytes) -> Request:
    return Request("POST", path, "accepted", event, ONE)


def _batch(path: str, events: list[bytes]) -> Request:
    return Request("POST", path, "accepted", b"[%s]" % b",".join(events), BATCH)
