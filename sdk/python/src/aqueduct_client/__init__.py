"""A client for the HTTP API of Aqueduct. `Client` blocks, and `AsyncClient` is for asyncio."""

from ._admin import Backlog
from ._async_client import AsyncClient
from ._client import Client
from ._erasure import Erased
from ._errors import (
    AqueductError,
    EventsMissing,
    GiveUp,
    JobFailed,
    OutcomeUnknown,
    Retry,
    Snooze,
    VersionConflict,
)
from ._events import Accepted, Delivery, Event, Gap, NewEvent
from ._middleware import Middleware
from ._queue import AsyncQueue, Queue
from ._queued import JobStatus
from ._schedules import Schedule
from ._status import Attempt
from ._subjects import Cancellation

__all__ = [
    "Accepted",
    "AqueductError",
    "AsyncClient",
    "AsyncQueue",
    "Attempt",
    "Backlog",
    "Cancellation",
    "Client",
    "Delivery",
    "Erased",
    "Event",
    "EventsMissing",
    "Gap",
    "GiveUp",
    "JobFailed",
    "JobStatus",
    "Middleware",
    "NewEvent",
    "OutcomeUnknown",
    "Queue",
    "Retry",
    "Schedule",
    "Snooze",
    "VersionConflict",
]
