"""The status of a job of `MemoryClient`, as a node reports it."""

from typing import Any

from . import _rules
from ._memory_channel import Channel, Entry, Proxy, Stored
from ._results import JOB, PROGRESS, failure_reason, progress_subject

PHASES = {
    "in_flight": "running",
    "acked": "succeeded",
    "dead_lettered": "failed",
    "expired": "failed",
    "skipped": "cancelled",
}
OPTIONAL = ("seq", "attempts", "reason", "ended_us", "result", "progress")


def find(proxy: Proxy, id: str, seq: int | None) -> Entry | None:
    """Of the jobs with this id, the one with this sequence, or a pending one, or the latest."""

    def rank(entry: Entry) -> tuple[bool, bool, int]:
        return entry.stored.seq == seq, entry.stored.seq in proxy.pending, entry.stored.seq

    with_id = (entry for entry in proxy.entries.values() if entry.stored.attributes["id"] == id)
    return max(with_id, key=rank, default=None)


def report(
    channel: str, id: str, entry: Entry | None, results: Channel | None, now: float
) -> dict[str, Any]:
    """The answer for what `find` has found."""
    answer: dict[str, Any] = dict.fromkeys(OPTIONAL) | {"id": id, "phase": "unknown"}
    if entry is None:
        return answer
    seq = entry.stored.seq

    def last(subject: str, *types: str) -> Stored | None:
        stored = results.kept(subject, now) if results else None
        if stored is None or _rules.is_of_earlier_job(stored.attributes.get(JOB), channel, seq):
            return None
        return stored if stored.attributes["type"] in types else None

    answer["seq"] = seq
    answer["phase"] = _phase(entry, now)
    answer["attempts"] = entry.failures + (entry.state == "in_flight" or entry.had_last_attempt)
    answer["reason"] = entry.reason or None
    if progress := last(progress_subject(id), PROGRESS):
        answer["progress"] = progress.listed()
    if entry.state == "dead_lettered":
        answer["ended_us"] = round(1000 * entry.settled)
    elif entry.state == "acked" and (outcome := last(id, _rules.RESULT, _rules.FAILURE)):
        listed = outcome.listed()
        answer["ended_us"] = listed["accepted_us"]
        if outcome.attributes["type"] == _rules.RESULT:
            answer["result"] = listed
        else:
            answer["phase"] = "failed"
            answer["reason"] = failure_reason(listed["event"].get("data"))
    return answer


def _phase(entry: Entry, now: float) -> str:
    if entry.state != "waiting":
        return PHASES[entry.state]
    if entry.failures:
        return "retrying"
    return "delayed" if entry.due > now else "waiting"
