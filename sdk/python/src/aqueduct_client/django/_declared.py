"""Finds tasks by name. A name comes from an event, so it never causes an import."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Any

from django.utils.module_loading import autodiscover_modules

from ._interface import InvalidTask, base

if TYPE_CHECKING:
    Task = base.Task[..., Any]

_tasks: dict[str, Task] = {}


def add(task: Task) -> None:
    """Remembers a task, which its module may keep under another name than the function's."""
    if task.name == "<lambda>":
        raise InvalidTask("A worker finds a task by its name, and a lambda has none: use `def`.")
    _tasks[task.module_path] = task


def discover() -> None:
    """Imports the module `tasks` of each installed app."""
    autodiscover_modules("tasks")


def find(path: str) -> Task:
    """The task that was declared for the function of this path."""
    if path not in _tasks:
        discover()
    # A task that was declared for another backend is known only to its module.
    module, _, name = path.rpartition(".")
    task = _tasks.get(path) or getattr(sys.modules.get(module), "__dict__", {}).get(name)
    if not isinstance(task, base.Task):
        raise InvalidTask(
            f"{path!r} is not a declared task. Mark it with @task, and define or import it in "
            "the module `tasks` of an installed app."
        )
    return task
