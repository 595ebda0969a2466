"""Runs tasks in unit tests, without a cluster."""

from typing import Any

from django.conf import settings
from django.test import override_settings
from django.test.utils import TestContextDecorator

from ..testing import MemoryClient
from ._backend import AqueductBackend
from ._interface import tasks

__all__ = ["in_memory"]

# Other properties, such as a rate limit, need a cluster.
PROPERTIES = ("max_deliveries", "redelivery_delay", "redelivery_delay_max", "order_policy")
CHANNEL_PROPERTIES = ("job_history", "retention")


def _with_client(entry: dict[str, Any], client: MemoryClient) -> dict[str, Any]:
    options = entry.get("OPTIONS", {})
    options = {**options, "CLIENT": client}
    for option, names in [("QOS", PROPERTIES), ("CHANNEL_QOS", CHANNEL_PROPERTIES)]:
        options[option] = {
            queue: {name: given[name] for name in names if name in given}
            for queue, given in options.get(option, {}).items()
        }
    # No send fails in memory, and a test may have no database.
    options["OUTBOX"] = False
    return {**entry, "OPTIONS": options}


class in_memory(TestContextDecorator):
    """Gives the backends a new `MemoryClient`: in a `with` block, or for each decorated test."""

    def enable(self) -> MemoryClient:
        self._client = MemoryClient()
        entries = dict(settings.TASKS)
        for alias, entry in entries.items():
            if isinstance(tasks.task_backends[alias], AqueductBackend):
                entries[alias] = _with_client(entry, self._client)
        self._override = override_settings(TASKS=entries)
        self._override.enable()
        return self._client

    def disable(self) -> None:
        self._override.disable()
        self._client.close()
