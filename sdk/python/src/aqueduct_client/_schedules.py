"""Defines, lists, pauses and runs schedules."""

import base64
import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from . import _json
from ._errors import AqueductError, seconds
from ._events import SOURCE, EventOptions, NewEvent, encode
from ._nodes import Cause, Failure
from ._session import Request, Session, route


@dataclass(frozen=True, kw_only=True)
class Schedule:
    """A schedule of a channel."""

    name: str
    schedule: str
    zone: str
    no_overlap: bool
    deadline: float | None
    """In seconds."""
    paused: bool
    next: tuple[datetime, ...]
    """Its next few times."""
    fired: int
    missed: int
    overlapped: int
    """How many times were skipped because of `no_overlap`."""
    last_seq: int | None
    """The event of the last time that fired."""


def encode_template(data: Any, options: EventOptions, json_default: _json.Default | None) -> bytes:
    """The event of a schedule."""
    for name in ("id", "delay", "at"):
        if options.get(name) is not None:
            raise TypeError(f"a schedule takes no `{name}`: it gives each event an id and a time")
    fixed: EventOptions = {**options, "id": "template"}
    return encode(NewEvent(data, **fixed), json_default, is_traced=False)


async def ensure_schedule(
    session: Session, path: str, settings: Mapping[str, Any], event: bytes
) -> None:
    """Creates or replaces a schedule. `settings` has the arguments that are not of its event."""
    given = {name: value for name, value in settings.items() if value is not None}
    if "deadline" in given:
        given["deadline_ms"] = round(1000 * seconds(given.pop("deadline")))
    if "zone" in given:
        given["zone"] = str(_json.plain(given["zone"]))  # the text of a `ZoneInfo` is its name
    body = _json.dumps(given | {"event": _json.Text(event.decode())}).encode()
    try:
        await session.call(Request("PUT", path, "schedule", body))
    except AqueductError as error:
        found = await _read_instead(session, error, path)
        if differences := _differences(_json.loads(body.decode()), found):
            error.hint = f"the schedule exists, but differs in {', '.join(differences)}"
            raise


async def _read_instead(session: Session, refusal: AqueductError, path: str) -> Any:
    """Reads the schedule that the caller had no right to set. Otherwise it raises `refusal`."""
    if refusal.code == "not_allowed":
        try:
            return await session.call(Request("GET", path, "schedule"))
        except AqueductError as error:
            if error.status not in (403, 404):
                raise
    raise refusal


def _differences(given: dict[str, Any], found: dict[str, Any]) -> list[str]:
    """Compares a request with a report, which has the event only if the caller may read it."""
    wanted: dict[str, Any] = {"zone": "UTC", "no_overlap": False, "deadline_ms": None} | given
    event = wanted.pop("event")
    if prefix := re.match(r"\s*(?:CRON_)?TZ=(\S+)\s+", wanted["schedule"]):
        wanted["zone"] = given.get("zone", prefix[1].strip("'\""))
        wanted["schedule"] = wanted["schedule"][prefix.end() :]
    wanted["schedule"] = " ".join(wanted["schedule"].split())
    if wanted["zone"].lower() == found["zone"].lower():
        del wanted["zone"]
    if "event" in found and event["source"] == SOURCE:  # a node puts the channel's in its place
        event["source"] = found["event"]["source"]
    names = [name for name, value in wanted.items() if found.get(name) != value]
    if "event" in found and _content(event) != _content(found["event"]):
        names.append("its event")
    return names


def _content(event: Mapping[str, Any]) -> dict[str, Any]:
    """A CloudEvent without what a node sets, and with one form for each way to write a value."""
    data = event.get("data")
    if "data_base64" in event:
        data = base64.b64decode(event["data_base64"]).decode(errors="surrogateescape")
        with suppress(ValueError):
            data = _json.loads(data) if "json" in event.get("datacontenttype", "") else data
    ignored = ("id", "time", "data", "data_base64")
    attributes = {name: str(value) for name, value in event.items() if name not in ignored}
    return {"aqpriority": "0"} | attributes | {"data": None if data == "" else data}


async def remove_schedule(session: Session, path: str) -> None:
    """Removes a schedule if it exists."""
    try:
        await session.call(Request("DELETE", path, "schedule"))
    except AqueductError as error:
        if error.code != "unknown_schedule":
            raise


async def schedules(session: Session, channel: str) -> list[Schedule]:
    """The schedules of a channel."""
    request = Request("GET", f"{route(channel)}/schedules", "schedules")
    return [_read(report) for report in (await session.call(request))["schedules"]]


def _read(report: Mapping[str, Any]) -> Schedule:
    fields: dict[str, Any] = {name: report.get(name) for name in Schedule.__annotations__}
    fields["deadline"] = report["deadline_ms"] / 1000 if report.get("deadline_ms") else None
    fields["next"] = tuple(
        datetime.fromisoformat(at.replace("Z", "+00:00")) for at in report["next"]
    )
    return Schedule(**fields)


async def switch(session: Session, path: str, action: str) -> None:
    """Pauses or resumes a schedule."""
    await session.call(Request("POST", f"{path}/{action}", "schedule"))


async def run(session: Session, path: str) -> int:
    """Publishes a schedule's event now, and returns its sequence."""
    request = Request("POST", f"{path}/run", "last_run_seq")

    async def attempt(deadline: float) -> int:
        try:
            return int((await session.attempt(request, deadline))["last_run_seq"])
        except Failure as failure:
            if failure.may_have_effect:  # a repeat would publish a second event
                failure.cause = Cause.REFUSED
            raise

    return await session.repeat(attempt)
