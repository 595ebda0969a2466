"""Runs a task that returns and one that fails for each text. Usage: HTTP_ADDRESS TEXT..."""

import sys

import django
from aqueduct_client import GiveUp
from django.conf import settings
from django.core.management import call_command

BACKEND = {
    "BACKEND": "aqueduct_client.django.AqueductBackend",
    "OPTIONS": {"URLS": f"http://{sys.argv[1]}"},
}
settings.configure(INSTALLED_APPS=["aqueduct_client.django"], TASKS={"default": BACKEND})
django.setup()

from django_tasks import task  # it needs the settings


@task
def welcome(text: str) -> str:
    return f"{text}-value"


@task
def reject(text: str) -> None:
    raise GiveUp(f"{text}-error")


for argument in sys.argv[2:]:
    welcome.enqueue(argument)
    reject.enqueue(argument)
call_command("aqueduct_worker", "--until-empty")
