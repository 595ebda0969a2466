"""The backend's own signal, besides those of Django's tasks."""

from django.dispatch import Signal

__all__ = ["task_enqueue_failed"]

task_enqueue_failed = Signal()
"""A task could not be sent after its commit, and no outbox has it.

Receivers get `task_result`, which has the task and its arguments, and `exception`.
"""
