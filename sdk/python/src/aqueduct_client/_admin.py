"""Defines channels, proxies and schedules, and reads a proxy's backlog."""

from collections.abc import Mapping, Sequence
from enum import Enum
from typing import Any, NamedTuple

from . import _json
from ._errors import AqueductError
from ._events import EventOptions, NewEvent, encode
from ._session import Request, Session, route

Qos = Mapping[str, str | int | bool | None]


class Backlog(NamedTuple):
    """The events of a proxy that are not settled."""

    ready: int
    """They wait for a worker, or for an earlier event of their key."""
    leased: int
    """A worker has them."""
    delayed: int
    """They wait for their start time, or for their next attempt."""


async def ensure_channel(session: Session, channel: str, qos: Qos | None, update: bool) -> None:
    """Creates a channel unless it exists."""
    given = _present(qos)
    try:
        await _call(session, "PUT", route(channel), "id", {"qos": given})
    except AqueductError as error:
        if not (update and error.code == "channel_exists"):
            raise
        await _call(session, "PATCH", f"{route(channel)}/qos", "cut", given)


async def ensure_proxy(
    session: Session, path: str, settings: Mapping[str, Any], update: bool
) -> None:
    """Creates a proxy unless it exists. `settings` has `qos`, `from`, `types` and `filter`."""
    qos = _present(settings["qos"])
    types = type_list(settings["types"])
    filter = settings["filter"]
    differs = False
    try:
        wanted = {"qos": qos, "types": types, "filter": (filter or None) if update else filter}
        await _call(session, "PUT", path, "created", {**settings, **wanted})
    except AqueductError as error:
        if not (update and error.code == "proxy_exists"):
            raise
        differs = True
    if differs and qos:
        await _call(session, "PATCH", f"{path}/qos", "cut", qos)
    # For a node, no types and no filter match any proxy.
    if update and settings["types"] is not None and (differs or not types):
        former = (await session.call(describe(path)))["types"]
        await _call(session, "PATCH", f"{path}/types", "cut", {"remove": former, "add": types})
    if differs and filter:
        await _call(session, "PUT", f"{path}/filter", "cut", {"filter": filter})
    elif update and filter == "":
        await _call(session, "DELETE", f"{path}/filter", "cut", {})


def encode_template(data: Any, options: EventOptions, json_default: _json.Default | None) -> bytes:
    """The event of a schedule."""
    for name in ("id", "delay", "at"):
        if options.get(name) is not None:
            raise TypeError(f"a schedule takes no `{name}`: it gives each event an id and a time")
    fixed: EventOptions = {**options, "id": "template"}
    return encode(NewEvent(data, **fixed), json_default)


async def ensure_schedule(
    session: Session, path: str, settings: Mapping[str, Any], event: bytes
) -> None:
    """Creates or replaces a schedule. `settings` has `schedule`, `zone` and `no_overlap`."""
    given: dict[str, Any] = {**_present(settings), "event": _json.Text(event.decode())}
    if "zone" in given:
        given["zone"] = str(_json.plain(given["zone"]))  # the text of a `ZoneInfo` is its name
    body = _json.dumps(given).encode()
    await session.call(Request("PUT", path, "schedule", body, feature="schedules"))


async def remove_schedule(session: Session, path: str) -> None:
    """Removes a schedule if it exists."""
    try:
        await session.call(Request("DELETE", path, "schedule", feature="schedules"))
    except AqueductError as error:
        if error.code != "unknown_schedule":
            raise


def describe(path: str) -> Request:
    """The request for a proxy's report."""
    return Request("GET", path, "properties")


def read_backlog(report: Mapping[str, Any]) -> Backlog:
    """The backlog in a proxy's report."""
    if "backlog" not in report:  # the leader is of release 0.1.0
        return Backlog(report["pending"] - report["in_flight"], report["in_flight"], 0)
    return Backlog(*(report["backlog"][name] for name in Backlog._fields))


def type_list(types: str | Sequence[str] | None) -> list[str]:
    """The option `types` as a list."""
    listed = [types] if isinstance(types, (str, Enum)) else types or ()
    return [_json.plain(name) for name in listed]


def _present(qos: Qos | None) -> dict[str, str | int | bool]:
    return {name: value for name, value in dict(qos or {}).items() if value is not None}


async def _call(session: Session, method: str, path: str, expect: str, body: Any) -> None:
    await session.call(Request(method, path, expect, _json.dumps(body).encode()))
