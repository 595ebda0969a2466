"""Asks the cluster about a queue and its tasks, at a cost that does not grow with the backlog."""

from collections.abc import Mapping
from typing import Any, cast
from urllib.parse import urlencode

from .._admin import plain_name
from .._client import Client
from .._errors import AqueductError
from .._memory import Memory
from .._runtime import complete
from .._session import Request, proxy_route
from ._options import PROXY


class Queue:
    """The channel of a queue, with the proxy of its workers."""

    def __init__(self, client: Client, channel: str) -> None:
        self.channel = channel
        self._client = client
        self._memory = cast(Memory | None, client._nodes.in_memory)
        self._proxy_path = proxy_route(channel, PROXY)

    def properties_besides(self, qos: Mapping[str, Any]) -> dict[str, Any]:
        """The properties that were set at the proxy, have an effect, and are not among these."""
        given = {plain_name(name) for name, value in qos.items() if value is not None}
        given.add(plain_name("rate_limit_period"))  # it is set and removed with `rate_limit`
        return {
            of["property"]: of["own"]
            for of in self._get(self._proxy_path, "properties")["properties"]
            if of["own"] not in (None, of.get("inherited"))
            and plain_name(of["property"]) not in given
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

    def _get(self, path: str, expect: str, query: Mapping[str, object] | None = None) -> Any:
        request = Request("GET", f"{path}?{urlencode(query)}" if query else path, expect)
        return complete(self._client._session().call(request))
