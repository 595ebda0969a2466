"""Answers over TLS from a gateway that closes its connections."""

import asyncio
import os
import socket
import ssl
from concurrent.futures import Future, ThreadPoolExecutor, wait
from pathlib import Path

from conftest import SOON

from aqueduct_client._runtime import _connect


def test_asyncio_reads_all_of_a_long_answer_before_the_end_of_its_connection() -> None:
    ca = Path(os.environ["CA_FILE"])
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(ca.with_name("node.pem"), ca.with_name("node.key"))
    length = 100_000

    def answer(server: socket.socket) -> None:
        with context.wrap_socket(server.accept()[0], server_side=True) as connection:
            connection.recv(1)
            connection.sendall(bytes(length))

    async def read(port: int, answered: Future[None]) -> int:
        connection = await _connect("127.0.0.1", port)
        await connection.start_tls(ssl.create_default_context(cafile=ca), "127.0.0.1", SOON)
        connection.send(b"?")
        wait([answered], 1)  # the loop is busy while the answer and its end arrive
        received = 0
        while piece := await connection.receive(SOON):
            received += len(piece)
        return received

    with ThreadPoolExecutor(1) as pool, socket.create_server(("127.0.0.1", 0)) as server:
        assert asyncio.run(read(server.getsockname()[1], pool.submit(answer, server))) == length
