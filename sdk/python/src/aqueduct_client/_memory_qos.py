"""The properties that `MemoryClient` has, and its two ways to refuse a request."""

import re
from collections.abc import Mapping
from typing import Any

from ._errors import AqueductError
from ._nodes import Cause, Failure

PROXY_DEFAULTS: dict[str, Any] = {
    "ack_wait": 30_000,
    "max_deliveries": None,
    "order_by_key": False,
    "order_policy": "any",
    "rate_limit_per_key": "0",
    "redelivery_delay": None,
    "redelivery_delay_max": None,
}
DEFAULTS = PROXY_DEFAULTS | {
    "dedup_window": 120_000,
    "keep_last": False,
    "keep_last_age": 0,
    "history_events": None,
    "index_keys": False,
    "job_history": False,
    "retention": None,
}
UNITS = {"": 1, "ms": 1, "s": 1000, "m": 60_000, "min": 60_000, "h": 3_600_000, "d": 86_400_000}
DURATION = r"(\d+(?:\.\d+)?) ?(ms|s|min|m|h|d|$) ?"
BACKOFF_MS_MAX = 3_600_000
ATTEMPTS = 25


def refusal(status: int, code: str, message: str) -> Failure:
    """For what a node refuses too."""
    return Failure(Cause.REFUSED, AqueductError(code, message, "", status))


def lacking(what: str) -> NotImplementedError:
    """For what only a node can do or judge."""
    return NotImplementedError(f"MemoryClient does not support {what}: test this against a node")


def parse(qos: Mapping[str, Any], known: Mapping[str, Any]) -> dict[str, Any]:
    """The values as a node reports them."""
    if unknown := qos.keys() - known.keys():
        raise lacking(f"the property {min(unknown)} here")
    return {name: _value(name, str(value).lower()) for name, value in qos.items()}


def _value(name: str, text: str) -> object:
    match name:
        case "index_keys" | "job_history" | "keep_last" | "order_by_key" if text in (
            "true",
            "false",
        ):
            return text == "true"
        case "order_policy" if text in ("any", "fifo", "priority"):
            return text
        case "max_deliveries" if text.isdecimal():
            return int(text)
        case "history_events" if text == "0":
            return 0
        case "retention" if text == "forever":
            return text
        case "rate_limit_per_key":
            return _key_rate(text)
        case "redelivery_delay":
            return "/".join(str(milliseconds(step)) for step in text.split("/"))
        case "ack_wait" | "dedup_window" | "keep_last_age" | "redelivery_delay_max" | "retention":
            return milliseconds(text)
    raise lacking(f"{name}={text}")


def milliseconds(text: str) -> int:
    """Reads a duration."""
    if not re.fullmatch(f"(?:{DURATION})+", text):
        raise lacking(f"the duration {text!r}")
    return round(sum(float(count) * UNITS[unit] for count, unit in re.findall(DURATION, text)))


def _count_and_period(rate: str) -> tuple[int, int]:
    parts = re.fullmatch(r"(\d+)(?:/(\d*)(ms|s|min|m|h|d))?", rate)
    if not parts:
        raise lacking(f"the rate {rate!r}")
    return int(parts[1]), int(parts[2] or 1) * UNITS[parts[3] or "s"]


def _key_rate(text: str) -> str:
    if text in ("0", "off"):
        return "0"
    count, period = _count_and_period(text)
    if not 0 < 10 * count <= period <= 60_000 * count:
        allowed = "allowed: 0, or a rate between 1/m and 100/s"
        raise refusal(400, "invalid_qos", f"rate_limit_per_key cannot be '{text}'; {allowed}")
    unit = next(unit for unit in ("d", "h", "m", "s", "ms") if period % UNITS[unit] == 0)
    return f"{count}/{'' if period == UNITS[unit] else period // UNITS[unit]}{unit}"


def key_interval_ms(qos: Mapping[str, Any]) -> float:
    """The least time between two deliveries of a key."""
    count, period = _count_and_period(qos["rate_limit_per_key"])
    return period / count if count else 0


def effective(qos: Mapping[str, Any]) -> dict[str, Any]:
    """The values in effect. Some defaults depend on other properties."""
    defaults = {
        "max_deliveries": 0 if qos["order_by_key"] else ATTEMPTS,  # a dead letter breaks the order
        "redelivery_delay": "0",
        "redelivery_delay_max": BACKOFF_MS_MAX if qos["redelivery_delay"] is None else 0,
    }
    return {name: defaults.get(name) if of is None else of for name, of in qos.items()}


def backoff_ms(qos: Mapping[str, Any], failures: int) -> int:
    """The delay after so many failed attempts, without a node's jitter."""
    steps = [] if qos["redelivery_delay"] == "0" else qos["redelivery_delay"].split("/")
    if failures <= len(steps):
        return int(steps[failures - 1])
    last = int(steps[-1]) if steps else 0
    limit: int = qos["redelivery_delay_max"] or last
    return max(min((last or 500) << min(failures - len(steps), 32), limit), last)
