"""Reads the events and the version of a key."""

from typing import Any
from urllib.parse import quote

from ._errors import EventsMissing
from ._events import EVENTS_MAX, Event, identifier, read_event
from ._session import Request, Session, route


def _path(channel: str, key: str) -> str:
    text = None if key is None else identifier("key", key)
    if not text or text in (".", ".."):
        raise ValueError(f"the key {text!r} cannot be part of a URL")
    return f"{route(channel)}/keys/{quote(text, safe='')}"


async def _page(session: Session, path: str) -> Any:
    return await session.call(Request("GET", path, "version"))


async def version(session: Session, channel: str, key: str) -> int:
    """The sequence of the key's last event, or 0."""
    return int((await _page(session, f"{_path(channel, key)}?from=new"))["version"])


def _events_missing(ranges: list[tuple[int, int]]) -> EventsMissing:
    more = " and later ones" if len(ranges) > 1 else ""
    first, last = ranges[0]
    error = EventsMissing(
        "events_missing",
        f"the key may lack events: the channel is missing events {first} to {last}{more}",
        "they were given up as lost, or have left the history",
    )
    error.ranges = ranges
    return error


class Pages:
    """The position in a list of a key's events."""

    def __init__(self, channel: str, key: str, after: int | None) -> None:
        self._path = f"{_path(channel, key)}?max={EVENTS_MAX}"
        self._from = after + 1 if after else "all"
        self._is_listed = False
        self._missing: list[tuple[int, int]] = []
        # The sequence from which the next page must be whole.
        self._due = after + 1 if after else None

    @property
    def has_more(self) -> bool:
        """Whether `next` has a page to return, or missing events to report."""
        return not self._is_listed or bool(self._missing)

    async def next(self, session: Session) -> list[Event]:
        if self._is_listed:
            raise _events_missing(self._missing)
        page = await _page(session, f"{self._path}&from={self._from}")
        self._from = page["next"]
        self._is_listed = page["next"] >= page["end"]
        start = page.get("history_start", 0)
        if self._due is not None and self._due < start:
            self._missing.append((self._due, start - 1))
        self._missing += [(lost["first"], lost["last"]) for lost in page.get("lost", ())]
        self._due = page["next"] if start <= page["next"] else None
        return [read_event(listed) for listed in page["events"]]
