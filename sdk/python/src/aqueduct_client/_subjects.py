"""Reads, lists and cancels the last event of a subject."""

import time
import uuid
from collections.abc import Sequence
from datetime import timedelta
from typing import NamedTuple
from urllib.parse import quote, urlencode

from . import _json
from ._admin import type_list
from ._errors import AqueductError, seconds
from ._events import EVENTS_MAX, Event, read_event
from ._session import Request, Session, route


class Cancellation(NamedTuple):
    """What `cancel` has found. It finds nothing if a failover made it repeat its request."""

    cancelled: int | None
    """The sequence of the event that was cancelled, or of the newest of several."""
    forgotten: int | None
    """The sequence of the event that is no longer the subject's last."""
    may_have_been_delivered: bool
    """Whether a consumer may have got the cancelled event all the same."""
    pending: tuple[int, ...] = ()
    """The sequences of the subject's events that are still pending."""


def _path(channel: str, subject: str) -> str:
    value = _json.plain(subject)
    if not isinstance(value, (str, int, uuid.UUID)) or isinstance(value, bool):
        raise TypeError(f"a subject must be text, not {subject!r}")
    if value in ("", ".", ".."):
        raise ValueError(f"the subject {value!r} cannot be part of a URL: choose another")
    return f"{route(channel)}/subjects/{quote(str(value), safe='')}"


async def cancel(session: Session, channel: str, subject: str, pending: bool) -> Cancellation:
    """Cancels the subject's delayed event, and forgets its last one."""
    body = b'{"pending":true}' if pending else b""
    request = Request("DELETE", _path(channel, subject), "cancelled", body)
    answer = await session.call(request)
    return Cancellation(
        answer["cancelled"],
        answer["forgotten"],
        answer["may_have_been_delivered"],
        tuple(answer.get("pending", ())),
    )


async def last(
    session: Session, channel: str, subject: str, wait: float | timedelta | None, after: int | None
) -> Event | None:
    """The subject's last event, as soon as it has one."""
    target = f"{_path(channel, subject)}?{urlencode({'after': after or 0})}"
    end = time.monotonic() + (0 if wait is None else seconds(wait))
    while True:
        try:
            if answer := await session.call_waiting(target, "event", end):
                return read_event(answer)
        except AqueductError as error:
            if error.code != "not_found":
                raise
        if time.monotonic() >= end:
            return None


class Pages:
    """The position in a list of a channel's last events."""

    def __init__(self, channel: str, types: str | Sequence[str] | None, filter: str | None) -> None:
        query = {"max": EVENTS_MAX, "type": type_list(types), "filter": _json.plain(filter) or ""}
        self._path = f"{route(channel)}/subjects?{urlencode(query, doseq=True)}"
        self._from = "all"
        self.has_more = True

    async def next(self, session: Session) -> list[Event]:
        path = f"{self._path}&from={self._from}"
        page = await session.call(Request("GET", path, "events"))
        if damaged := page.get("unreadable"):
            message = f"event {damaged[0]} is damaged"
            raise AqueductError("storage_failed", message, "try again after its repair")
        if page.get("filter_errors"):
            message = "the filter has failed for some subjects"
            session.nodes.warn({"message": message, "hint": "they are not listed"})
        self._from = page["next"]
        self.has_more = page["next"] < page["end"]
        return [read_event(listed) for listed in page["events"]]
