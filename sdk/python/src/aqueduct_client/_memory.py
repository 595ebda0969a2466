"""Answers the requests of `MemoryClient` as a node would."""

import re
import threading
import time
from collections import ChainMap
from collections.abc import Iterable
from typing import Any
from urllib.parse import parse_qsl, unquote

from . import _json, _memory_keys, _memory_status
from ._errors import AqueductError
from ._events import EVENTS_MAX
from ._memory_channel import Channel, Proxy, Stored, check_repeat
from ._memory_qos import DEFAULTS, PROXY_DEFAULTS, effective, lacking, parse, refusal
from ._nodes import Cause, Failure
from ._results import JOB

# A job that has run so many times more than `max_deliveries` would keep a test from ending.
RUNS_MAX = 100
SETTLED = {
    "code": "already_settled",
    "message": "the job is cancelled",
    "hint": "",
    "retryable": False,
}


def _report(qos: "ChainMap[str, Any]") -> dict[str, Any]:
    return {
        "properties": [
            {"property": name, "effective": of, "own": qos.maps[0].get(name)}
            for name, of in effective(qos).items()
        ]
    }


def _check_name(name: str) -> None:
    if name.endswith(".dead") or not re.fullmatch("[A-Za-z0-9_][A-Za-z0-9._-]{0,127}", name):
        raise lacking(f"the name {name!r}")


def _types(types: list[str]) -> list[str]:
    if any(re.search("[*%/]", name) for name in types):
        raise lacking("patterns and domains in `types`")
    return types


class Memory:
    """The channels of one client, and a clock that can be put forward."""

    def __init__(self) -> None:
        self.lock = threading.RLock()
        self._channels = {"default": Channel({})}
        self._skipped = 0.0

    def _now(self) -> float:
        return 1000 * time.time() + self._skipped

    def advance(self, milliseconds: float) -> None:
        with self.lock:
            self._skipped += milliseconds

    def skip_wait(self, sources: Iterable[tuple[str, str]]) -> None:
        """Moves the clock to the next time at which an event is due, if these proxies are idle."""
        with self.lock:
            now = self._now()
            times = []
            for proxy in [self._proxy(*source) for source in sources]:
                for seq, entry in proxy.pending.items():
                    runs_max = RUNS_MAX + effective(proxy.qos)["max_deliveries"]
                    if entry.state == "waiting" and entry.deliveries >= runs_max:
                        raise RuntimeError(
                            f"event {seq} has run {entry.deliveries} times "
                            f"({entry.reason or 'no reason given'}): "
                            "give its proxy max_deliveries, and do not snooze it for ever"
                        )
                    if proxy.due(entry) > now:
                        times.append(min(proxy.due(entry), entry.stored.stop))
                if proxy.deliverable(now) or proxy.backlog(now)["leased"]:
                    return
            if times:
                self.advance(min(times) - now)

    def channel(self, name: str) -> Channel:
        if name not in self._channels:
            _check_name(name)
            raise refusal(404, "unknown_channel", f"channel {name!r} does not exist")
        return self._channels[name]

    def _proxy(self, channel: str, name: str) -> Proxy:
        proxy = self.channel(channel).proxies.get(name)
        if proxy is None:
            raise refusal(404, "unknown_proxy", f"channel {channel!r} has no proxy {name!r}")
        proxy.expire(self._now())
        return proxy

    def __call__(self, method: str, target: str, content: bytes) -> Any:
        path, _, query = target.partition("?")
        request = [method, *map(unquote, path.split("/")[2:])]
        body = _json.loads(content.decode() or "{}")
        with self.lock:
            return self._answer(request, dict(parse_qsl(query)), body)

    def _answer(self, request: list[str], query: dict[str, str], body: Any) -> Any:
        match request:
            case ["GET", "whoami"]:
                return {"name": "root", "rights": {"role": "operator"}}
            case ["PUT", "channels", name]:
                self._ensure_channel(name, parse(body["qos"], DEFAULTS))
            case ["GET", "channels", name, "qos"]:
                return _report(self.channel(name).qos)
            case ["PATCH", "channels", name, "qos"]:
                self.channel(name).qos.update(parse(body, DEFAULTS))
            case ["POST", "channels", name, "events"]:
                return self._publish(name, body if isinstance(body, list) else [body])
            case ["POST", "channels", name, "events", "erase"]:
                results = self._channels.get(f"{name}.results")
                return _memory_keys.erase(self.channel(name), results, body)
            case ["GET", "channels", name, "keys", key]:
                return _memory_keys.page(self.channel(name), key, query["from"])
            case ["POST", "transactions"]:
                return self._commit(body["publish"], body["ack"])
            case ["GET", "channels", name, "events", seq]:
                return self.channel(name).events[int(seq) - 1].listed()
            case ["GET", "channels", name, "subjects", subject]:
                return self.channel(name).last(subject, int(query["after"]), self._now())
            case ["GET", "channels", name, "explain"]:
                for each in self.channel(name).proxies.values():
                    each.expire(self._now())
                return self.channel(name).explain(query)
            case ["PUT", "channels", name, "proxies", proxy]:
                self._ensure_proxy(self.channel(name), proxy, body)
            case ["POST", "channels", name, "proxies", proxy, "jobs", "cancel"]:
                return self._cancel(self.channel(name), self._proxy(name, proxy), body)
            case ["GET", "channels", name, "proxies", proxy, "jobs", "status"]:
                return self._status(name, proxy, query)
            case ["POST", "channels", name, "proxies", proxy, "pull"]:
                pulled = self._answer_proxy(self._proxy(name, proxy), "pull", body)
                results = self._channels.get(f"{name}.results")
                keeps_results = bool(results and results.qos["keep_last"])
                return pulled | {"queue": {"keeps_results": keeps_results, "last_seq": 0}}
            case [_, "channels", name, "proxies", proxy, *rest]:
                return self._answer_proxy(self._proxy(name, proxy), "/".join(rest), body)
            case _:
                raise lacking(f"the request {request[0]} /v1/{'/'.join(request[1:])}")
        return {}

    def _answer_proxy(self, proxy: Proxy, route: str, body: Any) -> Any:
        match route:
            case "":
                backlog = proxy.backlog(self._now())
                return _report(proxy.qos) | {
                    "backlog": backlog,
                    "types": proxy.types,
                    "filter": None,
                }
            case "pull":
                settled = self._answer_proxy(proxy, "settle", body.get("settle", {}))
                return settled | {
                    "deliveries": proxy.pull(body["max"], body.get("consumer"), self._now())
                }
            case "settle":
                for action in ("ack", "nack", "give_up", "release", "snooze"):
                    for token in body.get(action, ()):
                        proxy.settle(action, token, body, self._now())
                ended = [token for token in body.get("touch", ()) if not proxy.is_pending(token)]
                return {"results": [{"token": token, "error": SETTLED} for token in ended]}
            case "qos":
                proxy.qos.update(parse(body, PROXY_DEFAULTS))
            case "types" if not proxy.pending:
                proxy.types = _types(body["add"])
            case _:
                raise lacking(f"this change of a proxy's {route}")
        return {}

    def _status(self, channel: str, name: str, query: dict[str, str]) -> Any:
        proxy = self._proxy(channel, name)
        id = query.get("id", "")
        found = _memory_status.find(proxy, id, int(query.get("seq", 0)))
        results = self._channels.get(f"{channel}.results")
        if "results" in query:
            results = self.channel(query["results"])
        answer = _memory_status.report(channel, id, found, results, self._now())
        if proxy.qos["job_history"]:
            answer["history"] = _memory_status.history(name, found)
        return answer

    def _cancel(self, channel: Channel, proxy: Proxy, body: Any) -> Any:
        found = _memory_status.find(proxy, body["id"], body.get("seq"))
        for entry in found:
            if entry.stored.seq in proxy.pending:
                channel.free_id(entry.stored)
        return {"jobs": [proxy.cancel(entry.stored.seq) for entry in found]}

    def _ensure_channel(self, name: str, qos: dict[str, Any]) -> None:
        _check_name(name)
        if not qos.items() <= effective(self._channels.setdefault(name, Channel(qos)).qos).items():
            raise refusal(409, "channel_exists", f"channel {name!r} exists with other properties")

    def _ensure_proxy(self, channel: Channel, name: str, body: Any) -> None:
        _check_name(name)
        if body["filter"]:
            raise lacking("filters")
        qos = parse(body["qos"], PROXY_DEFAULTS)
        types = _types(body["types"])
        if proxy := channel.proxies.get(name):
            has_qos = qos.items() <= effective(proxy.qos).items()
            if not has_qos or (types and set(types) != set(proxy.types)):
                raise refusal(409, "proxy_exists", f"proxy {name!r} exists with other settings")
            return
        events = channel.events_from(str(body["from"] or ""), self._now())
        channel.proxies[name] = Proxy(channel.qos.new_child(qos), types)
        for stored in events:
            channel.proxies[name].offer(stored)

    def _checked(self, events: list[Any], is_atomic: bool) -> list[tuple[Channel, Stored]]:
        if len(events) > EVENTS_MAX:
            raise refusal(413, "bad_request", f"a request may have {EVENTS_MAX} events")
        now = self._now()
        checked: list[tuple[Channel, Stored]] = []
        earlier: dict[object, Stored] = {}
        try:
            for of in events:
                channel = self.channel(of["channel"])
                stored = Stored(of["event"], now, self._skipped)
                if channel.qos["keep_last"]:
                    self._check_job(stored)
                if is_atomic and channel.qos["dedup_window"]:
                    own = earlier.setdefault((channel, stored.id), stored)
                    check_repeat(stored, channel.original(stored) or own)
                checked.append((channel, stored))
        except Failure as failure:
            failure.event_at = len(checked)
            raise
        return checked

    def _check_job(self, stored: Stored) -> None:
        """Refuses what a worker stores about an erased job."""
        name, _, seq = str(stored.attributes.get(JOB)).rpartition("/")
        if stored.attributes["type"].startswith("aqueduct.") and seq.isdecimal():
            jobs = self._channels[name].events if name in self._channels else []
            if 0 < int(seq) <= len(jobs) and jobs[int(seq) - 1].is_erased:
                raise refusal(400, "bad_request", "the job that this event belongs to was erased")

    def _publish(self, name: str, events: list[Any]) -> Any:
        """A conflict of ids refuses only its own event."""
        results: list[dict[str, Any]] = []
        for channel, stored in self._checked(
            [{"channel": name, "event": of} for of in events], False
        ):
            try:
                check_repeat(stored, channel.original(stored))
                results.append(channel.accept(stored))
            except Failure as failure:
                error = failure.error
                results.append(
                    {"error": {"code": error.code, "message": error.message, "hint": ""}}
                )
        errors = [result["error"] for result in results if "error" in result]
        if not errors:
            return {"accepted": results}
        code = "id_conflict" if len(errors) == len(results) else "partly_accepted"
        raise Failure(Cause.REFUSED, AqueductError(code, errors[0]["message"], "", 409, results))

    def _commit(self, events: list[Any], acks: list[Any]) -> Any:
        now = self._now()
        checked = self._checked(events, True)
        if not all(self._proxy(of["channel"], of["proxy"]).is_pending(of["token"]) for of in acks):
            raise refusal(409, "already_settled", "the job is cancelled")
        if not all(channel.original(stored) for channel, stored in checked):  # it is no repeat
            for position, (channel, stored) in enumerate(checked):
                if "expect" in events[position]:
                    expect = events[position]["expect"]
                    _memory_keys.check_order(checked, position)
                    _memory_keys.check_version(channel, stored, expect, position)
        for ack in acks:
            self._proxy(ack["channel"], ack["proxy"]).settle("ack", ack["token"], {}, now)
        return {"accepted": [channel.accept(stored) for channel, stored in checked]}
