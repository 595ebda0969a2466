"""Reads and checks a backend's entry in the setting `TASKS`."""

import os
import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from django.core.exceptions import ImproperlyConfigured
from django.db import DEFAULT_DB_ALIAS, connections

from .._admin import plain_name, present
from .._client import Client
from .._rules import QUEUE_QOS

PROXY = "workers"
# A channel's name has at most 128 bytes, and `.dead` ends those of dead letters.
CHANNEL = re.compile(r"\w[\w.-]{0,127}(?<!\.dead)", re.ASCII)
# The default of each option, its types, and their description.
OPTIONS: dict[str, tuple[Any, tuple[Any, ...], str]] = {
    "URLS": ("http://127.0.0.1:7403", (str, list, tuple), "the nodes' URLs"),
    "TOKEN": (None, (str, Callable, type(None)), "text or a function"),
    "TOKEN_FILE": (None, (str, os.PathLike, type(None)), "a file's path"),
    "CA": (None, (str, os.PathLike, type(None)), "a file's path"),
    "TIMEOUT": (20, (int, float), "a number of seconds"),
    "CLIENT": (None, (Client, type(None)), "a Client"),
    "PREFIX": ("tasks", (str,), "text"),
    "MAX_ATTEMPTS": (QUEUE_QOS["max_deliveries"], (int,), "a whole number"),
    "QOS": ({}, (Mapping,), "a dict with the properties of each queue"),
    "CHANNEL_QOS": ({}, (Mapping,), "a dict with the properties of each queue's channel"),
    "KEEP_RESULTS": ("1d", (str, type(None)), "a duration such as '7d', or None"),
    "ENQUEUE_ON_COMMIT": (None, (bool, type(None)), "True or False"),
    "OUTBOX": (None, (bool, str, type(None)), "True, False or a database's name in DATABASES"),
    "MIDDLEWARE": ((), (list, tuple), "a list of dotted paths"),
}


class Options:
    """A backend's options, and the channels and properties that follow from them."""

    def __init__(self, alias: str, queues: Sequence[str], given: Mapping[str, Any]) -> None:
        self._alias = alias
        self._given = given
        for name, value in given.items():
            if name not in OPTIONS:
                raise self._error(f"{name!r} is no option; there are {', '.join(OPTIONS)}")
            _, types, description = OPTIONS[name]
            if not isinstance(value, types):
                raise self._error(f"{name} must be {description}, not {type(value).__name__}")
        self._values = {name: given.get(name, option[0]) for name, option in OPTIONS.items()}
        if alias != "default" and "PREFIX" not in given:
            self._values["PREFIX"] = f"tasks-{alias}"
        self.results = f"{self['PREFIX']}._results" if self["KEEP_RESULTS"] else None
        if self["OUTBOX"] and self["ENQUEUE_ON_COMMIT"] is False:
            raise self._error("OUTBOX sends a task after the commit, so remove ENQUEUE_ON_COMMIT")
        if self["TOKEN"] and self["TOKEN_FILE"]:
            raise self._error("give either TOKEN or TOKEN_FILE")
        self.outbox = self._database_of_outbox()
        for queue in queues:
            self.channel(queue)
        for name, example in [("QOS", "'rate_limit': 10"), ("CHANNEL_QOS", "'retention': '7d'")]:
            for queue, qos in self[name].items():
                if not isinstance(qos, Mapping) or (queues and queue not in queues):
                    advice = f"takes names from QUEUES: {{'default': {{{example}}}}}"
                    raise self._error(f"{name} has {queue!r}, but {advice}")
        try:
            for qos in (self.results_qos(), *self["QOS"].values(), *self["CHANNEL_QOS"].values()):
                present(qos)
        except ValueError as error:
            raise self._error(str(error)) from None

    def _database_of_outbox(self) -> str | None:
        given: bool | str | None = self["OUTBOX"]
        if given is None:
            engine = connections.settings[DEFAULT_DB_ALIAS]["ENGINE"]
            given = self["ENQUEUE_ON_COMMIT"] is not False and engine != "django.db.backends.dummy"
        return DEFAULT_DB_ALIAS if given is True else given or None

    def __getitem__(self, name: str) -> Any:
        return self._values[name]

    def channel(self, queue: str) -> str:
        """The name of a queue's channel."""
        name = f"{self['PREFIX']}.{queue}"
        if not CHANNEL.fullmatch(name) or name == self.results:
            raise self._error(
                f"{name!r} cannot be a queue's channel. Use up to 128 letters, digits, '.', '_' "
                "and '-', and call no queue 'dead' or '_results'"
            )
        return name

    def qos(self, queue: str, *, only_given: bool = False) -> dict[str, Any]:
        """The properties of a queue's proxy."""
        own = self["QOS"].get(queue, {})
        qos = {} if only_given else {**QUEUE_QOS, "order_policy": "priority"}
        if "MAX_ATTEMPTS" in self._given:
            qos["max_deliveries"] = self["MAX_ATTEMPTS"]
        names = {plain_name(name): name for name in qos}
        return qos | {names.get(plain_name(name), name): value for name, value in own.items()}

    def results_qos(self, *, only_given: bool = False) -> dict[str, Any]:
        """The properties of the channel of results."""
        has_age = not only_given or "KEEP_RESULTS" in self._given
        return {"keep_last": True, "keep_last_age": self["KEEP_RESULTS"] if has_age else None}

    def _error(self, message: str) -> ImproperlyConfigured:
        return ImproperlyConfigured(f"TASKS[{self._alias!r}]: {message}")
