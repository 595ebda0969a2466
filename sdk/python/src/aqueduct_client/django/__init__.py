"""A backend for Django's tasks. As an installed app, it adds the command `aqueduct_worker`."""

from ._backend import AqueductBackend

__all__ = ["AqueductBackend"]
