"""The exceptions that the client raises, and those that a handler raises to it."""

import math
from collections.abc import Sequence
from concurrent.futures import CancelledError
from datetime import timedelta
from typing import Any

# The API's limit for `Retry` and `Snooze`, in seconds.
PAUSE_MAX = 7 * 86_400


class AqueductError(Exception):
    """A request was refused, or could not be completed."""

    def __init__(
        self,
        code: str,
        message: str,
        hint: str = "",
        status: int | None = None,
        results: Sequence[Any] = (),
    ) -> None:
        super().__init__(code, message, hint)
        self.code = code
        """A stable name of the cause, such as `unknown_channel`."""
        self.message = message
        self.hint = hint
        """What to do about it. May be empty."""
        self.status = status
        """The HTTP status, if a node answered."""
        self.results = results
        """The outcome of each event of a batch that was taken in part."""
        self.quota: str | None = None
        """The name of the quota that has refused the request, if one has."""

    def __str__(self) -> str:
        return f"{self.message} ({self.code})" + (f"; {self.hint}" if self.hint else "")


class OutcomeUnknown(AqueductError):
    """A request may or may not have taken effect. `code` and `hint` are of its last attempt."""

    ids: Sequence[str] = ()
    """The ids of the events of a publish. Publish them again under these."""

    def __str__(self) -> str:
        return f"the outcome is unknown: {super().__str__()}"


class VersionConflict(AqueductError):
    """A key has another version than `expect`. Nothing was published."""

    version = 0
    """The version that the key has."""


class EventsMissing(AqueductError):
    """The list of a key's events may lack some. It is raised after the others were listed."""

    ranges: Sequence[tuple[int, int]] = ()
    """The first and the last sequence of each gap in the channel."""


class Closed(RuntimeError, CancelledError):
    """The client was closed before or during a call."""

    def __str__(self) -> str:
        return "the client is closed"


class JobFailed(Exception):
    """A job has ended without a result, and will not be tried again."""

    def __init__(self, id: str, reason: str) -> None:
        super().__init__(id, reason)
        self.id = id
        self.reason = reason

    def __str__(self) -> str:
        return f"job {self.id!r} has failed: {self.reason}"


class GiveUp(Exception):
    """Raised by a handler: the event becomes a dead letter, with this exception's text."""


class Retry(Exception):
    """Raised by a handler: the attempt has failed, and the next follows `after` seconds later."""

    def __init__(self, after: float | timedelta) -> None:
        super().__init__(after)
        self.after = seconds(after)


class Snooze(Exception):
    """Raised by a handler: the job comes again `after` seconds later, and no attempt has failed."""

    def __init__(self, after: float | timedelta) -> None:
        super().__init__(after)
        self.after = seconds(after)


def obeyable(error: BaseException) -> BaseException:
    """Gives a job up whose pause is too long, because any other verdict would run it too early."""
    if not isinstance(error, (Retry, Snooze)) or error.after <= PAUSE_MAX:
        return error
    refusal = GiveUp("a pause can last at most seven days; publish a job with a delay instead")
    refusal.__cause__ = error
    return refusal.with_traceback(error.__traceback__)


def seconds(duration: float | timedelta) -> float:
    """A duration that a program has given, in seconds."""
    if isinstance(duration, timedelta):
        return duration.total_seconds()
    if not hasattr(duration, "__float__") or math.isnan(duration):
        raise TypeError(f"give a number of seconds or a timedelta, not {duration!r}")
    return float(duration)
