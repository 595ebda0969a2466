"""`manage.py aqueduct_worker`"""

from typing import Any

from django.core.exceptions import ImproperlyConfigured
from django.core.management.base import BaseCommand, CommandError, CommandParser

from ...._errors import AqueductError
from ..._backend import AqueductBackend
from ..._interface import tasks
from ..._worker import Worker


class Command(BaseCommand):
    """The worker of an `AqueductBackend`."""

    help = "Runs tasks until SIGTERM or Ctrl-C, and then lets the running ones finish."

    def add_arguments(self, parser: CommandParser) -> None:
        add = parser.add_argument
        add("queues", nargs="*", help="Earlier queues are served first. Default: all of QUEUES.")
        add("--backend", default="default", help="The backend's name in TASKS.")
        add("--concurrency", type=int, default=1, help="How many tasks run at once. Default: 1.")
        add("--job-timeout", type=float, metavar="SECONDS", help="An attempt's time limit.")
        add("--until-empty", action="store_true", help="Ends when the queues have no task left.")

    def handle(self, *args: Any, **options: Any) -> None:
        alias = options["backend"]
        backend = tasks.task_backends[alias] if alias in tasks.task_backends.settings else None
        if not isinstance(backend, AqueductBackend):
            raise CommandError(
                f"TASKS[{alias!r}] must have the BACKEND 'aqueduct_client.django.AqueductBackend'."
            )
        queues = list(dict.fromkeys(options["queues"] or backend._queue_order))
        if not queues:
            raise CommandError("QUEUES is empty, so name the queues that this worker serves.")
        if backend.queues and (unknown := set(queues) - backend.queues):
            raise CommandError(f"{min(unknown)!r} is not among the QUEUES {backend._queue_order}.")
        if options["concurrency"] < 1:
            raise CommandError("--concurrency must be at least 1.")
        if options["verbosity"] and not options["until_empty"]:
            self.stdout.write(f"Starting a worker for the queues {', '.join(queues)}.")
        passed = {name: options[name] for name in ("concurrency", "job_timeout", "until_empty")}
        try:
            Worker(backend).work(queues, **passed)
        except (AqueductError, ImproperlyConfigured) as error:
            raise CommandError(str(error)) from error
