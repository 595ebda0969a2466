"""Reading HTTP responses."""

import random
from contextlib import suppress

import pytest

from aqueduct_client._http import NotHttp, Response

CHUNKED = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2;x=y\r\na\r\r\n2\r\n\nb\r\n0\r\n"
RESPONSES = [
    (b"HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\na\r\nb", True),
    (b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200\r\nContent-Length:4\r\n\r\na\r\nb", True),
    (b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\nConnection: Close\r\n\r\na\r\nb", False),
    (CHUNKED + b"\r\n", True),
    (CHUNKED + b"Trailer: 1\r\n\r\n", True),
]


def read(*pieces: bytes) -> Response:
    response = Response()
    for piece in pieces:
        assert not response.is_complete
        response.feed(piece)
    return response


@pytest.mark.parametrize(("sent", "is_reusable"), RESPONSES)
def test_a_response_is_the_same_however_it_is_cut(sent: bytes, is_reusable: bool) -> None:
    cuts = [[sent[:at], sent[at:]] for at in range(1, len(sent))]
    for pieces in [[bytes([byte]) for byte in sent], *cuts]:
        response = read(*pieces)
        assert (response.status, response.body) == (200, b"a\r\nb")
        assert (response.is_complete, response.is_reusable) == (True, is_reusable)
    for at in range(1, len(sent)):
        with pytest.raises(NotHttp):
            read(sent[:at], b"")


def test_a_response_without_a_length_ends_with_its_connection() -> None:
    response = read(b"HTTP/1.0 200 OK\r\n\r\nab", b"")
    assert (response.body, response.is_complete, response.is_reusable) == (b"ab", True, False)


def test_damaged_bytes_raise_only_not_http() -> None:
    chance = random.Random(1)
    refused = 0
    for _ in range(3000):
        damaged = bytearray(chance.choice(RESPONSES)[0])
        damaged[chance.randrange(len(damaged))] = chance.choice(b"\r\n0f-: \xff\xb2")
        refused += 1
        with suppress(NotHttp):
            read(bytes(damaged))
            refused -= 1
    assert 0 < refused < 3000
