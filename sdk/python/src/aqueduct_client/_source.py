"""One proxy of a worker: makes its pulls, and settles its jobs."""

import math
import os
import time
from collections import deque
from collections.abc import Callable, Coroutine, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from logging import ERROR
from typing import Any

from . import _json, _mistakes
from ._admin import describe, properties
from ._errors import AqueductError, GiveUp
from ._events import EVENTS_MAX, Outbox, encode, encode_for, read_delivery
from ._handlers import Routes
from ._job import Job, describe_error
from ._leases import ACK, RELEASE, Leases, Verdict
from ._middleware import call
from ._nodes import ATTEMPT_TIMEOUT, Cause, Failure
from ._reporter import Reporter
from ._results import JobName, channel_name
from ._rules import LAST_PULL_TIMEOUT, QUEUE_PROXY, Interruption
from ._runtime import Blocking, complete
from ._session import JSON, Pin, Request, Session, Unwanted, proxy_route
from ._transactions import Step, Steps

LEAVE_TIMEOUT = 2
# The time that a pull may take to reach the leader.
PULL_TRANSIT = 0.5
# The repeat of a stopping worker's last pull leaves a node that is silent for so long.
LAST_PULL_SILENCE = 1.0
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
    ensure_results: Callable[[Session], Coroutine[Any, Any, None]] | None
    reporter: Reporter | None
    renewal_interval: Callable[[float], float]
    job_timeout: float
    interrupt: Callable[[Job, Interruption], None] | None
    wake: Callable[[], None]
    stopped_at: Callable[[], float | None]
    on_error: Callable[[BaseException], None]

    def is_stopped(self) -> bool:
        return self.stopped_at() is not None


class Source:
    """A proxy with its handlers and its properties."""

    def __init__(
        self, worker: Shared, channel: str, proxy: str, routes: Routes, qos: Mapping[str, Any]
    ) -> None:
        self.path = proxy_route(channel, proxy)
        self.channel = channel_name(channel)
        self.proxy = os.fsdecode(_json.plain(proxy))
        self.results = worker.results
        self.reporter = worker.reporter
        self.found_results: str | None = None
        """The queue's channel of results, if a pull has found one that the worker was not given."""
        self.held: deque[Job] = deque()
        """The jobs that are pulled, and have no place yet."""
        self.is_waiting = False
        """Whether a pull waits for an event in the background."""
        self._worker = worker
        self._routes = routes
        self._adopt(qos)
        self._qos_read = time.monotonic()
        self._pin = Pin()
        # The tokens of jobs that never ran. They are released after the last pull, which would
        # otherwise take them again.
        self._unprocessed: list[str] = []
        self._pull_open_until = -math.inf
        self._repeats_last_pull = False
        self.leases = Leases(
            worker.session,
            self.path,
            worker.name,
            self._lease_ms,
            worker.renewal_interval,
            worker.job_timeout,
            self._pin,
            worker.stopped_at,
            worker.wake,
            worker.on_error,
        )
        self._steps = Steps(worker.session, self.leases, worker.is_stopped, worker.on_error)

    def _adopt(self, qos: Mapping[str, Any]) -> None:
        # The queue kept no results when this was its newest job.
        self._no_results_through = 0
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

    def pull(self, count: int, wait: float, call: Call, call_once: Call | None = None) -> None:
        """Adds up to `count` jobs to `held`. Kept acks go with `call_once`, which does not wait."""
        if time.monotonic() > self._qos_read + QOS_AGE_MAX:
            self._qos_read = math.inf  # one read at a time, or an older answer could come last
            Blocking().spawn(self._read_qos())
        self.leases.set_length(self._lease_ms)
        freezes = self.leases.freezes()
        id = os.urandom(16).hex()
        answer = None
        may_have_leased = False
        if call_once and (acks := self.leases.take_acks()):
            request = self._request(id, count, 0, settle={"ack": acks})
            request.expect = "results"
            answer = self._settle_and_pull(request, acks, call_once)
            may_have_leased = request.was_unanswered or answer is not None
        if answer is None or "pull_error" in answer:
            self.leases.stop_keeping_acks()
            # The same id brings the events that a failed request has leased.
            request = self._request(id, count, wait)
            answer = call(request)
            may_have_leased |= request.was_unanswered
        if answer is None:
            # A stop has closed the connection, but the leader may learn of that late or never.
            self._pull_open_until = time.monotonic() + wait + PULL_TRANSIT
            if may_have_leased:
                self._repeats_last_pull = True
                Blocking().spawn(self._repeat_last_pull(self._request(id, count, 0)))
        if answer and (queue := answer.get("queue")) and self._looks_for_results():
            self._no_results_through = queue["last_seq"]
            self.found_results = f"{self.channel}.results" if queue["keeps_results"] else None
        self._hold(answer["deliveries"] if answer else [], freezes)

    def _looks_for_results(self) -> bool:
        return self.proxy == QUEUE_PROXY and not (self.results or self.found_results)

    def is_pulling(self) -> bool:
        """Whether a pull in the background may still bring events."""
        return self.is_waiting or self._repeats_last_pull

    async def _repeat_last_pull(self, request: Request) -> None:
        """Fetches the jobs that a hung node holds, or each would lose an attempt with its lease."""
        end = time.monotonic() + LAST_PULL_TIMEOUT
        request.is_unwanted = lambda: time.monotonic() > end
        request.is_urgent = True
        request.is_patient = False
        request.attempt_timeout = LAST_PULL_SILENCE
        try:
            with suppress(AqueductError, Unwanted):
                for pulled in (await self._worker.session.call(request))["deliveries"]:
                    self.leases.add(pulled["token"], pulled["seq"], None)
                    self._unprocessed.append(pulled["token"])
        finally:
            self._repeats_last_pull = False
            self._worker.wake()

    def _settle_and_pull(self, request: Request, acks: list[str], call_once: Call) -> Any:
        """After a failure the acks go by themselves, so that what stops pulls cannot delay them."""
        answer = None
        try:
            with suppress(Failure):
                answer = call_once(request)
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
        look = f", results-after={self._no_results_through}" if self._looks_for_results() else ""
        request.headers = f"{JSON}Prefer: body-once{look}\r\n"
        return request

    def _hold(self, deliveries: list[Any], freezes: int) -> None:
        interrupt = self._worker.interrupt
        for pulled in deliveries:
            outbox = Outbox(self._worker.json_default)
            delivery = read_delivery(pulled, outbox)
            handler = self._routes.get(delivery.type)
            job = Job(self, pulled["token"], delivery, outbox, handler, bool(pulled.get("suspect")))
            outbox.on_progress = partial(self._progress, job.name())
            on_loss = partial(interrupt, job) if interrupt else None
            self.leases.add(job.token, delivery.seq, on_loss, freezes)
            self.held.append(job)

    def _progress(self, job: JobName, value: object) -> None:
        if reporter := self.reporter:
            reporter.progress(job, encode(job.progress(value), self._worker.json_default))
        else:
            advice = "give its queue `keep_results`, or give `work` its `results`"
            _mistakes.warn_once(f"a job's progress is dropped: {advice}")

    def keep_result(self, job: Job, value: object) -> None:
        """Prepares the result that goes with the job's acknowledgement."""
        results = self.results
        assert results is not None
        event = job.name().result(value)
        outcome = job.context.run(
            call, partial(encode_for, results, event, self._worker.json_default)
        )
        if isinstance(outcome.value, bytes):
            job.result = outcome.value
        elif outcome.error is not None:
            self._replace_result(job, results, outcome.error)

    def _replace_result(self, job: Job, results: str, error: BaseException) -> None:
        """The handler has done its work, so the job must not run again."""
        job.log(ERROR, error, "the result of event %d could not be stored", job.delivery.seq)
        failure = job.name().failure(f"the result could not be stored: {describe_error(error)}")
        job.result = job.context.copy().run(encode_for, results, failure, None)

    def _result_refused(self, job: Job, is_replaced: bool, refusal: Failure) -> None:
        """No further run could store the result: its channel was removed, or the event is bad."""
        error = refusal.error
        assert self.results is not None
        if error.code == "unknown_channel" and self._worker.results is not None:
            return self._restore_results(job, is_replaced)
        if is_replaced or error.code == "unknown_channel":
            job.result = None
            message = f"a job is acknowledged without its result in {self.results!r}"
            self._worker.session.nodes.warn({"message": message, "hint": error.message})
        else:
            self._replace_result(job, self.results, error)
        self._commit(job, is_replaced=True)

    def _restore_results(self, job: Job, is_replaced: bool) -> None:
        """A worker that was given its channel of results creates it again, or else ends."""
        worker = self._worker
        nodes = worker.session.nodes
        message = f"the channel of results {self.results!r} was removed"
        if worker.ensure_results is None or job.has_ensured_results:
            hint = "create it again with keep_last=true, or run the worker without results"
            worker.on_error(AqueductError("unknown_channel", message, hint, 404))
            return self.settle(job, None)
        nodes.warn({"message": message, "hint": "creating it again, because of `keep_results`"})
        job.has_ensured_results = True
        try:
            complete(worker.ensure_results(worker.session))
        except AqueductError as error:
            nodes.warn({"message": f"{self.results!r} cannot be created", "hint": error.message})
            job.has_ensured_results = worker.is_stopped() or not nodes.is_temporary(error)
        self._commit(job, is_replaced)

    def _commit(self, job: Job, is_replaced: bool = False) -> None:
        events = job.outbox.close()
        if job.result and len(events) == EVENTS_MAX:
            message = f"a job with a result can publish at most {EVENTS_MAX - 1} events: split it"
            return self.settle(job, job.verdict(ValueError(message)))
        ack = (self.channel, self.proxy, job.token)
        step = Step(job.delivery.seq, ack, events, partial(self._end_step, job))
        step.expects_version = job.outbox.expects_version
        if job.result:
            step.events = [*events, job.result]
            step.on_result_refused = partial(self._result_refused, job, is_replaced)
        self._steps.commit(step)

    def drop(self, job: Job) -> None:
        """Ends a job without a verdict."""
        job.outbox.close()
        self._end_step(job, None)

    def settle(self, job: Job, verdict: Verdict | None) -> None:
        """Sends a job's verdict. With `None`, it goes back without a failed attempt."""
        events = job.outbox.close()
        reporter = self.reporter
        if (events or job.result) and verdict == ACK:
            self.leases.expect_end(job.token)
            self._commit(job)
        else:
            job.span.end()
            if verdict is None:
                self._unprocessed.append(job.token)
            elif reporter and self._may_be_final(job, verdict):
                store = partial(reporter.failure, job.name(), self.proxy, job.context.copy())
                self.leases.settle(job.token, verdict, store)
            else:
                self.leases.settle(job.token, verdict)
        self._worker.wake()

    def release_unprocessed(self) -> None:
        """Gives back the jobs that will not run, once the last pull has ended."""
        if self.is_pulling() or time.monotonic() < self._pull_open_until:
            return
        while self.held:
            self.settle(self.held.pop(), None)
        while self._unprocessed:
            self.leases.settle(self._unprocessed.pop(), RELEASE)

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
        elif refusal.error.code == "version_conflict":
            self.settle(job, job.conflicted(refusal.error.message))
        elif refusal.error.code == "id_conflict":
            # Retries would run the job until the id is forgotten, and then publish a second event.
            self.settle(job, job.verdict(GiveUp(str(refusal.error))))
        else:
            self.settle(job, job.verdict(refusal.error))

    def _may_be_final(self, job: Job, verdict: Verdict) -> bool:
        may_be_last = 0 < self._attempts <= job.delivery.delivery
        return verdict.action == "give_up" or (verdict.action != "ack" and may_be_last)
