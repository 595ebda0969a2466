"""Reads an HTTP/1.1 response from the bytes of a connection. There is no I/O here."""

import re
from collections.abc import Mapping
from functools import lru_cache

HEAD_BYTES_MAX = 64 << 10
BODY_BYTES_MAX = 256 << 20
STATUS_LINE = re.compile(r"HTTP/1\.([01]) ([0-9]{3})\b")
CHUNK_SIZE = re.compile(rb"[0-9a-fA-F]+")


class NotHttp(OSError):
    """The peer's bytes are not a whole HTTP response."""


# Within a second, most answers to one kind of request have the same head.
@lru_cache(maxsize=16)
def _parse_head(head: bytes) -> tuple[int, Mapping[str, str], bool, int | None, bool] | None:
    """The fields of `Response` that its head decides, or `None` for an interim response."""
    first, *lines = head.decode("latin-1").split("\r\n")
    matched = STATUS_LINE.match(first)
    if not matched:
        raise NotHttp("the answer is not HTTP/1.1")
    status = int(matched[2])
    if status < 200:
        return None
    headers = {}
    for line in lines:
        name, _, value = line.partition(":")
        headers[name.lower()] = value.strip()
    is_chunked = "chunked" in headers.get("transfer-encoding", "").lower()
    length = "0" if is_chunked or status in (204, 304) else headers.get("content-length")
    if length is not None and not re.fullmatch("[0-9]{1,18}", length):
        raise NotHttp("the answer's length is not a number")
    missing = None if length is None else int(length)
    closes = matched[1] == "0" or "close" in headers.get("connection", "").lower()
    return status, headers, is_chunked, missing, missing is not None and not closes


class Response:
    """A response, as far as it has arrived. `status` is 0 until its head is complete."""

    def __init__(self) -> None:
        self.status = 0
        self.headers: Mapping[str, str] = {}
        self.body = bytearray()
        self.has_begun = False
        self.is_complete = False
        self.is_reusable = False
        """Whether the connection may carry another request after it."""
        self._unread = bytearray()
        self._is_chunked = False
        # The bytes that the body or the current chunk still lacks. `None`: until the peer closes.
        self._missing: int | None = None

    def feed(self, data: bytes) -> None:
        """Takes the next bytes. Empty ones mean that the peer has closed the connection."""
        if not data:
            if not self.status or self._missing is not None:
                raise NotHttp("the connection was closed before the answer was complete")
            self.is_complete = True
            return
        self.has_begun = True
        self._unread += data
        while not self.is_complete and (self._read_body() if self.status else self._read_head()):
            pass
        if len(self._unread) > HEAD_BYTES_MAX or len(self.body) > BODY_BYTES_MAX:
            raise NotHttp("the answer is too long")
        if self.is_complete and self._unread:
            self.is_reusable = False

    def _take(self, end: bytes) -> bytes | None:
        """Removes and returns the unread bytes before `end`, if that has arrived."""
        length = self._unread.find(end)
        if length < 0:
            return None
        taken = bytes(self._unread[:length])
        del self._unread[: length + len(end)]
        return taken

    def _read_head(self) -> bool:
        if not b"HTTP/".startswith(self._unread[:5]):
            raise NotHttp("the answer is not HTTP")
        head = self._take(b"\r\n\r\n")
        if head is None:
            return False
        if parsed := _parse_head(head):
            self.status, self.headers, self._is_chunked, self._missing, self.is_reusable = parsed
        return True

    def _read_body(self) -> bool:
        piece = self._unread[: self._missing]
        self.body += piece
        del self._unread[: len(piece)]
        if self._missing is None:
            return False
        self._missing -= len(piece)
        if self._missing > 0:
            return False
        if self._is_chunked:
            return self._read_chunk_size()
        self.is_complete = True
        return False

    def _read_chunk_size(self) -> bool:
        if self._unread.startswith(b"\r\n"):  # ends the chunk before
            del self._unread[:2]
        if b"\r\n" not in self._unread:
            return False
        matched = CHUNK_SIZE.match(self._unread)
        if not matched:
            raise NotHttp("the answer has a chunk without a size")
        size = int(matched[0], 16)
        if size == 0:
            self.is_complete = self._take(b"\r\n\r\n") is not None
            return False
        self._take(b"\r\n")
        self._missing = size
        return True
