"""A reverse proxy without TLS that sends each request to the next node, and records them."""

import itertools
import ssl
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import httpx
from conftest import SOON, Cluster

PIECE_BYTES = 25_000


class Gateway(ThreadingHTTPServer):
    request_queue_size = 256

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"127.0.0.1:{self.server_port}"
        self.token = cluster.access["token"]
        self.nodes = itertools.cycle(cluster.urls)
        self.http = httpx.Client(
            verify=ssl.create_default_context(cafile=cluster.access["ca"]), timeout=SOON
        )
        self.requests: list[tuple[str, bytes]] = []
        self.clients: set[int] = set()
        self.answer_bytes = 0
        self.own_status: Callable[[bytes], int | None] = lambda _: None
        """Gets each request's body. A status makes the gateway answer with a page of its own."""
        self.own_page = b"<h1>a page of the gateway</h1>"
        self.loses: Callable[[bytes], bool] = lambda _: False
        """Gets each answer's body. `True` makes the gateway close the connection instead."""
        self.seconds_per_piece = 0.0
        threading.Thread(target=self.serve_forever, args=[0.01]).start()

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Gateway

    def do_POST(self) -> None:
        gateway = self.server
        body = self.rfile.read(int(self.headers["Content-Length"]))
        gateway.requests.append((self.path, body))
        gateway.clients.add(self.client_address[1])
        status = gateway.own_status(body)
        content = gateway.own_page
        if status is None:
            url = next(gateway.nodes) + self.path
            headers = self.headers.items()
            answer = gateway.http.request(self.command, url, content=body, headers=headers)
            status = answer.status_code
            content = answer.content
        if gateway.loses(content):
            self.close_connection = True
            return
        gateway.answer_bytes += len(content)
        with suppress(ConnectionError):
            self.send_response(status)
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            for at in range(0, len(content), PIECE_BYTES):
                time.sleep(gateway.seconds_per_piece)  # the speed of the link
                self.wfile.write(content[at : at + PIECE_BYTES])

    do_GET = do_PUT = do_POST

    def log_message(self, *_: object) -> None:
        pass
