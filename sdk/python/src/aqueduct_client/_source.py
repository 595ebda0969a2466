"""One proxy of a worker: makes its pulls, and settles its jobs."""

import math
import os
import time
from collections import deque
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from logging import WARNING
from typing import Any

from . import _json, _results
from ._admin import describe, properties
from ._events import Outbox, read_delivery
from ._handlers import Routes
from ._job import Job
from ._leases import ACK, Leases, Verdict
from ._nodes import ATTEMPT_TIMEOUT, Cause, Failure
from ._runtime import Blocking, complete
from ._session import JSON, OLDER_FOR, Pin, Request, Session, Unwanted, proxy_route
from ._transactions import Step, Steps

LEAVE_TIMEOUT = 2
# The time that a pull may take to reach the leader.
PULL_TRANSIT = 0.5
# A pull has the proxy's properties read again if they are older than this.
QOS_AGE_MAX = 10.0
# The limit of the API.
LEASE_MS_MAX = 43_200_000

Call = Callable[[Request], Any]


@dataclass
class Shared:
    """What the sources of a worker have in common."""

    session: Session
    name: str
    json_default: _json.Default | None
    results: str | None
    wake: Callable[[], None]
    is_stopped: Callable[[], bool]
    on_error: Callable[[BaseException], None]


class Source:
    """A proxy with its handlers and its properties."""

    def __init__(
        self, worker: Shared, channel: str, proxy: str, routes: Routes, qos: Mapping[str, Any]
    ) -> None:
        self.path = proxy_route(channel, proxy)
        self.channel = os.fsdecode(_json.plain(channel))  # or bytes
        self.proxy = os.fsdecode(_json.plain(proxy))
        self.results = worker.results
        self.held: deque[Job] = deque()
        """The jobs that are pulled, and have no place yet."""
        self.is_waiting = False
        """Whether a pull waits for an event in the background."""
        self._worker = worker
        self._routes = routes
        self._adopt(qos)
        self._qos_read = time.monotonic()
        self._pin = Pin()
        self._older_until = -math.inf
        # The tokens of jobs that never ran. They are released after the last pull, which would
        # otherwise take them again.
        self._unprocessed: list[str] = []
        self._pull_open_until = -math.inf
        self.leases = Leases(
            worker.session,
            self.path,
            worker.name,
            self._lease_ms,
            self._pin,
            worker.is_stopped,
            worker.wake,
            worker.on_error,
        )
        self._steps = Steps(worker.session, worker.is_stopped, worker.on_error)

    def _adopt(self, qos: Mapping[str, Any]) -> None:
        self.has_delays: bool = qos["redelivery_delay"] != "0"
        self._attempts: int = qos["max_deliveries"]
        self._lease_ms: int = min(qos["ack_wait"], LEASE_MS_MAX)

    async def _read_qos(self) -> None:
        request = describe(self.path)
        request.is_unwanted = self._worker.is_stopped
        with suppress(Failure, Unwanted):  # the pulls report what is wrong
            report = await self._worker.session.attempt(request, time.monotonic() + ATTEMPT_TIMEOUT)
            self._adopt(properties(report))
        self._qos_read = time.monotonic()

    def close(self) -> None:
        self._steps.close()
        self.leases.close()

    def keep_acks(self) -> None:
        """Keeps further acks for the next pull, unless a node has just refused such a pull."""
        if time.monotonic() > self._older_until:
            self.leases.keep_acks()

    def pull(self, count: int, wait: float, call: Call, call_once: Call | None = None) -> None:
        """Adds up to `count` jobs to `held`. Kept acks go with `call_once`, which does not wait."""
        if time.monotonic() > self._qos_read + QOS_AGE_MAX:
            self._qos_read = math.inf  # one read at a time, or an older answer could come last
            Blocking().spawn(self._read_qos())
        self.leases.set_length(self._lease_ms)
        id = os.urandom(16).hex()
        answer = None
        if call_once and (acks := self.leases.take_acks()):
            request = self._request(id, count, 0, settle={"ack": acks})
            request.expect = "results"
            answer = self._settle_and_pull(request, acks, call_once)
        if answer is None or "pull_error" in answer:
            self.leases.stop_keeping_acks()
            # The same id brings the events that a failed request has leased.
            answer = call(self._request(id, count, wait))
        if answer is None:
            # A stop has closed the connection, but the leader may learn of that late or never.
            self._pull_open_until = time.monotonic() + wait + PULL_TRANSIT
        self._hold(answer["deliveries"] if answer else [])

    def _settle_and_pull(self, request: Request, acks: list[str], call_once: Call) -> Any:
        """After a failure the acks go by themselves, so that what stops pulls cannot delay them."""
        answer = None
        try:
            answer = call_once(request)
        except Failure as failure:
            if "unknown field `settle`" in failure.error.message:
                self._older_until = time.monotonic() + OLDER_FOR
        finally:
            if answer is None:
                self.leases.send_soon(ACK, acks)
        if answer is not None:
            self.leases.confirm(acks, answer["results"])
            if not answer["deliveries"]:  # the worker may have nothing left to wait for
                self._worker.wake()
        return answer

    def _request(self, id: str, count: int, wait: float, **more: object) -> Request:
        options = {
            "id": id,
            "max": count,
            "wait_ms": round(wait * 1000),
            "lease_ms": self.leases.lease_ms,
            "commit_lease": True,
            "consumer": self._worker.name,
            "body_base64": True,
        }
        body = _json.ENCODER.encode(options | more).encode()
        request = Request("POST", f"{self.path}/pull", "deliveries", body, wait=wait, pin=self._pin)
        request.headers = f"{JSON}Prefer: body-once\r\n"
        request.newer_fields = ("id",)
        return request

    def _hold(self, deliveries: list[Any]) -> None:
        for pulled in deliveries:
            outbox = Outbox(self._worker.json_default)
            delivery = read_delivery(pulled, outbox)
            handler = self._routes.get(delivery.type)
            job = Job(self, pulled["token"], delivery, outbox, handler, bool(pulled.get("suspect")))
            self.leases.add(job.token, delivery.seq)
            self.held.append(job)

    def settle(self, job: Job, verdict: Verdict | None) -> None:
        """Sends a job's verdict, which is `None` if it never ran."""
        events = job.outbox.close()
        if events and verdict == ACK:
            self.leases.expect_end(job.token)
            ack = (self.channel, self.proxy, job.token)
            self._steps.commit(Step(job.delivery.seq, ack, events, partial(self._end_step, job)))
        else:
            job.span.end()
            if verdict is None:
                self._unprocessed.append(job.token)
            elif self.results is not None and self._may_be_final(job, verdict):
                self.leases.settle(
                    job.token, verdict, partial(self._record_failure, job, self.results)
                )
            else:
                self.leases.settle(job.token, verdict)
        self._worker.wake()

    def release_unprocessed(self) -> None:
        """Gives back the jobs that will not run, once the last pull has ended."""
        if self.is_waiting or time.monotonic() < self._pull_open_until:
            return
        while self.held:
            self.settle(self.held.pop(), None)
        while self._unprocessed:
            self.leases.settle(self._unprocessed.pop(), Verdict("release"))

    def leave(self) -> None:
        """Gives up an exclusive proxy, which a node would keep for a lease's time."""
        if self._pin.instance is not None:
            body = _json.dumps({"consumer": self._worker.name, "leave": True}).encode()
            request = Request("POST", f"{self.path}/pull", "deliveries", body, pin=self._pin)
            with suppress(Failure):
                complete(self._worker.session.attempt(request, time.monotonic() + LEAVE_TIMEOUT))

    def _end_step(self, job: Job, refusal: Failure | None) -> None:
        if refusal is None:
            job.span.end()
            self.leases.end([job.token])
            self._worker.wake()
        elif refusal.cause is Cause.FULL:  # the worker stops, and the job is not to blame
            self.settle(job, None)
        else:
            self.settle(job, job.verdict(refusal.error))

    def _may_be_final(self, job: Job, verdict: Verdict) -> bool:
        may_be_last = 0 < self._attempts <= job.delivery.delivery
        return verdict.action == "give_up" or (verdict.action != "ack" and may_be_last)

    def _record_failure(self, job: Job, results: str) -> None:
        session = self._worker.session
        record = _results.record_failure(session, results, self.channel, self.proxy, job.delivery)
        try:
            job.context.copy().run(complete, record)
        except Exception as error:  # noqa: BLE001 (it is logged)
            job.log(WARNING, None, "the failure could not be stored in %r: %s", results, error)
