"""Events as a program sees them, to and from the JSON format of CloudEvents."""

import base64
import inspect
import re
import threading
import time
import uuid
from collections.abc import Callable, Iterator, Mapping
from contextvars import ContextVar
from dataclasses import KW_ONLY, InitVar, dataclass, field
from datetime import datetime, timedelta, timezone
from enum import Enum
from numbers import Number
from typing import Any, TypedDict

from typing_extensions import Unpack

from . import _json, _mistakes, _telemetry
from ._errors import seconds
from ._rules import Interruption

SOURCE = "aqueduct-client"
JSON_TYPES = ("/json", "+json")
BYTES = (bytes, bytearray, memoryview)
# In the text of an object that has none of its own. A later object may get the same address.
ADDRESS = re.compile(" at 0x[0-9a-fA-F]+>")
IN_HANDLER = ContextVar("aqueduct_in_handler", default=False)
WORKERS: set[object] = set()
"""The workers that run in this process."""
# A longer delay is a Unix time by mistake, and an earlier Unix time is long past.
UNIX_TIME_MIN = 1e9
EPOCH = datetime.fromtimestamp(0, timezone.utc)
# The API's limits on a request.
EVENTS_MAX = 1000
REQUEST_BYTES_MAX = 16 << 20


class EventOptions(TypedDict, total=False):
    """The fields of `NewEvent` besides its data. `None` means absent."""

    type: str | None
    id: str | None
    source: str | None
    subject: str | None
    key: str | None
    priority: int | None
    delay: float | timedelta | None
    at: datetime | None
    expires_in: float | timedelta | None
    content_type: str | None
    attributes: Mapping[str, str | int | bool | None] | None


OPTIONS = EventOptions.__annotations__.keys()
DEFAULTS = dict.fromkeys(("data", *OPTIONS)) | {"type": "event", "source": SOURCE}


def _looks_like_options(data: object) -> bool:
    if not isinstance(data, dict) or not data.keys() <= DEFAULTS.keys():
        return False
    return "delay" in data or "expires_in" in data or ("data" in data and len(data) > 1)


@dataclass(frozen=True, init=False)
class NewEvent:
    """An event to publish. Its `data` goes as it is if it is bytes or text, and else as JSON."""

    # The slot keeps the mark out of `vars`, which has exactly the fields.
    __slots__ = ("__dict__", "__weakref__", "_has_random_id")

    data: Any
    _: KW_ONLY
    type: str = "event"
    id: str = field(default_factory=lambda: str(uuid.uuid4()))
    """With `source`, it decides what is a repeat. Give your own if you may publish again."""
    source: str = SOURCE
    subject: str | None = None
    key: str | None = None
    """The key, which groups events for order, fairness and lookups."""
    priority: int | None = None
    delay: float | timedelta | None = None
    """It is not delivered for so many seconds, by this machine's clock."""
    at: datetime | None = None
    """It is not delivered before this time, which needs a time zone."""
    expires_in: float | timedelta | None = None
    """It expires so many seconds after the channel has accepted it."""
    content_type: str | None = None
    attributes: Mapping[str, str | int | bool] | None = None
    """Further attributes for filters. Names have lower-case letters and digits."""

    def __init__(self, data: Any, **options: Unpack[EventOptions]) -> None:
        if unknown := options.keys() - OPTIONS:
            raise TypeError(f"{min(unknown)!r} is no option; an event has {', '.join(OPTIONS)}")
        if not options and _looks_like_options(data):
            message = (
                f"the data looks like options ({', '.join(data)}), which have no effect there; "
                "pass them as keyword arguments, or give the event a `type` if they are data"
            )
            # Ordinary data may have either, as a train's delay or an envelope does.
            if "data" in data and ("delay" in data or "expires_in" in data):
                raise TypeError(message)
            _mistakes.warn(message)
        fields = vars(self)
        fields.update(DEFAULTS, data=data)
        for name, value in options.items():
            if value is not None:
                fields[name] = value
        if fields["id"] is None:
            fields["id"] = str(uuid.uuid4())
            object.__setattr__(self, "_has_random_id", True)

    # By themselves, `copy` and `pickle` cannot set a slot of a frozen class.
    def __getstate__(self) -> dict[str, Any]:
        return vars(self) | ({"_has_random_id": True} if hasattr(self, "_has_random_id") else {})

    def __setstate__(self, state: dict[str, Any]) -> None:
        for name, value in state.items():
            object.__setattr__(self, name, value)


@dataclass(frozen=True)
class Accepted:
    """An event that is on the synced disks of a majority of the nodes."""

    # The slots help to find the job again, and are neither fields nor in `vars`.
    __slots__ = ("__dict__", "__weakref__", "_channel", "_subject")

    id: str
    """For a repeated transaction the stored id, or empty if the event is not retained."""
    seq: int | None
    """Its position in the channel, unless a failover has made that unknown."""
    duplicate: bool
    """Whether the channel had the id already, possibly from an earlier attempt of this call."""

    def __getstate__(self) -> dict[str, Any]:
        slots = [name for name in ("_channel", "_subject") if hasattr(self, name)]
        return vars(self) | {name: getattr(self, name) for name in slots}

    def __setstate__(self, state: dict[str, Any]) -> None:
        for name, value in state.items():
            object.__setattr__(self, name, value)


def accepted_by(
    channel: str, event: NewEvent, id: str, seq: int | None, duplicate: bool
) -> Accepted:
    """An `Accepted` that knows its channel, and the subject by which it may be a duplicate."""
    accepted = Accepted(id, seq, duplicate)
    object.__setattr__(accepted, "_channel", channel)
    if duplicate and (subject := event.subject or (event.attributes or {}).get("subject")):
        object.__setattr__(accepted, "_subject", str(_json.plain(subject)))
    return accepted


@dataclass(frozen=True)
class Event:
    """An event of a channel."""

    # The slot keeps the time out of the fields and of `vars`.
    __slots__ = ("__dict__", "__weakref__", "_accepted_at")

    seq: int
    id: str
    source: str
    type: str
    subject: str | None
    key: str | None
    data: Any
    """A JSON value, text or bytes, as its content type says. `None` if the event has no body."""
    attributes: Mapping[str, Any]
    """All of its CloudEvents attributes."""

    @property
    def accepted_at(self) -> datetime | None:
        """When the cluster accepted it, in UTC. `None` after `dataclasses.replace`."""
        return getattr(self, "_accepted_at", None)

    def __getstate__(self) -> dict[str, Any]:
        return vars(self) | {"_accepted_at": self.accepted_at}

    def __setstate__(self, state: dict[str, Any]) -> None:
        for name, value in state.items():
            object.__setattr__(self, name, value)


class Outbox:
    """What a handler shares with its worker: its events, its progress and its interruption."""

    interruption: Interruption | None = None
    on_progress: Callable[[Any], None] | None = None
    expects_version = False
    _cancelled: threading.Event | None = None

    def __init__(self, json_default: _json.Default | None, is_open: bool = True) -> None:
        self.events: list[tuple[str, NewEvent]] = []
        self._json_default = json_default
        self._is_open = is_open
        self._lock = threading.Lock()
        self._encoded: list[bytes] = []
        self._size = 0

    def __reduce__(self) -> tuple[Any, ...]:
        return Outbox, (None, False)  # no worker would send the events of a copy

    def add(self, channel: str, event: NewEvent, expect: int | None) -> None:
        encoded = encode_for(channel, event, self._json_default, expect)
        with self._lock:
            if not self._is_open:
                raise RuntimeError(
                    "the job has ended, or this delivery is a copy: publish within the handler"
                )
            if len(self._encoded) == EVENTS_MAX or self._size + len(encoded) > REQUEST_BYTES_MAX:
                raise ValueError("a job can publish at most 1,000 events and 16 MiB: split it")
            self.events.append((channel, event))
            self._encoded.append(encoded)
            self._size += len(encoded)
            self.expects_version |= expect is not None

    def close(self) -> list[bytes]:
        """Refuses further events, and returns the others as a transaction lists them."""
        with self._lock:
            self._is_open = False
            self.on_progress = None
        return self._encoded

    def progress(self, value: Any) -> None:
        """Passes the value on, unless the job has ended or is interrupted."""
        if (send := self.on_progress) and self.interruption is None:
            send(value)

    def cancelled(self) -> threading.Event:
        """The handler's signal. It is made at its first use, because most jobs never ask."""
        with self._lock:
            if self._cancelled is None:
                self._cancelled = threading.Event()
                if self.interruption:
                    self._cancelled.set()
            return self._cancelled

    def interrupt(self, interruption: Interruption) -> None:
        with self._lock:
            self.interruption = interruption
            if self._cancelled:
                self._cancelled.set()


class _UnsentOutbox(Outbox):
    """The outbox of a delivery that the program has made."""

    def add(self, channel: str, event: NewEvent, expect: int | None) -> None:
        if WORKERS:
            raise RuntimeError(
                "this delivery is a copy or was made by hand, so no worker would send its event; "
                "publish on the delivery that the handler was given"
            )
        super().add(channel, event, expect)


class _NoBody(bytes):
    """The default of `Delivery.body`."""


NO_BODY = _NoBody()


@dataclass(frozen=True, init=False)
class Delivery(Event):
    """An event that is leased to a handler. A test of a handler makes one as `Delivery(data=...)`."""

    body: bytes = field(repr=False)
    """The exact bytes that were published."""
    delivery: int
    """The number of this delivery of the event, from 1."""
    maybe_redelivered: bool
    fencing: int | None
    """The fencing token of an exclusive proxy. It rises with each new holder."""
    _: KW_ONLY
    # It is no field, so `asdict` and comparisons leave it out, while `replace` passes it on.
    _outbox: InitVar[Outbox | None] = None

    # The fields have no defaults, so that a derived dataclass can add a field without one.
    def __init__(
        self,
        seq: int = 1,
        id: str | None = None,
        source: str = SOURCE,
        type: str = "event",
        subject: str | None = None,
        key: str | None = None,
        data: Any = None,
        attributes: Mapping[str, Any] | None = None,
        body: bytes = NO_BODY,
        delivery: int = 1,
        maybe_redelivered: bool = False,
        fencing: int | None = None,
        *,
        accepted_at: datetime | None = None,
        _outbox: Outbox | None = None,
    ) -> None:
        object.__setattr__(self, "_accepted_at", accepted_at)
        vars(self).update(
            seq=seq,
            id=str(uuid.uuid4()) if id is None else id,
            source=source,
            type=type,
            subject=subject,
            key=key,
            data=data,
            attributes={} if attributes is None else attributes,
            body=body,
            delivery=delivery,
            maybe_redelivered=maybe_redelivered,
            fencing=fencing,
        )
        Delivery.__post_init__(self, _outbox)

    @property
    def cancelled(self) -> threading.Event:
        """Is set when the handler should end. The job is then not acknowledged."""
        return self._box.cancelled()

    @property
    def interruption(self) -> Interruption | None:
        """Why `cancelled` is set: "cancelled", "lease_lost", "timeout" or "stop". Before, `None`."""
        return self._box.interruption

    def progress(self, value: Any) -> None:
        """Stores a JSON value for `Queue.progress`. It never blocks."""
        self._box.progress(value)

    def publish(
        self, channel: str, data: Any, *, expect: int | None = None, **options: Unpack[EventOptions]
    ) -> None:
        """Adds an event that is accepted together with this job's acknowledgement, or not at all.

        It is sent after the handler has returned, so there is nothing to await. If its key
        then has another version than `expect`, the attempt fails, and the job soon runs again.
        """
        self._box.add(channel, NewEvent(data, **options), expect)

    @property
    def published(self) -> list[tuple[str, NewEvent]]:
        """The channel and the event of each call of `publish`, for the test of a handler."""
        return list(self._box.events)

    @property
    def _box(self) -> Outbox:
        outbox: Outbox = vars(self)["_outbox"]
        return outbox

    def __post_init__(self, _outbox: Outbox | None = None) -> None:  # noqa: RUF033
        # A test's delivery has no client, so it takes any type that a `json_default` could.
        # One that a running handler makes is a copy, whose events no worker would send.
        vars(self).update(_outbox=_outbox or _UnsentOutbox(repr, is_open=not IN_HANDLER.get()))
        if not isinstance(self.body, _NoBody):
            return
        if isinstance(self.data, BYTES):
            vars(self).update(body=bytes(self.data))
        elif isinstance(self.data, str):
            vars(self).update(body=self.data.encode())
        else:  # the handler gets JSON values, as it would from a channel
            text = _json.dumps(self.data)
            vars(self).update(body=text.encode(), data=_json.loads(text))


@dataclass(frozen=True)
class Gap:
    """Events that a stream has missed: `first` to `last`, or the end of a removed channel.

    With neither, events from the time in `start` on may no longer be retained.
    """

    first: int | None = None
    last: int | None = None
    channel_remade: bool = False
    """The channel was removed and made again. A stream without `until` goes on in the new one."""


def encode(event: NewEvent, json_default: _json.Default | None, *, is_traced: bool = True) -> bytes:
    """The event as a CloudEvent. Refuses options that would lose it or change its meaning."""
    if not isinstance(event, NewEvent):
        raise TypeError(f"a batch has NewEvent(data, ...) for each event, not {type(event)}")
    first = event.data[0] if isinstance(event.data, (list, tuple)) and event.data else event.data
    if isinstance(first, NewEvent):
        raise TypeError("a NewEvent is no data, and its options would be lost: use `publish_batch`")
    body: dict[str, Any]
    if isinstance(event.data, BYTES):
        media = None
        body = {"data_base64": base64.b64encode(event.data).decode()}
    elif isinstance(event.data, str):
        is_json = (event.content_type or "").lower().partition(";")[0].strip().endswith(JSON_TYPES)
        media = "text/plain; charset=utf-8"
        body = {"data": _json.Text(event.data) if is_json else event.data}
    else:
        media = "application/json"
        body = {"data": event.data}
    members = {
        "specversion": "1.0",
        "id": identifier("id", event.id),
        "source": event.source,
        "type": event.type,
        "subject": event.subject,
        "partitionkey": None if event.key is None else identifier("key", event.key),
        "datacontenttype": event.content_type or media,
        "aqpriority": event.priority,
        **_times(event),
    }
    members = {name: value for name, value in members.items() if value is not None} | body
    for name, value in (event.attributes or {}).items():
        if value is None:
            continue
        if name in members:
            raise ValueError(f"{name!r} cannot be in `attributes`, because an option sets it")
        members[name] = value
    if is_traced and "traceparent" not in members:
        members = _telemetry.trace_context() | members
    return _json.dumps(members, json_default).encode()


def encode_for(
    channel: str, event: NewEvent, json_default: _json.Default | None, expect: int | None = None
) -> bytes:
    """The event with its channel and its expected version, as a transaction lists it."""
    if not isinstance(channel, str):
        raise TypeError(f"the name of a channel must be text, not {channel!r}")
    name = _json.dumps(channel).encode()
    encoded = encode(event, json_default)
    if expect is None:
        return b'{"channel":%s,"event":%s}' % (name, encoded)
    if not isinstance(expect, int) or isinstance(expect, bool) or expect < 0:
        raise TypeError(f"`expect` must be a version, which is 0 or a sequence, not {expect!r}")
    return b'{"channel":%s,"event":%s,"expect":%d}' % (name, encoded, expect)


def identifier(option: str, value: object) -> str:
    """The text of an id or a key. Different events must not get the same by accident."""
    kind = type(value)
    # Such a member equals its value, but `str` gives its name.
    if isinstance(value, (str, int)) and kind.__str__ is Enum.__str__:
        return str(_json.plain(value))
    text = str(value)
    if kind is not str:
        is_hidden = ADDRESS.search(text) or hasattr(kind, "get_secret_value")  # pydantic's `***`
        is_unfinished = callable(value) or inspect.isawaitable(value) or isinstance(value, Iterator)
        is_nan = isinstance(value, Number) and text.lower() == "nan"
        if is_hidden or is_unfinished or is_nan or (kind is bool and option == "id"):
            raise TypeError(f"`{option}` must be text, a number or a UUID, not {value!r}")
    return text


def _times(event: NewEvent) -> dict[str, str | int]:
    times: dict[str, str | int] = {}
    now = time.time()
    delay = seconds(event.delay) if event.delay else 0
    if abs(delay) >= UNIX_TIME_MIN:
        raise ValueError(
            f"a `delay` of {event.delay} is over 30 years; give a point in time as `at`"
        )
    if event.at is not None:
        if not isinstance(event.at, datetime) or event.at.utcoffset() is None:
            raise TypeError(f"`at` must be a datetime with a time zone, not {event.at!r}")
        if event.delay:
            raise ValueError("give `at` or `delay`, not both")
        delay = max(event.at.timestamp(), UNIX_TIME_MIN) - now
    if delay:
        times["aqstartms"] = str(round((now + delay) * 1000))
    if event.expires_in is not None:
        lifetime = seconds(event.expires_in)
        if lifetime <= max(delay, 0):
            message = "the event would expire before its start: `expires_in` counts from now"
            raise ValueError(f"{message}, and None means never")
        times["aqtimeoutms"] = max(1, round(lifetime * 1000))
    return times


def read_event(listed: dict[str, Any]) -> Event:
    """An event of a stream or of a subject."""
    event = Event(**_fields(listed))
    object.__setattr__(event, "_accepted_at", read_time(listed.get("accepted_us")))
    return event


def read_delivery(pulled: dict[str, Any], outbox: Outbox) -> Delivery:
    """An event of the answer to a pull."""
    fields = _fields(pulled)
    body = base64.b64decode(pulled["body_base64"])
    # Without `data_format`, as from `MemoryClient`, the event has its data already.
    match pulled.get("data_format"):
        case "json":
            fields["data"] = _json.loads(body.decode())
        case "text":
            fields["data"] = body.decode()
        case "binary":
            fields["data"] = body
    return Delivery(
        **fields,
        body=body,
        delivery=pulled["delivery"],
        maybe_redelivered=pulled["maybe_redelivered"],
        fencing=pulled.get("fencing"),
        accepted_at=read_time(pulled.get("accepted_us")),
        _outbox=outbox,
    )


def read_time(microseconds: int | None) -> datetime | None:
    """A time of the API."""
    return None if microseconds is None else EPOCH + timedelta(0, 0, microseconds)


def _fields(entry: dict[str, Any]) -> dict[str, Any]:
    attributes = dict(entry["event"])
    data = attributes.pop("data", None)
    binary = attributes.pop("data_base64", None)
    return {
        "seq": entry["seq"],
        **{name: attributes.get(name) for name in ("id", "source", "type", "subject")},
        "key": attributes.get("partitionkey"),
        "data": data if binary is None else base64.b64decode(binary),
        "attributes": attributes,
    }
