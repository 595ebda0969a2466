"""Notices that a queue was removed. Creating it again would strand jobs after a move."""

import math
import time

from . import _admin
from ._errors import AqueductError, OutcomeUnknown
from ._rules import QUEUE_PROXY
from ._session import Session, proxy_route

# A channel accepts events without its proxy, so a producer looks for that after so many seconds.
LOOK_INTERVAL = 5.0
HINT = "if it has moved, connect to its new cluster; to create it again, start the program again"


def is_missing(error: AqueductError) -> bool:
    """Whether a call was refused for lack of a channel or a proxy."""
    is_refused = not isinstance(error, OutcomeUnknown)
    return is_refused and error.code in ("unknown_channel", "unknown_proxy")


class Presence:
    """Whether a program has seen the channel and the proxy of a queue."""

    def __init__(self, channel: str) -> None:
        self.is_seen = False
        self._channel = channel
        self._next_look = -math.inf

    def note_seen(self) -> None:
        self.is_seen = True
        self._next_look = time.monotonic() + LOOK_INTERVAL

    async def look_if_due(self, session: Session) -> None:
        if time.monotonic() >= self._next_look:
            await self.look(session)

    async def look(self, session: Session) -> None:
        """Raises if the queue was seen, and its channel or its proxy is gone."""
        if not self.is_seen:
            return
        self.note_seen()  # concurrent calls need not look too
        try:
            await session.call(_admin.describe(proxy_route(self._channel, QUEUE_PROXY)))
        except AqueductError as error:
            if error.status == 403:  # the user may still have the right for its own call
                return
            self._next_look = -math.inf
            if not is_missing(error):
                raise
            part = "channel" if error.code == "unknown_channel" else f"proxy {QUEUE_PROXY!r}"
            message = f"the {part} of the queue {self._channel!r} was removed"
            raise AqueductError(error.code, message, HINT, error.status) from None
