"""Asks the cluster what state a job is in."""

import time
from collections.abc import Container
from dataclasses import dataclass
from datetime import datetime
from typing import Any, NamedTuple
from urllib.parse import urlencode

from ._events import Event, read_event, read_time
from ._session import Session, proxy_route

ENDED = ("succeeded", "failed", "cancelled")


@dataclass(frozen=True)
class Attempt:
    """An attempt in the history of a job."""

    attempt: int
    """Its number, from 1."""
    proxy: str
    started: datetime | None
    ended: datetime | None
    worker: str | None
    error: str | None
    """`None` for the attempt that has succeeded."""
    recorded: bool
    """`False` if its note was lost, so that only its number and its proxy are known."""


class Status(NamedTuple):
    """The cluster's answer, with the stored events of the job's result and progress."""

    id: str
    phase: str
    seq: int | None
    attempts: int | None
    reason: str | None
    ended_at: datetime | None
    result: Event | None
    progress: Event | None
    history: tuple[Attempt, ...]
    history_error: str | None


async def ask(
    session: Session,
    channel: str,
    proxy: str,
    id: str,
    *,
    seq: int | None = None,
    subject: str | None = None,
    results: str | None = None,
    wait: float = 0.0,
    until: Container[str] = ENDED,
) -> Status:
    """The status once its phase is in `until`, or after `wait` seconds.

    With `results`, the request is refused unless the caller may read that channel.
    """
    path = f"{proxy_route(channel, proxy)}/jobs/status"
    options = {"id": id, "seq": seq, "subject": subject, "results": results}
    query = urlencode({name: value for name, value in options.items() if value is not None})
    end = time.monotonic() + wait
    while True:
        answer = await session.call_waiting(f"{path}?{query}", "phase", end)
        if answer and (answer["phase"] in until or time.monotonic() >= end):
            return _read(answer)


def _read(answer: dict[str, Any]) -> Status:
    return Status(
        answer["id"],
        answer["phase"],
        answer["seq"],
        answer["attempts"],
        answer["reason"],
        read_time(answer["ended_us"]),
        answer["result"] and read_event(answer["result"]),
        answer["progress"] and read_event(answer["progress"]),
        tuple(map(_read_attempt, answer.get("history") or ())),
        answer.get("history_error"),
    )


def _read_attempt(of: dict[str, Any]) -> Attempt:
    # Python 3.10 does not read the Z.
    started, ended = (
        of[name] and datetime.fromisoformat(of[name].replace("Z", "+00:00"))
        for name in ("started", "ended")
    )
    return Attempt(
        of["attempt"], of["proxy"], started, ended, of["worker"], of["error"], of["recorded"]
    )
