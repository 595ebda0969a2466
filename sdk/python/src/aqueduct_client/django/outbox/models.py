"""The table of the outbox."""

from django.db import models


class OutboxTask(models.Model):
    """A task that the cluster is not known to have. To delete the row drops the task."""

    id = models.BigAutoField(primary_key=True)
    task_id = models.CharField(max_length=36, unique=True)
    backend = models.TextField()
    queue = models.TextField()
    path = models.TextField()
    priority = models.IntegerField()
    # PostgreSQL's own type for JSON would reorder keys, and refuse the character NUL.
    call = models.TextField()
    """JSON with `args`, `kwargs`, `enqueued_at` and `run_after`."""
    trace = models.TextField()
    """JSON with the caller's trace context."""
    due = models.FloatField(db_index=True)
    """The Unix time before which workers leave the row alone."""
    claims = models.IntegerField(default=0)
    """How often a sender has taken the row for itself."""
    error = models.TextField(blank=True, default="")
    """Why the last send has failed."""

    class Meta:
        default_permissions = ()

    def __str__(self) -> str:
        return f"{self.path} (id {self.task_id})"
