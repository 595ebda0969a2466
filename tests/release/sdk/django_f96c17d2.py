"""A project with the option, flag and logger that release f96c17d2 (0.5.0) adds for Django.

They are strings, which mypy does not check, so the test runs this file. It needs no cluster.
"""

from unittest import TestCase

import django
from django.conf import settings
from django.core.management import call_command
from django.db import transaction
from django_tasks import task

from aqueduct_client.django.testing import in_memory
from aqueduct_client.testing import MemoryClient

BACKEND = {
    "BACKEND": "aqueduct_client.django.AqueductBackend",
    "OPTIONS": {"URLS": ["http://127.0.0.1:1"], "PREFIX": "shop", "ENQUEUE_ON_COMMIT": True},
}
settings.configure(
    INSTALLED_APPS=["aqueduct_client.django"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
    TASKS={"default": BACKEND},
)
django.setup()


@task()
def double(number: int) -> int:
    return 2 * number


call_command("check", fail_level="WARNING")
with in_memory() as client:
    assert isinstance(client, MemoryClient)
    first = double.enqueue(1)
    with transaction.atomic():
        double.enqueue(2)
        assert len(client.events("shop.default")) == 1
    assert len(client.events("shop.default")) == 2

    with TestCase().assertLogs("aqueduct_client.django", "INFO") as logs:
        call_command("aqueduct_worker", "--max-tasks=1", "--until-empty")
    [line] = logs.output
    assert first.id in line
    assert client.backlog("shop.default", "workers") == (1, 0, 0)
