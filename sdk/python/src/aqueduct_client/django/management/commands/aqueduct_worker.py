"""`manage.py aqueduct_worker`"""

import logging
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from typing import Any

from django.core.exceptions import ImproperlyConfigured
from django.core.management.base import BaseCommand, CommandError, CommandParser

from ...._errors import AqueductError
from ..._backend import AqueductBackend
from ..._interface import tasks
from ..._worker import Worker, task_log


@contextmanager
def _showing_tasks() -> Iterator[None]:
    """Shows each task's line, as far as the project's `LOGGING` leaves that open."""
    level = task_log.level
    handler = logging.StreamHandler()
    handler.setFormatter(logging.Formatter("%(asctime)s %(message)s"))
    if not task_log.hasHandlers():
        task_log.addHandler(handler)
    task_log.setLevel(level or logging.INFO)
    try:
        yield
    finally:
        task_log.setLevel(level)
        task_log.removeHandler(handler)


class Command(BaseCommand):
    """The worker of an `AqueductBackend`."""

    help = "Runs tasks until SIGTERM or Ctrl-C, and then lets the running ones finish."

    def add_arguments(self, parser: CommandParser) -> None:
        add = parser.add_argument
        add("queues", nargs="*", help="Earlier queues are served first. Default: all of QUEUES.")
        add("--backend", default="default", help="The backend's name in TASKS.")
        add("--concurrency", type=int, default=1, help="How many tasks run at once. Default: 1.")
        limit = "An attempt's time limit, which inf lifts. Default: 1800."
        add("--job-timeout", type=float, metavar="SECONDS", help=limit)
        add("--max-tasks", type=int, metavar="COUNT", help="Ends after so many attempts.")
        add("--until-empty", action="store_true", help="Ends when the queues have no task left.")
        consent = "Applies changed options although they delete tasks or results."
        add("--accept-losses", action="store_true", help=consent)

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
        if options["max_tasks"] is not None and options["max_tasks"] < 1:
            raise CommandError("--max-tasks must be at least 1.")
        if options["verbosity"] and not options["until_empty"]:
            self.stdout.write(f"Starting a worker for the queues {', '.join(queues)}.")
        passed = {name: options[name] for name in ("concurrency", "job_timeout", "until_empty")}
        is_shown = options["verbosity"] and not backend.client._nodes.in_memory
        try:
            with _showing_tasks() if is_shown else nullcontext():
                Worker(backend, options["max_tasks"]).work(
                    queues, options["accept_losses"], **passed
                )
        except AqueductError as error:
            needs_consent = (error.code, error.status) == ("not_allowed", 409)
            advice = f"{error.message}; to go on, start one worker with --accept-losses"
            raise CommandError(advice if needs_consent else str(error)) from error
        except ImproperlyConfigured as error:
            raise CommandError(str(error)) from error
