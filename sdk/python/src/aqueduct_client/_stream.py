"""A channel's server-sent events, read across lost connections."""

from collections import deque
from collections.abc import Sequence
from urllib.parse import urlencode

from . import _json
from ._admin import Position, position, type_list
from ._connections import Exchange, Silence
from ._errors import AqueductError
from ._events import Event, Gap, read_event
from ._nodes import ATTEMPT_TIMEOUT, log
from ._session import EVENT_STREAM, Request, Session

# The interval at which a node sends comments in an idle stream.
KEEP_ALIVE = 2
RECONNECT_PAUSE = 0.2


class Stream:
    """Yields the events of the channel at `path`, and what is missing among them."""

    def __init__(
        self,
        path: str,
        start: Position | None,
        until: Position | None,
        types: str | Sequence[str] | None,
        filter: str | None,
    ) -> None:
        begin = "new" if start is None else position("start", start)
        selection = [("from", begin), ("filter", filter or "")]
        selection += [("type", name) for name in type_list(types)]
        self._path = path
        self._query = urlencode([(name, _json.plain(value)) for name, value in selection])
        self._until = "" if until is None else str(position("until", until))
        # What `until` came to at the node. Unlike "now", it stays the same on the next connection.
        self._end = ""
        self._has_ended = False
        self._channel_id: int | None = None
        self._position = ""
        self._exchange: Exchange | None = None
        self._node = 0
        self._items: deque[Event | Gap] = deque()
        self._fields: dict[str, str] = {}

    def close(self) -> None:
        """Closes the connection. The next call resumes on a new one."""
        if self._exchange:
            self._exchange.socket.close()
        self._exchange = None
        self._fields = {}

    async def next(self, session: Session) -> Event | Gap | None:
        """Waits for the next item. `None` if the stream has reached its end."""
        while not self._items:
            if self._has_ended:
                return None
            try:
                if self._exchange is None:
                    await self._open(session)
                else:
                    await self._read(session, self._exchange)
                continue
            except OSError as error:
                log.info("the stream is opened again after: %s", error)
                if isinstance(error, Silence):
                    session.nodes.leave(self._node)
            except AqueductError as error:
                was_removed = error.code == "unknown_channel" and self._channel_id is not None
                if not ((was_removed and not self._until) or session.nodes.is_temporary(error)):
                    raise
                session.nodes.warn({"message": error.message, "hint": "the stream keeps trying"})
            self.close()
            await session.pause(RECONNECT_PAUSE)
        return self._items.popleft()

    async def _open(self, session: Session) -> None:
        # A position belongs to one channel, and not to a later one of the same name.
        describe = Request("GET", self._path, "id")
        former_id = self._channel_id
        self._channel_id = (await session.call(describe))["id"]
        if former_id not in (None, self._channel_id):
            self._position = "0"
            self._has_ended = bool(self._until)
            self._items.append(Gap(channel_remade=True))
            return
        headers = f"Accept: {EVENT_STREAM}\r\nPrefer: keep-alive={KEEP_ALIVE}\r\n"
        headers += f"Last-Event-ID: {self._position}\r\n"
        path = f"{self._path}/events?{self._query}"
        if self._until:
            # A node's first message has the position. Until then, start and end are both open.
            path += "&" + urlencode({"until": self._end if self._position else self._until})
        request = Request("GET", path, EVENT_STREAM, headers=headers)
        self._node, exchange = await session.call(request)
        self._exchange = exchange
        self._end = exchange.response.headers.get("aqueduct-until", self._until)
        if (await session.call(describe))["id"] != self._channel_id:
            self.close()

    async def _read(self, session: Session, exchange: Exchange) -> None:
        response = exchange.response
        while (end := response.body.rfind(b"\n")) < 0:
            if response.is_complete:
                raise ConnectionResetError("the node has ended it")
            await exchange.read(KEEP_ALIVE + session.nodes.silence_max(ATTEMPT_TIMEOUT))
        lines = response.body[:end].decode().split("\n")
        del response.body[: end + 1]
        # A node writes `data` as one line.
        for line in lines:
            if line:
                name, _, value = line.partition(":")
                self._fields[name] = value.removeprefix(" ")
            elif "data" in self._fields:
                self._take_message(session, self._fields)
                self._fields = {}

    def _take_message(self, session: Session, fields: dict[str, str]) -> None:
        name = fields.get("event")
        data = _json.loads(fields["data"])
        if name == "end" and "error" in data:
            raise ConnectionResetError(data["error"]["message"])
        self._position = fields.get("id", self._position)
        if name == "end":
            self._has_ended = True
        elif name is None:
            self._items.append(read_event(data))
        elif name == "gap":
            self._items.append(Gap(data["first"], data["last"]))
        elif name == "start_gap":
            self._items.append(Gap())
        elif name == "warning":
            session.nodes.warn(data)
        elif name == "filter_errors":
            session.nodes.warn({"message": "the filter fails", "hint": str(data["latest"])})
