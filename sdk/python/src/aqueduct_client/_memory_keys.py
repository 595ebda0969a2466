"""The versions and the erasure of keys in `MemoryClient`."""

from typing import Any

from ._errors import VersionConflict
from ._memory_channel import Channel, Stored
from ._memory_qos import lacking, refusal
from ._nodes import Cause, Failure


def page(channel: Channel, key: str, start: str) -> dict[str, Any]:
    """All events of a key from `start` on, with its version."""
    if not channel.qos["index_keys"]:
        raise refusal(400, "bad_request", "the channel does not have index_keys=true")
    events = channel.of_key(key)
    end = len(channel.events) + 1
    first = {"all": 1, "new": end}.get(start) or int(start)
    return {
        "events": [stored.listed() for stored in events if stored.seq >= first],
        "version": events[-1].seq if events else 0,
        "next": end,
        "end": end,
    }


def check_order(checked: list[tuple[Channel, Stored]], position: int) -> None:
    """Refuses an expectation that an earlier event of the same transaction makes false."""
    keys = [(channel, of.attributes.get("partitionkey")) for channel, of in checked[: position + 1]]
    if keys[-1] in keys[:-1]:
        raise refusal(400, "bad_request", "only the first event of each key can expect a version")


def check_version(channel: Channel, stored: Stored, expect: int, position: int) -> None:
    """Refuses the event at this position of a transaction unless its key has the version."""
    if not (key := stored.attributes.get("partitionkey")):
        raise refusal(400, "bad_request", "an event that expects a version needs a key")
    version = page(channel, key, "new")["version"]
    if not channel.qos["retention"]:
        raise refusal(400, "bad_request", "an expected version needs a retention")
    if version != expect:
        message = f"publish[{position}]: the key has version {version}, and {expect} was expected"
        conflict = VersionConflict("version_conflict", message, "", 409)
        conflict.version = version
        raise Failure(Cause.REFUSED, conflict)


def erase(channel: Channel, results: Channel | None, body: Any) -> dict[str, Any]:
    """Erases a key's events with their dead letters, and what their jobs have stored."""
    if body["key"] is None:
        raise lacking("filters")
    events = channel.of_key(body["key"])
    entries = [proxy.entries.get(of.seq) for proxy in channel.proxies.values() for of in events]
    outcomes = results.of_key(body["key"]) if results else []
    if not body["dry_run"]:
        channel.erase(events)
        if results:
            results.erase(outcomes)
    return {
        "dry_run": body["dry_run"],
        "erased": len(events),
        "dead_letters": sum(entry.state == "dead_lettered" for entry in entries if entry),
        "forwarded": 0,
        "results": len(outcomes),
        "attempts": sum(len(entry.history) for entry in entries if entry),
        "schedules": [],
        "not_reached": [],
    }
