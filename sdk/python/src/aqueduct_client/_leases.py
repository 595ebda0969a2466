"""The leases of a worker: renews them until their events are settled, and joins the settlements."""

import threading
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import closing, suppress
from functools import partial
from typing import Any, Literal, NamedTuple, TypeVar

from . import _gevent, _json, _rules
from ._errors import AqueductError, OutcomeUnknown
from ._nodes import ATTEMPT_TIMEOUT, Cause, Failure, log
from ._runtime import Blocking, complete
from ._session import STOP_CHECK, Pin, Request, Session, Unwanted
from ._threads import Threads, Wakeup

T = TypeVar("T")

# The API's limit on the tokens of a request.
TOKENS_MAX = 10_000
# Settlements with different verdicts that are under way at a time.
REQUESTS_MAX = 16
# A renewal without an answer is followed by another after this time. After an outage, a new leader
# waits only five seconds for one.
RENEWAL_REPEAT = 1.0
# A shorter time without a look at the clocks is no freeze, however short the leases are.
FREEZE_MIN = 2.0


class Verdict(NamedTuple):
    """What is to become of an event. Events with the same verdict share a request."""

    action: str
    delay_ms: int | None = None
    reason: str | None = None
    back_off: bool | None = None
    """Whether the leader chooses the delay."""
    stack_trace: str | None = None


ACK = Verdict("ack")
RELEASE = Verdict("release")

OnLoss = Callable[[_rules.Interruption], None]


def _errors(action: str, results: list[Any]) -> dict[str, AqueductError]:
    """The errors in a node's answer, by token."""
    return {
        result["token"]: (OutcomeUnknown if error["retryable"] else AqueductError)(
            error["code"], error["message"], error["hint"]
        )
        for result in results
        if (error := result.get("error"))
        and (action == "touch" or error["code"] != "already_settled")
    }


class Leases:
    """The events that a worker has pulled and not yet settled."""

    def __init__(
        self,
        session: Session,
        path: str,
        worker: str,
        lease_ms: int,
        renewal_interval: Callable[[float], float],
        job_timeout: float,
        pin: Pin,
        stopped_at: Callable[[], float | None],
        on_settled: Callable[[], None],
        on_error: Callable[[BaseException], None],
    ) -> None:
        self._session = session
        self._path = f"{path}/settle"
        self.lease_ms = lease_ms
        self._renewal_interval = renewal_interval
        self._worker = worker
        self._pin = pin
        self._stopped_at = stopped_at
        self._last_verdict = 0.0
        self._on_settled = on_settled
        self._lock = threading.Lock()
        # The sequence of each event, by its token.
        self._seqs: dict[str, int] = {}
        # When each job was started.
        self._began: dict[str, float] = {}
        # The tokens that have no verdict yet, and those whose lease has ended.
        self._undecided: dict[str, OnLoss | None] = {}
        self._lost: dict[str, _rules.Interruption] = {}
        # The number of freezes before the request that has last given or renewed each lease.
        self._confirmed: dict[str, int] = {}
        self._freezes = 0
        self._awake_at = (time.monotonic(), time.time())
        # The tokens that wait for the next request of each verdict that has one under way.
        self._decided: dict[Verdict, list[str]] = {}
        self._then: dict[str, Callable[[], None]] = {}
        # The acks that go with the next pull. `None` while none is about to be sent.
        self._kept: list[str] | None = None
        self._closed = threading.Event()
        self._changed = Wakeup()
        self._threads = Threads("aqueduct-leases", REQUESTS_MAX, on_error)
        # The node that has got the latest renewal.
        self._asked = 0
        self._renewer = Threads("aqueduct-leases", 1 + REQUESTS_MAX, on_error)
        self._renewed_at = time.monotonic()
        self._renewer.run(self._renew)
        if not session.nodes.in_memory:
            _gevent.start_thread_if_patched(partial(self._renew_beside_greenlets, job_timeout))

    def __len__(self) -> int:
        return len(self._seqs)

    def __contains__(self, token: str) -> bool:
        return token in self._seqs

    def set_length(self, lease_ms: int) -> None:
        """Gives the leases this length. No pull with another length may be under way."""
        if lease_ms != self.lease_ms:
            self.lease_ms = lease_ms
            self._changed.set()

    def freezes(self) -> int:
        """How often the process has stood still for so long that a lease may have ended.

        The renewals call this too, so only a freeze leaves a long time between two calls.
        """
        with self._lock:
            former = self._awake_at
            # Only the wall clock goes on while a machine is suspended.
            now = self._awake_at = (time.monotonic(), time.time())
            lease = self.lease_ms / 1000
            # A lease also ends early, when its job is cancelled or retried.
            limit = min(lease / 2, self._renewal_interval(lease) + FREEZE_MIN)
            if max(now[0] - former[0], now[1] - former[1]) > max(limit, FREEZE_MIN):
                self._freezes += 1
            return self._freezes

    def add(self, token: str, seq: int, on_loss: OnLoss | None, freezes: int = 0) -> None:
        """Renews a lease from now on. `on_loss` is told if that is refused before the verdict.

        `freezes` is their number before the pull.
        """
        with self._lock:
            self._seqs[token] = seq
            self._undecided[token] = on_loss
            self._confirmed[token] = freezes

    def before_start(self, token: str) -> Literal["start", "wait"] | _rules.Interruption:
        """Whether a job starts, or why it never does. After a freeze, it waits for a renewal."""
        if loss := self._lost.get(token):
            return loss
        if self._confirmed.get(token) == self.freezes():
            return "start"
        if self._stopped_at() is not None:
            return "stop"
        self._changed.set()
        return "wait"

    def begin(self, token: str) -> None:
        """Notes that the event's job starts."""
        with self._lock:
            self._began[token] = time.monotonic()

    def begun(self) -> int:
        """How many jobs have started and are not settled."""
        return len(self._began)

    def starts(self) -> list[tuple[float, int]]:
        """When each of those has started, and its sequence."""
        with self._lock:
            return [(began, self._seqs[token]) for token, began in self._began.items()]

    def settle(self, token: str, verdict: Verdict, then: Callable[[], None] | None = None) -> None:
        """Sends the verdict in the background or with a pull, and calls `then` after the answer."""
        with self._lock:
            if then:
                self._then[token] = then
            self._last_verdict = time.monotonic()
            self._undecided.pop(token, None)
            if self._kept is not None and verdict == ACK:
                self._kept.append(token)
                return
        self.send_soon(verdict, [token])

    def send_soon(self, verdict: Verdict, tokens: list[str]) -> None:
        """Sends a verdict in the background, and not with a pull."""
        if not tokens:
            return
        with self._lock:
            is_first = verdict not in self._decided
            self._decided.setdefault(verdict, []).extend(tokens)
        if is_first:
            self._threads.run(partial(self._send_all, verdict))

    def keep_acks(self) -> None:
        """Keeps further acks for `take_acks`."""
        with self._lock:
            self._kept = self._kept or []

    def stop_keeping_acks(self) -> None:
        """Sends the kept acks, and further ones at once."""
        with self._lock:
            tokens = self._kept or []
            self._kept = None
        self.send_soon(ACK, tokens)

    def kept_acks(self) -> int:
        return len(self._kept or ())

    def take_acks(self) -> list[str]:
        """Removes the kept acks. The caller passes them to `confirm` or to `send_soon`."""
        with self._lock:
            kept = self._kept or []
            tokens = kept[:TOKENS_MAX]
            del kept[:TOKENS_MAX]
        return tokens

    def confirm(self, tokens: list[str], results: list[Any]) -> None:
        """Takes the answer to acks that went with a pull."""
        self._conclude(tokens, _errors("ack", results))

    def expect_end(self, token: str) -> None:
        """Notes that a transaction settles the event, after which a renewal is refused."""
        with self._lock:
            self._last_verdict = time.monotonic()
            self._undecided.pop(token, None)

    def repeat(self, request: Request, attempt: Callable[[float], Awaitable[T]]) -> T:
        """Repeats a settlement through an outage, after which its jobs would run again."""
        request.is_unwanted = self._is_out_of_time
        while True:
            try:
                return complete(self._session.repeat(attempt, request.is_unwanted))
            except Unwanted:
                message = "no node has answered in time, and the worker stops"
                raise OutcomeUnknown("unreachable", message) from None
            except AqueductError as error:
                if self._is_out_of_time() or not self._session.nodes.is_temporary(error):
                    raise
            time.sleep(STOP_CHECK)

    def end(self, tokens: Sequence[str]) -> None:
        """Renews these leases no more."""
        with self._lock:
            for token in tokens:
                del self._seqs[token]
                self._began.pop(token, None)
                self._undecided.pop(token, None)
                self._lost.pop(token, None)
                del self._confirmed[token]

    def close(self) -> None:
        self._closed.set()
        self._changed.set()
        self._threads.close()

    def _send_all(self, verdict: Verdict) -> None:
        options = {name: value for name, value in verdict._asdict().items() if value is not None}
        del options["action"]
        while True:
            with self._lock:
                tokens = self._decided[verdict][:TOKENS_MAX]
                del self._decided[verdict][:TOKENS_MAX]
                if not tokens:
                    del self._decided[verdict]
                    return
            self._conclude(tokens, self._send(verdict.action, tokens, options))
            self._on_settled()

    def _conclude(self, tokens: list[str], errors: dict[str, AqueductError]) -> None:
        for token, error in errors.items():
            log.warning("event %d could not be settled: %s", self._seqs[token], error)
        for token in tokens:
            if then := self._then.pop(token, None):
                then()
        self.end(tokens)

    def _renew(self) -> None:
        try:
            while not self._closed.is_set():
                self._changed.wait(self._renewal_interval(self.lease_ms / 1000))
                self.freezes()
                if self._seqs and not self._closed.is_set():
                    # The next pull may be late, as when a large answer comes over a slow link.
                    self.send_soon(ACK, self.take_acks())
                    self._renew_until_answered()
                self._renewed_at = time.monotonic()
        finally:
            self._renewer.close()

    def _renew_beside_greenlets(self, job_timeout: float) -> None:
        """Renews the leases while a handler computes, until it has done so for `job_timeout`."""
        session = Session(self._session.nodes, Blocking(), is_workers=True)
        with closing(session.pool):
            while not self._closed.is_set():
                time.sleep(min(self.lease_ms / 12_000, RENEWAL_REPEAT))
                now = time.monotonic()
                is_due = now > self._renewed_at + self.lease_ms / 3000
                if not is_due or now > self._awake_at[0] + job_timeout:
                    continue
                tokens = list(self._seqs)
                with suppress(Failure):  # the next turn asks the next node
                    for at in range(0, len(tokens), TOKENS_MAX):
                        request = self._renewal(tokens[at : at + TOKENS_MAX])
                        complete(session.attempt(request, now + ATTEMPT_TIMEOUT))
                    self._renewed_at = now

    def _renewal(self, tokens: list[str]) -> Request:
        options = {"lease_ms": self.lease_ms, "consumer": self._worker}
        request = self._request("touch", tokens, options)
        request.is_patient = False  # it takes effect also if its answer is not awaited
        request.pin = self._pin
        return request

    def _renew_until_answered(self) -> None:
        """Earlier renewals stay open beside the next, because the cluster may only be slow."""
        answered = threading.Event()
        while self._seqs and not self._closed.is_set():
            self._renewer.run(partial(self._renew_once, answered))
            if answered.wait(RENEWAL_REPEAT):
                return
            self._session.nodes.leave(self._asked)
        answered.set()

    def _renew_once(self, answered: threading.Event) -> None:
        def is_unwanted() -> bool:
            return answered.is_set() or self._closed.is_set()

        freezes = self.freezes()
        with self._lock:
            tokens = [token for token in self._seqs if token not in self._lost]
        is_complete = True
        for at in range(0, len(tokens), TOKENS_MAX):
            request = self._renewal(tokens[at : at + TOKENS_MAX])
            request.is_unwanted = is_unwanted
            try:
                answer = complete(self._session.repeat(self._attempts(request), is_unwanted))
                errors = _errors("touch", answer["results"])
            except Unwanted:
                return
            except AqueductError as refusal:
                errors = dict.fromkeys(tokens[at : at + TOKENS_MAX], refusal)
            for token, error in errors.items():
                decision = _rules.after_renewal(error.code, self._session.nodes.is_temporary(error))
                if decision == "repeat":
                    is_complete = False
                elif decision != "keep":
                    self._lose(token, decision, error)
            with self._lock:
                for token in tokens[at : at + TOKENS_MAX]:
                    if token in self._confirmed and token not in errors:
                        self._confirmed[token] = freezes
        if is_complete:
            answered.set()

    def _attempts(self, renewal: Request) -> Callable[[float], Awaitable[Any]]:
        """The attempts of a renewal. None follows once the next renewal has taken over."""
        until = time.monotonic() + RENEWAL_REPEAT

        async def attempt(deadline: float) -> Any:
            self._asked = self._session.nodes.current
            try:
                return await self._session.attempt(renewal, deadline)
            except Failure as failure:
                if failure.cause is not Cause.REFUSED and time.monotonic() > until:
                    message = f"leases could not be renewed: {failure.error.message}"
                    self._session.nodes.warn({"message": message, "hint": "trying again"})
                    raise Unwanted from None
                raise

        return attempt

    def _lose(self, token: str, loss: _rules.Interruption, error: AqueductError) -> None:
        with self._lock:
            if token not in self._undecided:
                return
            self._lost[token] = loss
            seq = self._seqs[token]
            on_loss = self._undecided[token]
        if on_loss:
            on_loss(loss)
        else:
            log.warning("event %d has lost its lease, and may run twice: %s", seq, error)

    def _request(self, action: str, tokens: Sequence[str], options: dict[str, Any]) -> Request:
        body = _json.dumps({action: tokens, **options}).encode()
        request = Request("POST", self._path, "results", body, is_urgent=True)
        # A load balancer may pick a node that hangs several times before the lease ends.
        request.attempt_timeout = min(max(self.lease_ms / 8000, 0.5), ATTEMPT_TIMEOUT)
        return request

    def _is_out_of_time(self) -> bool:
        stopped = self._stopped_at()
        # A handler may end long after the stop, and its verdict must still outlast a failover.
        stopping = None if stopped is None else time.monotonic() - max(stopped, self._last_verdict)
        return not _rules.repeats_settlement(stopping, self._session.nodes.timeout)

    def _send(
        self, action: str, tokens: Sequence[str], options: dict[str, Any]
    ) -> dict[str, AqueductError]:
        """Returns the errors by token."""
        request = self._request(action, tokens, options)
        try:
            answer = self.repeat(request, partial(self._session.attempt, request))
        except AqueductError as error:
            return dict.fromkeys(tokens, error)
        return _errors(action, answer["results"])
