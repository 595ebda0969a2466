"""Defines channels and proxies, and reads a proxy's backlog."""

import math
import re
from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta
from enum import Enum
from typing import Any, NamedTuple

from . import _json
from ._errors import AqueductError
from ._session import Request, Session, route

Qos = Mapping[str, str | int | bool | timedelta | None]
Position = str | int | datetime | timedelta

MILLISECOND = timedelta(milliseconds=1)
# A node reads a bare number as milliseconds, where this package has seconds. Below these numbers,
# that loses events, ids or attempts.
BARE_TIME_MIN = {
    **dict.fromkeys(("ackwait", "redeliverydelay", "redeliverydelaymax"), 1000.0),
    **dict.fromkeys(
        ("timeout", "historyage", "retention", "keeplastage", "inactivityexpiry", "dedupwindow"),
        math.inf,
    ),
}


class Changes(NamedTuple):
    """What a call may do to a channel or a proxy that exists with other settings."""

    update: bool | None = False
    accept_losses: bool | None = False

    def path(self, path: str) -> str:
        """The path of a change. A node of release 0.6.0 would refuse the parameter."""
        return f"{path}?accept_losses=true" if self.accept_losses else path


class Backlog(NamedTuple):
    """The events of a proxy that are not settled."""

    ready: int
    """They wait for a worker, or for an earlier event of their key."""
    leased: int
    """A worker has them."""
    delayed: int
    """They wait for their start time, or for their next attempt."""


async def ensure_channel(session: Session, channel: str, qos: Qos | None, changes: Changes) -> None:
    """Creates a channel unless it exists."""
    given = present(qos)
    try:
        await _call(session, "PUT", route(channel), "id", {"qos": given})
    except AqueductError as error:
        if not (changes.update and error.code == "channel_exists"):
            raise
        await _call(session, "PATCH", changes.path(f"{route(channel)}/qos"), "cut", given)


async def ensure_proxy(
    session: Session, path: str, settings: Mapping[str, Any], changes: Changes
) -> None:
    """Creates a proxy unless it exists. `settings` has `qos`, `from`, `types` and `filter`."""
    qos = present(settings["qos"])
    types = type_list(settings["types"])
    filter = settings["filter"]
    start = position("start", settings["from"])
    update = bool(changes.update)
    differs = False
    try:
        wanted = {"qos": qos, "types": types, "filter": (filter or None) if update else filter}
        await _call(session, "PUT", path, "created", {"from": start, **wanted})
    except AqueductError as error:
        differs = update and error.code == "proxy_exists"
        if not differs:
            raise
    if differs and qos:
        await _call(session, "PATCH", changes.path(f"{path}/qos"), "cut", qos)
    # For a node, no types and no filter match any proxy.
    if update and settings["types"] is not None and (differs or not types):
        former = (await session.call(describe(path)))["types"]
        if set(former) != set(types):
            change = {"remove": former, "add": types}
            await _call(session, "PATCH", changes.path(f"{path}/types"), "cut", change)
    if differs and filter:
        await _call(session, "PUT", changes.path(f"{path}/filter"), "cut", {"filter": filter})
    elif update and filter == "" and (await session.call(describe(path)))["filter"]:
        await _call(session, "DELETE", f"{path}/filter", "cut", {})


def properties(report: Mapping[str, Any]) -> dict[str, Any]:
    """The values that are in effect, by name."""
    return {of["property"]: of["effective"] for of in report["properties"]}


def describe(path: str) -> Request:
    """The request for a report with properties."""
    return Request("GET", path, "properties")


def read_backlog(report: Mapping[str, Any]) -> Backlog:
    """The backlog in a proxy's report."""
    return Backlog(*(report["backlog"][name] for name in Backlog._fields))


def type_list(types: str | Sequence[str] | None) -> list[str]:
    """The option `types` as a list."""
    listed = [types] if isinstance(types, (str, Enum)) else types or ()
    return [_json.plain(name) for name in listed]


def position(option: str, value: Position | None) -> Any:
    """The option `start` or `until` as a node takes it."""
    if isinstance(value, datetime):
        if value.utcoffset() is None:
            raise TypeError(f"`{option}` must be a datetime with a time zone, not {value!r}")
        return value.isoformat()
    if isinstance(value, timedelta):
        if value > timedelta(0):
            raise ValueError(f"`{option}` must be a negative timedelta, which means that long ago")
        return f"-{_duration(-value)}"
    return _json.plain(value)


def _duration(value: timedelta) -> str:
    # It rounds up, because 0 turns many properties off.
    return f"{-(-value // MILLISECOND)}ms"


def plain_name(name: str) -> str:
    """A property's name in a form that is the same for `order_policy` and `OrderPolicy`."""
    return name.replace("_", "").replace("-", "").lower()


def present(qos: Qos | None) -> dict[str, str | int | bool]:
    """The given properties as a node takes them."""
    given = {
        name: _duration(value) if isinstance(value, timedelta) else value
        for name, value in dict(qos or {}).items()
        if value is not None
    }
    for name, value in given.items():
        text = str(value).strip()
        is_bare = re.fullmatch(r"\d+(\.\d+)?", text)
        if is_bare and 0 < float(text) < BARE_TIME_MIN.get(plain_name(name), 0):
            advice = f'write "{text}s" or "{text}ms", or give a timedelta'
            raise ValueError(f"{name}={text} has no unit: {advice}")
    return given


async def _call(session: Session, method: str, path: str, expect: str, body: Any) -> None:
    await session.call(Request(method, path, expect, _json.dumps(body).encode()))
