"""The decisions of a worker, which all languages share. Times are in seconds.

There is no I/O and no clock here. `sdk/cases/workers.json` has the cases of these functions.
"""

import math
from collections.abc import Sequence
from typing import Literal, NamedTuple

Interruption = Literal["cancelled", "lease_lost", "timeout", "stop"]
RequestEnding = Literal["refused", "full", "unavailable", "caller_deadline", "unwanted"]
Step = Literal["start", "wait", "give_back"]

# A suspect does not wait for a job that is older than this.
PATIENCE = 5.0
# It is then snoozed for so long, or each pull would bring it in place of other events.
GIVE_BACK = 5.0
# A running suspect stops other jobs for this long, and other suspects for that long.
ALONE = 10.0
APART = 300.0
# A suspect that was first given back so long ago runs beside jobs that are so old.
HUNG = 60.0
# A refused renewal tells of a cancellation, which must reach its handler within five seconds.
INTERRUPT_RENEWAL = 3.0
# How long a stopping worker waits for a handler that it has interrupted.
INTERRUPTION_GRACE = 3.0
# How long a stopping worker repeats its unanswered pull, to give that pull's jobs back.
LAST_PULL_TIMEOUT = 5.0
# A job of an unknown type waits ten minutes for a worker of a newer version of the program.
UNKNOWN_TYPE_SNOOZE = 10.0
UNKNOWN_TYPE_DELIVERIES = 60
# The limits of the pauses after a job's first conflict of versions, and after any.
CONFLICT_PAUSE = 0.05
CONFLICT_PAUSE_MAX = 30.0

RESULT = "aqueduct.result"
FAILURE = "aqueduct.failure"

JOB_TIMEOUT = 1800.0

QUEUE_PROXY = "workers"
QUEUE_QOS: dict[str, str | int] = {"max_deliveries": 25, "redelivery_delay_max": "1h"}
QUEUE_STOP_TIMEOUT = 25.0

VERDICTS = {"success": "ack", "error": "back_off"}


class Running(NamedTuple):
    """A job that has started, and whose verdict is not confirmed."""

    age: float
    is_suspect: bool


def _youngest_suspect(running: Sequence[Running]) -> float:
    return min((job.age for job in running if job.is_suspect), default=math.inf)


def suspect_step(running: Sequence[Running], given_back: float | None) -> Step:
    """What becomes of a waiting suspect, which was first given back so long ago."""
    if not running:
        return "start"
    if given_back is not None and given_back >= HUNG and _youngest_suspect(running) >= APART:
        return "start" if min(job.age for job in running) >= HUNG else "wait"
    return "wait" if max(job.age for job in running) < PATIENCE else "give_back"


def may_pull(running: Sequence[Running], step: Step | None) -> bool:
    """Whether other jobs may start. `step` is that of a waiting suspect."""
    return step in (None, "give_back") and _youngest_suspect(running) >= ALONE


def renewal_interval(lease: float, interrupt: bool) -> float:
    """The time between the renewals of a lease of this length."""
    return min(lease / 4, INTERRUPT_RENEWAL if interrupt else math.inf)


def after_renewal(
    code: str | None, is_retryable: bool
) -> Literal["keep", "repeat", "cancelled", "lease_lost"]:
    """What a renewal's error code means for its job."""
    if code is None:
        return "keep"
    if is_retryable:
        return "repeat"
    return "cancelled" if code == "already_settled" else "lease_lost"


def exceeded_limit(
    age: float, job_timeout: float | None, stopping: float | None, stop_timeout: float | None
) -> Interruption | None:
    """The interruption that is due for a job, if the worker has been `stopping` for so long."""
    if job_timeout is not None and age >= job_timeout:
        return "timeout"
    if stopping is not None and stop_timeout is not None and stopping >= stop_timeout:
        return "stop"
    return None


def verdict(ending: str, interruption: Interruption | None) -> str | None:
    """What the worker sends for a job whose handler has this ending, if anything."""
    if interruption is None:
        return VERDICTS.get(ending, ending)
    return {"timeout": "back_off", "stop": "release"}.get(interruption)


def repeats_settlement(stopping: float | None, timeout: float) -> bool:
    """Whether an unanswered settlement goes on, if the worker has been `stopping` for so long."""
    return stopping is None or stopping < timeout


def leaves_node(ending: RequestEnding) -> bool:
    """Whether the client moves on to the next node after a request with this ending."""
    # Otherwise callers with short deadlines of their own would never leave a node that hangs.
    return ending in ("unavailable", "caller_deadline")


def snooze_of_unknown_type(delivery: int) -> float | None:
    """How long a job without a handler is snoozed. With `None`, its attempt fails."""
    return UNKNOWN_TYPE_SNOOZE if delivery <= UNKNOWN_TYPE_DELIVERIES else None


def pause_after_conflict(delivery: int, chance: float) -> float:
    """The pause of a job whose expected version was out of date.

    `chance` is a random number from 0 to 1, which keeps the losers of a race from meeting again.
    """
    doubled = math.ldexp(CONFLICT_PAUSE, min(delivery - 1, 32))
    return min(doubled, CONFLICT_PAUSE_MAX) * (1 + chance) / 2


def is_of_earlier_job(of: object, channel: str | None, seq: int | None) -> bool:
    """Whether a stored event names a job that had the same id before this one."""
    named_channel, _, named_seq = str(of).rpartition("/")
    is_comparable = named_channel == channel and named_seq.isdecimal()
    return seq is not None and is_comparable and int(named_seq) < seq


def result_subject(id: str) -> str:
    """A job's id with each `.progress` at its end doubled, which is the subject of no progress."""
    rest = id
    while rest.endswith(".progress"):
        rest = rest.removesuffix(".progress")
    return id + id[len(rest) :]


def progress_subject(id: str) -> str:
    return f"{result_subject(id)}.progress"


def counts_as_result(type: str, of: object, channel: str | None, seq: int | None) -> bool:
    """Whether a stored event, which names the job that it is `of`, is this job's outcome."""
    return type in (RESULT, FAILURE) and not is_of_earlier_job(of, channel, seq)
