"""A project with every option and flag of the Django backend of release a67930a8 (0.4.0).

They are strings, which mypy does not check, so the test runs this file. It needs no cluster.
"""

from collections.abc import Callable
from typing import Any

import certifi
import django
from django.conf import settings
from django.core.management import call_command
from django_tasks import task

from aqueduct_client import Delivery
from aqueduct_client.django.testing import in_memory
from aqueduct_client.testing import MemoryClient

OPTIONS = {
    "URLS": ["https://127.0.0.1:1"],
    "TOKEN": "token",
    "CA": certifi.where(),
    "TIMEOUT": 20,
    "CLIENT": None,
    "MAX_ATTEMPTS": 2,
    "QOS": {"reports": {"redelivery_delay": "1s"}},
    "KEEP_RESULTS": "7d",
    "MIDDLEWARE": ["__main__.note_type"],
    "PREFIX": "shop",
}
BACKEND = {
    "BACKEND": "aqueduct_client.django.AqueductBackend",
    "QUEUES": ["default", "reports"],
    "OPTIONS": OPTIONS,
}
settings.configure(INSTALLED_APPS=["aqueduct_client.django"], TASKS={"default": BACKEND})
django.setup()

types: list[str] = []


def note_type(delivery: Delivery, call_next: Callable[..., Any]) -> object:
    types.append(delivery.type)
    return call_next(delivery)


@task(queue_name="reports")
def add(first: int, second: int) -> int:
    return first + second


call_command("check", fail_level="WARNING")
with in_memory() as client:
    assert isinstance(client, MemoryClient)
    result = add.enqueue(1, second=2)
    flags = ["--backend=default", "--concurrency=2", "--job-timeout=60", "--until-empty"]
    call_command("aqueduct_worker", "reports", *flags)
    result.refresh()
    assert result.return_value == 3
    assert types == ["__main__.add"]

    # Programs in other languages rely on these names.
    [event] = client.events("shop.reports")
    assert (event.data["args"], event.data["kwargs"]) == ([1], {"second": 2})
    assert client.backlog("shop.reports", "workers") == (0, 0, 0)
    assert client.events("shop._results")
