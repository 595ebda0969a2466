"""The status of a job of `MemoryClient`, as a node reports it."""

from datetime import datetime, timezone
from typing import Any

from . import _rules
from ._memory_channel import Channel, Entry, Proxy, Stored
from ._results import JOB, PROGRESS, failure_reason

PHASES = {
    "in_flight": "running",
    "acked": "succeeded",
    "dead_lettered": "failed",
    "expired": "failed",
    "skipped": "cancelled",
}
REASONS = {
    "expired": "the job expired before a worker had finished it",
    "skipped": "the job was cancelled",
}
OPTIONAL = ("seq", "attempts", "reason", "ended_us", "result", "progress")


def find(proxy: Proxy, id: str, seq: int | None) -> list[Entry]:
    """Of the jobs with this id, the one with this sequence, or all pending ones, or the latest."""
    with_id = [entry for entry in proxy.entries.values() if entry.stored.attributes["id"] == id]
    named = [entry for entry in with_id if entry.stored.seq == seq]
    pending = [entry for entry in with_id if entry.stored.seq in proxy.pending]
    return named or pending or with_id[-1:]


def report(
    channel: str, id: str, found: list[Entry], results: Channel | None, now: float
) -> dict[str, Any]:
    """The answer for the latest job that `find` has found."""
    answer: dict[str, Any] = dict.fromkeys(OPTIONAL) | {"id": id, "phase": "unknown"}
    if not found:
        return answer | {"reason": "the channel has no job with this id"}
    entry = found[-1]
    seq = entry.stored.seq

    def last(subject: str, type: str) -> Stored | None:
        stored = results.kept(subject, now) if results else None
        if stored is None or _rules.is_of_earlier_job(stored.attributes.get(JOB), channel, seq):
            return None
        return stored if stored.attributes["type"] == type else None

    answer["seq"] = seq
    answer["phase"] = _phase(entry, now)
    answer["reason"] = REASONS.get(entry.state, entry.reason or None)
    if entry.state in ("waiting", "in_flight", "dead_lettered"):  # a node forgets those of others
        answer["attempts"] = entry.failures + (entry.state == "in_flight")
    if progress := last(_rules.progress_subject(id), PROGRESS):
        answer["progress"] = progress.listed()
    if entry.state == "dead_lettered":
        answer["ended_us"] = round(1000 * entry.settled)
    if entry.state != "acked":
        return answer
    own = f"{channel}/{seq}"  # a later job with the id may have failed
    subject = _rules.result_subject(id)
    if result := last(subject, _rules.RESULT):
        answer["result"] = result.listed()
        answer["ended_us"] = answer["result"]["accepted_us"]
    elif (failure := last(subject, _rules.FAILURE)) and failure.attributes.get(JOB, own) == own:
        listed = failure.listed()
        answer["phase"] = "failed"
        answer["reason"] = failure_reason(listed["event"].get("data"))
        answer["ended_us"] = listed["accepted_us"]
    return answer


def history(proxy: str, found: list[Entry]) -> list[dict[str, Any]]:
    """The attempts of the job that `report` is about."""
    return [
        note._asdict()
        | {"started": _date(note.started), "ended": _date(note.ended)}
        | {"proxy": proxy, "recorded": True}
        for entry in found[-1:]
        for note in entry.history
    ]


def _date(ms: float) -> str:
    return datetime.fromtimestamp(ms / 1000, timezone.utc).isoformat(timespec="milliseconds")


def _phase(entry: Entry, now: float) -> str:
    if entry.state != "waiting":
        return PHASES[entry.state]
    if entry.deliveries:  # also after a snooze
        return "retrying"
    return "delayed" if entry.due > now else "waiting"
