"""A channel of `MemoryClient`, with its proxies. Times are in milliseconds."""

import base64
import math
import re
from collections import ChainMap
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from . import _json
from ._events import JSON_TYPES
from ._memory_qos import (
    DEFAULTS,
    backoff_ms,
    effective,
    key_interval_ms,
    lacking,
    milliseconds,
    refusal,
)

EVENT_BYTES_MAX = 1 << 20
# The history has so many first attempts of a job, and its last.
ATTEMPTS_NOTED = 100
# The attributes that may differ between an event and its repeat.
UNCOMPARED = (
    *("time", "datacontenttype", "traceparent", "tracestate"),
    *("aqpriority", "aqstartms", "aqtimeoutms"),
)


class Stored:
    """An event, which is checked as a node does."""

    def __init__(self, event: dict[str, Any], now: float, skipped: float) -> None:
        self.seq = 0
        self.is_erased = False
        self.accepted = now
        self.start = int(event["aqstartms"]) + skipped if "aqstartms" in event else -math.inf
        self.stop = now + event.get("aqtimeoutms", math.inf)
        self.attributes = {
            name: of for name, of in event.items() if name not in ("data", "data_base64")
        }
        self._check_attributes()
        media = event.get("datacontenttype", "").lower()
        is_json = media.partition(";")[0].strip().endswith(JSON_TYPES)
        if "data_base64" in event:
            self.body = base64.b64decode(event["data_base64"])
        elif isinstance(event["data"], str) and not is_json:
            self.body = event["data"].encode()
        else:
            self.body = _json.dumps(event["data"]).encode()
        if len(self.body) > EVENT_BYTES_MAX:
            raise refusal(413, "event_too_large", f"an event may have {EVENT_BYTES_MAX} bytes")
        self._text = _json.dumps(event)
        self.id = (self.attributes["source"], self.attributes["id"])

    def content(self) -> object:
        """What a repeat has in common with the event."""
        return self.body, {
            name: of for name, of in self.attributes.items() if name not in UNCOMPARED
        }

    def _check_attributes(self) -> None:
        if "aqstopms" in self.attributes:
            raise lacking("the attribute aqstopms")
        for name, value in self.attributes.items():
            if name in ("id", "source", "type", "subject"):
                is_valid = isinstance(value, str) and value != ""
            elif name == "aqpriority":
                is_valid = isinstance(value, int) and abs(value) <= 32767
            else:
                is_valid = isinstance(value, (str, int))
            if not is_valid or not re.fullmatch("[a-z0-9]+", name):
                raise refusal(400, "bad_request", f"the attribute {name}={value!r} is not valid")

    def listed(self) -> dict[str, Any]:
        """A copy, as the API lists it."""
        accepted_us = round(1000 * self.accepted)
        return {"seq": self.seq, "event": _json.loads(self._text), "accepted_us": accepted_us}


class Note(NamedTuple):
    """An attempt in the history of a job."""

    attempt: int
    started: float
    ended: float
    worker: str | None
    error: str | None


@dataclass
class Entry:
    """An event at a proxy."""

    stored: Stored
    due: float
    state: str = "waiting"
    deliveries: int = 0
    failures: int = 0
    reason: str = ""
    settled: float = 0
    """The time of its latest settlement."""
    started: float = 0
    """The time of its latest delivery."""
    worker: str | None = None
    history: list[Note] = field(default_factory=list)


@dataclass
class Proxy:
    """Its leases never end, because their worker cannot die without it."""

    qos: "ChainMap[str, Any]"
    types: list[str]
    entries: dict[int, Entry] = field(default_factory=dict)
    pending: dict[int, Entry] = field(default_factory=dict)
    served: dict[str, float] = field(default_factory=dict)
    """When each key last had a delivery under `rate_limit_per_key`."""

    def offer(self, stored: Stored) -> None:
        if not stored.is_erased and (not self.types or stored.attributes["type"] in self.types):
            self.entries[stored.seq] = Entry(stored, stored.start)
            self.pending[stored.seq] = self.entries[stored.seq]

    def expire(self, now: float) -> None:
        for seq, entry in list(self.pending.items()):
            if entry.state == "waiting" and entry.stored.stop <= now:
                self.end(seq, "expired", "The event has expired.")

    def end(self, seq: int, state: str, reason: str = "") -> None:
        entry = self.pending.pop(seq)
        entry.state = state
        entry.reason = reason

    def backlog(self, now: float) -> dict[str, int]:
        due = [entry.due <= now for entry in self.pending.values() if entry.state == "waiting"]
        return {
            "ready": sum(due),
            "leased": len(self.pending) - len(due),
            "delayed": due.count(False),
        }

    def due(self, entry: Entry) -> float:
        """When both the event and the rate of its key allow a delivery."""
        served = self.served.get(entry.stored.attributes.get("partitionkey", ""))
        return entry.due if served is None else max(entry.due, served + key_interval_ms(self.qos))

    def deliverable(self, now: float) -> list[Entry]:
        """The events that a pull could get, in their order."""
        waiting = [of for of in self.pending.values() if of.state == "waiting"]
        ready = [of for of in waiting if self.due(of) <= now]
        order = self.qos["order_policy"]
        if order == "priority" or (order == "any" and not self.qos["order_by_key"]):
            ready.sort(key=lambda entry: -entry.stored.attributes.get("aqpriority", 0))
        if not self.qos["order_by_key"]:
            return ready
        holders = {_key(entry): entry for entry in self.pending.values() if entry.deliveries}
        return [entry for entry in ready if holders.setdefault(_key(entry), entry) is entry]

    def pull(self, count: int, worker: str | None, now: float) -> list[dict[str, Any]]:
        pulled: list[dict[str, Any]] = []
        for entry in self.deliverable(now):
            if len(pulled) == count:
                break
            if self.due(entry) > now:
                continue
            if key_interval_ms(self.qos) and (key := entry.stored.attributes.get("partitionkey")):
                self.served[key] = now
            entry.state = "in_flight"
            entry.deliveries += 1
            entry.started = now
            entry.worker = worker
            lease = {
                "token": f"{entry.stored.seq}-{entry.deliveries}",
                "delivery": entry.deliveries,
                "maybe_redelivered": entry.deliveries > 1,
                "body_base64": base64.b64encode(entry.stored.body),
            }
            pulled.append(entry.stored.listed() | lease)
        return pulled

    def is_pending(self, token: str) -> bool:
        return _seq(token) in self.pending

    def cancel(self, seq: int) -> dict[str, Any]:
        if seq not in self.pending:
            return {"seq": seq, "was": "ended"}
        was = "running" if self.pending[seq].state == "in_flight" else "waiting"
        self.end(seq, "skipped", "The job was cancelled.")
        return {"seq": seq, "was": was}

    def settle(self, action: str, token: str, options: dict[str, Any], now: float) -> None:
        seq = _seq(token)
        entry = self.pending.get(seq)
        if entry is None:  # it was cancelled
            return
        entry.settled = now
        if action in ("nack", "give_up"):
            entry.reason = options.get("reason", "no reason given")
            entry.failures += 1
        qos = effective(self.qos)
        limit = qos["max_deliveries"]
        if action == "ack":
            self.end(seq, "acked")
        elif action == "give_up":
            self.end(seq, "dead_lettered", f"terminated by consumer: {entry.reason}")
        elif 0 < limit <= entry.failures:
            self.end(seq, "dead_lettered", f"max deliveries ({limit}) reached: {entry.reason}")
        else:
            entry.state = "waiting"
            entry.due = now + options.get("delay_ms", 0)
            if action == "nack" and options.get("back_off", "delay_ms" not in options):
                entry.due = now + backoff_ms(qos, entry.failures)
        if qos["job_history"] and entry.failures and action in ("ack", "nack", "give_up"):
            attempt = entry.failures + (action == "ack")
            error = None if action == "ack" else options.get("reason", "no reason given")
            if attempt <= ATTEMPTS_NOTED or seq not in self.pending:
                entry.history.append(Note(attempt, entry.started, now, entry.worker, error))


def check_repeat(stored: Stored, first: Stored | None) -> None:
    """Refuses another event under a known id."""
    if first and first.content() != stored.content():
        owner = f"event {first.seq}, which was accepted" if first.seq else "an earlier event"
        raise refusal(409, "id_conflict", f"the id belongs to {owner} with other content")


def _seq(token: str) -> int:
    return int(token.partition("-")[0])


def _key(entry: Entry) -> object:
    return entry.stored.attributes.get("partitionkey") or entry.stored.seq


class Channel:
    """It retains all of its events, unless they are erased."""

    def __init__(self, qos: dict[str, Any]) -> None:
        self.qos = ChainMap(qos, DEFAULTS)
        self.events: list[Stored] = []
        self.proxies: dict[str, Proxy] = {}
        self._last: dict[str, Stored] = {}
        self._ids: dict[tuple[str, str], Stored] = {}

    def retained(self) -> list[Stored]:
        return [stored for stored in self.events if not stored.is_erased]

    def of_key(self, key: str) -> list[Stored]:
        return [of for of in self.retained() if of.attributes.get("partitionkey") == key]

    def erase(self, events: list[Stored]) -> None:
        for stored in events:
            stored.is_erased = True
            for proxy in self.proxies.values():
                proxy.pending.pop(stored.seq, None)
                proxy.entries.pop(stored.seq, None)

    def original(self, stored: Stored) -> Stored | None:
        """The event that still has this one's id."""
        first = self._ids.get(stored.id)
        return (
            first if first and stored.accepted < first.accepted + self.qos["dedup_window"] else None
        )

    def free_id(self, stored: Stored) -> None:
        """Lets a cancelled job be enqueued again."""
        if self._ids.get(stored.id) is stored:
            del self._ids[stored.id]

    def accept(self, stored: Stored) -> dict[str, Any]:
        if first := self.original(stored):
            return {"seq": first.seq, "duplicate": True}
        self._ids[stored.id] = stored
        self.events.append(stored)
        stored.seq = len(self.events)
        if self.qos["keep_last"] and "subject" in stored.attributes:
            self._last[stored.attributes["subject"]] = stored
        for proxy in self.proxies.values():
            proxy.offer(stored)
        return {"seq": stored.seq, "duplicate": False}

    def events_from(self, start: str, now: float) -> list[Stored]:
        if not start:  # events wait for the first proxy
            return [] if self.proxies or self.qos["history_events"] == 0 else self.events
        if start != "new" and self.events and self.qos["history_events"] == 0:
            raise lacking("a start in the past with history_events=0")
        if start in ("new", "all"):
            return self.events if start == "all" else []
        if start.isdecimal():
            return [stored for stored in self.events if stored.seq >= int(start)]
        if last := re.fullmatch(r"last:(\d+)", start):
            return [
                stored for stored in self.events if stored.seq > len(self.events) - int(last[1])
            ]
        if ago := re.fullmatch("-(.*[a-z])", start):
            since = now - milliseconds(ago[1])
            return [stored for stored in self.events if stored.accepted >= since]
        raise lacking(f"the start {start!r}")

    def kept(self, subject: str, now: float) -> Stored | None:
        """The subject's last event, unless it has expired."""
        stored = self._last.get(subject)
        if stored and stored.is_erased:
            return None
        age_max = self.qos["keep_last_age"] or math.inf
        return stored if stored and now - stored.accepted <= age_max else None

    def last(self, subject: str, after: int, now: float) -> dict[str, Any]:
        if not self.qos["keep_last"]:
            raise refusal(400, "bad_request", "the channel does not have keep_last=true")
        stored = self.kept(subject, now)
        if stored is None or stored.seq <= after:
            raise refusal(404, "not_found", f"the subject {subject!r} has no last event")
        return stored.listed()

    def explain(self, query: dict[str, str]) -> dict[str, Any]:
        with_id = (of.seq for of in self.retained() if of.attributes["id"] == query["id"])
        seq = int(query["seq"]) if "seq" in query else next(with_id, 0)
        if not seq:
            raise refusal(400, "bad_request", "the channel has no event with this id")
        proxies = [of for name, of in self.proxies.items() if query.get("proxy", name) == name]
        entries = [proxy.entries[seq] for proxy in proxies if seq in proxy.entries]
        states = [
            {"state": of.state, "reason": of.reason or f"It is {of.state}."} for of in entries
        ]
        return {"seq": seq, "proxies": states}
