"""Django's task interface: `django.tasks`, or the package django-tasks."""

from importlib.util import find_spec
from typing import TYPE_CHECKING

import django
from django.conf import settings

__all__ = ["BaseTaskBackend", "InvalidTask", "base", "exceptions", "signals", "tasks", "to_json"]


def _uses_package() -> bool:
    has_package = find_spec("django_tasks") is not None
    if django.VERSION >= (6, 0):
        return has_package and "django_tasks" in settings.INSTALLED_APPS
    if not has_package:
        raise ImportError("before Django 6.0, tasks need `pip install 'django-tasks>=0.12'`")
    return True


if TYPE_CHECKING or _uses_package():
    import django_tasks as tasks
    from django_tasks import base, exceptions, signals
    from django_tasks.backends.base import BaseTaskBackend
    from django_tasks.utils import normalize_json as to_json
else:
    from django import tasks
    from django.tasks import base, exceptions, signals
    from django.tasks.backends.base import BaseTaskBackend
    from django.utils.json import normalize_json as to_json

# django-tasks 0.12 has the longer name.
InvalidTask: type[Exception] = (
    getattr(exceptions, "InvalidTask", None) or exceptions.InvalidTaskError
)
