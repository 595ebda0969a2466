"""The app's configuration, which Django finds by itself."""

from django.apps import AppConfig


class OutboxConfig(AppConfig):
    """Its label leaves `outbox` to the project."""

    name = "aqueduct_client.django.outbox"
    label = "aqueduct_outbox"
