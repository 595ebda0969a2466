"""The app's configuration, which Django finds by itself."""

from importlib import import_module

from django.apps import AppConfig

from ._interface import tasks


class AqueductConfig(AppConfig):
    """Without it, the app's label would be `django`."""

    name = "aqueduct_client.django"
    label = "aqueduct"

    def ready(self) -> None:
        # django-tasks registers the backends' checks only if it is an installed app itself.
        import_module(f"{tasks.__name__}.checks")
