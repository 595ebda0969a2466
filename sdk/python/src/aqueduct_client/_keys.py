"""Reads the events and the version of a key."""

from typing import Any
from urllib.parse import quote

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


class Pages:
    """The position in a list of a key's events."""

    def __init__(self, channel: str, key: str, after: int | None) -> None:
        self._path = f"{_path(channel, key)}?max={EVENTS_MAX}"
        self._from = after + 1 if after else "all"
        self.has_more = True

    async def next(self, session: Session) -> list[Event]:
        page = await _page(session, f"{self._path}&from={self._from}")
        self._from = page["next"]
        self.has_more = page["next"] < page["end"]
        return [read_event(listed) for listed in page["events"]]
