"""One attempt at an event: its context, its log records and its verdict."""

import asyncio
import contextvars
import decimal
import random
import time
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from logging import ERROR, INFO
from typing import Any, Protocol

from . import _rules
from ._errors import GiveUp, Retry, Snooze, obeyable
from ._events import IN_HANDLER, Delivery, Outbox
from ._handlers import Handler
from ._leases import ACK, Leases, Verdict
from ._nodes import log
from ._results import JobName, key_text
from ._stack_trace import stack_trace
from ._telemetry import JobSpan, error_scope, is_in_use, report

# The API's limit.
REASON_MAX = 1024


def _reason(text: str) -> str:
    """Cuts a text to the API's limit with a mark, and replaces what UTF-8 cannot encode."""
    if len(text) > REASON_MAX:
        text = text[: REASON_MAX - 1] + "…"
    return text.encode(errors="replace").decode()


def describe_error(error: BaseException) -> str:
    """The type and the text of an exception."""
    with suppress(Exception):  # its `__str__` may fail
        if text := str(error):
            return _reason(f"{type(error).__name__}: {text}")
    return type(error).__name__


def _delay_ms(after: float) -> int:
    return round(max(1000 * after, 1))


def _ending(error: BaseException | None) -> str:
    for kind, ending in ((Snooze, "snooze"), (GiveUp, "give_up"), (Retry, "retry")):
        if isinstance(error, kind):
            return ending
    return "success" if error is None else "error"


class Origin(Protocol):
    """The proxy that a job comes from."""

    channel: str
    proxy: str
    results: str | None
    leases: Leases

    def settle(self, job: "Job", verdict: Verdict | None) -> None:
        """Is called once for each job, with `None` if it goes back without a failed attempt."""

    def drop(self, job: "Job") -> None:
        """Is called instead for a job that is no longer this worker's."""

    def keep_result(self, job: "Job", value: object) -> None:
        """Prepares the result that goes with the job's acknowledgement."""


@dataclass(eq=False)
class Job:
    """One delivery, from its pull to the end of its handler."""

    origin: Origin
    token: str
    delivery: Delivery
    outbox: Outbox
    handler: Handler
    is_suspect: bool
    pulled: float = field(default_factory=time.monotonic)
    began: float | None = None
    interrupted: float | None = None
    has_verdict: bool = False
    result: bytes | None = None
    has_ensured_results: bool = False
    is_on_loop: bool = False
    is_cancelled: bool = False
    tasks: "list[asyncio.Task[Any]]" = field(default_factory=list)
    context: contextvars.Context = field(default_factory=contextvars.Context)
    span: JobSpan = field(default_factory=JobSpan)

    def name(self) -> JobName:
        delivery = self.delivery
        return JobName(self.origin.channel, delivery.seq, delivery.id, key_text(delivery.key))

    def fields(self) -> dict[str, Any]:
        """What names the job in a log record."""
        return {
            "channel": self.origin.channel,
            "proxy": self.origin.proxy,
            "event_type": self.delivery.type,
            "event_id": self.delivery.id,
            "attempt": self.delivery.delivery,
            "seq": self.delivery.seq,
        }

    def enter(self) -> None:
        """Makes the job's context from the current one, which it changes."""
        IN_HANDLER.set(True)
        decimal.setcontext(decimal.getcontext().copy())  # programs change it in place
        if not is_in_use():
            self.context = contextvars.copy_context()
            return
        fields = self.fields()
        with error_scope(fields):
            self.span.start(fields, self.delivery.attributes)
            self.context = contextvars.copy_context()

    def log(self, level: int, error: BaseException | None, message: str, *values: object) -> None:
        """Logs in the job's context, from any thread. An error is reported too."""
        message += " (type %r, id %r, proxy %s/%s)"
        values += (self.delivery.type, self.delivery.id, self.origin.channel, self.origin.proxy)
        write = partial(log.log, level, message, *values, exc_info=error)
        context = self.context.copy()
        try:
            context.run(write, extra=self.fields())
        except KeyError:  # the program's record factory has set one of these fields
            context.run(write)
        if level == ERROR and error is not None:
            context.run(report, error)

    def conclude(self, value: object, error: BaseException | None) -> None:
        """Sends what the handler's ending and the job's interruption call for."""
        decision = _rules.verdict(_ending(error), self.outbox.interruption)
        if decision is None:
            self.origin.drop(self)
        elif decision == "release":
            self.origin.settle(self, None)
        elif error is None:
            if self.origin.results is not None:
                self.origin.keep_result(self, value)
            self.origin.settle(self, ACK)
        else:
            verdict = self.failed(type(error).__name__)  # this stands if the error cannot be read
            try:
                verdict = self.verdict(error)
            finally:
                self.origin.settle(self, verdict)

    def verdict(self, error: BaseException) -> Verdict:
        """Reports the job's error, and returns what is to become of its event."""
        seq = self.delivery.seq
        error = obeyable(error)
        if isinstance(error, Snooze):
            return Verdict("snooze", _delay_ms(error.after))
        self.span.fail(error, describe_error(error))
        trace = stack_trace(error)
        if isinstance(error, GiveUp):
            self.log(ERROR, error, "event %d is given up: %r", seq, str(error))
            return Verdict("give_up", reason=_reason(str(error)) or None, stack_trace=trace)
        if isinstance(error, Retry):
            cause = error.__cause__ or (None if error.__suppress_context__ else error.__context__)
            reason = "the handler asked for a retry" if cause is None else describe_error(cause)
            return Verdict("nack", _delay_ms(error.after), reason, stack_trace=trace)
        self.log(ERROR, error, "delivery %d of event %d has failed", self.delivery.delivery, seq)
        return self.failed(describe_error(error))._replace(stack_trace=trace)

    def conflicted(self, message: str) -> Verdict:
        """A lost race is no error of the program, and needs no time to recover from."""
        reason = _reason(f"version conflict: {message}")
        self.log(INFO, None, "event %d has published nothing: %s", self.delivery.seq, reason)
        pause = _rules.pause_after_conflict(self.delivery.delivery, random.random())
        return Verdict("nack", _delay_ms(pause), reason)

    def failed(self, reason: str) -> Verdict:
        return Verdict("nack", reason=reason, back_off=True)
