"""Asks the cluster about a queue and its tasks, at a cost that does not grow with the backlog.

`find_accepted`, `find_started` and `ending` are for nodes before 0.6.0, which tell no job's status.
"""

from collections.abc import Mapping
from datetime import datetime, timedelta
from typing import Any, NamedTuple, cast
from urllib.parse import urlencode

from .._client import Client
from .._errors import AqueductError
from .._events import EPOCH, EVENTS_MAX
from .._memory import Memory
from .._results import FAILED, PENDING, UNSETTLED
from .._runtime import complete
from .._session import Request, proxy_route, route
from ._options import PROXY

# Few tasks are accepted within one millisecond, and each listed task is read from the disk.
FIRST_PAGE = 4


class Ending(NamedTuple):
    """How a task has left its queue."""

    is_acked: bool | None
    """`None` if the cluster no longer knows."""
    reason: str


def _plain(name: str) -> str:
    """A property's name in a form that is the same for `order_policy` and `OrderPolicy`."""
    return name.replace("_", "").lower()


class Queue:
    """The channel of a queue, with the proxy of its workers."""

    def __init__(self, client: Client, channel: str) -> None:
        self.channel = channel
        self._client = client
        self._memory = cast(Memory | None, client._nodes.in_memory)
        self._path = route(channel)
        self._proxy_path = proxy_route(channel, PROXY)

    def properties_besides(self, qos: Mapping[str, Any]) -> dict[str, Any]:
        """The properties that were set at the proxy, have an effect, and are not among these."""
        given = {_plain(name) for name, value in qos.items() if value is not None}
        given.add(_plain("rate_limit_period"))  # it is set and removed with `rate_limit`
        return {
            of["property"]: of["own"]
            for of in self._get(self._proxy_path, "properties")["properties"]
            if of.get("own") not in (None, of.get("inherited"))
            and _plain(of["property"]) not in given
        }

    def failures(self, seq: int) -> int | None:
        """How many deliveries of a running task have failed, unless the cluster does not say."""
        if self._memory:
            return self._memory.channel(self.channel).proxies[PROXY].entries[seq].failures
        try:
            jobs = self._get(f"{self._proxy_path}/jobs", "jobs", {"from": seq, "max": 1})["jobs"]
        except AqueductError:
            return None
        return next((job["failed_attempts"] for job in jobs if job["seq"] == seq), None)

    def find_accepted(self, id: str, at: datetime) -> int | None:
        """The sequence of the task that was accepted at this time, if the channel retains it."""
        if self._memory:
            return self._search(id)
        at_us = (at - EPOCH) // timedelta(microseconds=1)
        start = f"time:{at_us // 1000}"
        count = FIRST_PAGE
        while True:
            page = self._get(f"{self._path}/events", "events", {"from": start, "max": count})
            for listed in page["events"]:
                if listed["event"]["id"] == id:
                    return int(listed["seq"])
            if damaged := page.get("unreadable"):
                raise AqueductError("storage_failed", f"event {damaged[0]} is damaged")
            is_past = any(listed["accepted_us"] > at_us for listed in page["events"])
            if is_past or page["next"] >= page["end"]:
                return None
            start = page["next"]
            count = min(4 * count, EVENTS_MAX)

    def find_started(self, id: str) -> int | None:
        """The sequence of a task that a worker of release 0.4.0 has started, and did not note."""
        for state in () if self._memory else ("running", "retrying"):
            start = 1
            while start:
                query = {"state": state, "from": start, "max": EVENTS_MAX}
                page = self._get(f"{self._proxy_path}/jobs", "jobs", query)
                for job in page["jobs"]:
                    if job.get("id") == id:
                        return int(job["seq"])
                start = page["next"]
        # It has ended without a stored outcome, as after a crash. Nothing else leads to it.
        return self._search(id)

    def ending(self, seq: int) -> Ending | None:
        """What has become of a task, or `None` while it is pending."""
        report = self._get(f"{self._path}/explain", "proxies", {"seq": seq, "proxy": PROXY})
        for proxy in report["proxies"]:
            state = proxy.get("replay_state") or proxy["state"]
            if state in PENDING or proxy.get("cause") in UNSETTLED:
                return None
            reason = (proxy.get("dead_letter") or proxy)["reason"]
            if state == "acked" or proxy.get("cause") == "acked_or_filtered":
                return Ending(True, reason)
            return Ending(False if state in FAILED else None, reason)
        return None

    def _search(self, id: str) -> int | None:
        try:
            return int(self._get(f"{self._path}/explain", "seq", {"id": id})["seq"])
        except AqueductError as error:
            if error.code != "bad_request":  # the channel retains no such event
                raise
            return None

    def _get(self, path: str, expect: str, query: Mapping[str, object] | None = None) -> Any:
        request = Request("GET", f"{path}?{urlencode(query)}" if query else path, expect)
        return complete(self._client._session().call(request))
