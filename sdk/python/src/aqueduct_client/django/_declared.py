"""Finds tasks by name. A name comes from an event, so it never causes an import."""

from __future__ import annotations

import sys
from dataclasses import MISSING, fields
from typing import TYPE_CHECKING, Any

from django.utils.module_loading import autodiscover_modules

from ._interface import InvalidTask, base

if TYPE_CHECKING:
    Task = base.Task[..., Any]

STAND_IN = "aqueduct_stand_in"

_tasks: dict[str, Task] = {}


def add(task: Task) -> None:
    """Remembers a task, which its module may keep under another name than the function's."""
    if task.name == "<lambda>":
        raise InvalidTask("A worker finds a task by its name, and a lambda has none: use `def`.")
    if not hasattr(task.func, STAND_IN):
        _tasks[task.module_path] = task


def discover() -> None:
    """Imports the module `tasks` of each installed app."""
    autodiscover_modules("tasks")


def find(path: str) -> Task | None:
    """The task that was declared for the function of this path."""
    if path not in _tasks:
        discover()
    # A task that was declared for another backend is known only to its module.
    module, _, name = path.rpartition(".")
    task = _tasks.get(path) or getattr(sys.modules.get(module), "__dict__", {}).get(name)
    return task if isinstance(task, base.Task) else None


def unknown(path: str) -> Exception:
    """The error for a task that this process does not have."""
    return InvalidTask(
        f"{path!r} is not a declared task. Mark it with @task, and define or import it in "
        "the module `tasks` of an installed app."
    )


def describe(path: str, **options: Any) -> Task:
    """The task of a result. In a deployment, this process may not know it or its queue yet."""
    declared = find(path)
    if declared is None:
        options["func"] = _stand_in(path)
    # Django's constructor would check the task against the settings of this process.
    task: Task = object.__new__(type(declared) if declared else base.Task)
    for field in fields(task):
        default = None if field.default is MISSING else field.default
        value = options.get(field.name, getattr(declared, field.name, default))
        object.__setattr__(task, field.name, value)
    return task


def _stand_in(path: str) -> object:
    def function(*args: object, **kwargs: object) -> None:
        raise unknown(path)

    module, _, name = path.rpartition(".")
    function.__module__ = module
    function.__name__ = name
    function.__qualname__ = name
    setattr(function, STAND_IN, True)
    return function
