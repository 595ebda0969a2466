"""Erases the events of a key, or those that pass a filter."""

from dataclasses import dataclass

from . import _json
from ._events import identifier
from ._session import Request, Session, route


@dataclass(frozen=True)
class Erased:
    """What `erase` has removed. The counts leave out a step whose answer was lost."""

    dry_run: bool
    """Whether the events were only counted."""
    erased: int
    """The number of the channel's events."""
    dead_letters: int
    forwarded: int
    """The copies in other channels, to which dead letters were forwarded or events moved."""
    results: int
    """The results, failures, progress and Django's records of the erased jobs."""
    schedules: tuple[str, ...]
    """The schedules that are removed, because their events match."""
    not_reached: tuple[str, ...]
    """The places that may have copies, and need an erasure of their own."""
    attempts: int = 0
    """The attempts from the history of the erased jobs."""


async def erase(
    session: Session,
    channel: str,
    key: str | None,
    filter: str | None,
    dry_run: bool | None,
    if_any: bool | None,
) -> Erased:
    """Sends the steps of an erasure. Each has the client's timeout, and can be repeated."""
    if (key is None) == (filter is None):
        raise TypeError("give either `key` or `filter`")
    path = f"{route(channel)}/events/erase"
    body = {
        "key": None if key is None else identifier("key", key),
        "filter": _json.plain(filter),
        "dry_run": bool(dry_run),
        "if_any": bool(if_any),
        "in_steps": True,
    }
    while True:
        answer = await session.call(Request("POST", path, "dry_run", _json.dumps(body).encode()))
        if "resume" not in answer:
            return Erased(
                dry_run=answer["dry_run"],
                erased=answer["erased"],
                dead_letters=answer["dead_letters"],
                forwarded=answer["forwarded"],
                results=answer["results"],
                schedules=tuple(answer["schedules"]),
                not_reached=tuple(answer["not_reached"]),
                attempts=answer.get("attempts", 0),
            )
        body["resume"] = answer["resume"]
