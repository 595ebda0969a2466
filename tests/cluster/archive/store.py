"""A store with the demands of real ones, for stores.rs. Its bucket is the current directory.

It takes an upload only with a checksum, and cannot delete many objects at once. It never lists
the names that end with HIDDEN. Port 8333 is plain, 8334 has TLS with ../store.pem, and 8335 is a
proxy that leads every CONNECT to 8334.
"""

import os
import select
import socket
import ssl
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

DATE = "<LastModified>2027-01-01T00:00:00Z</LastModified>"


def listing(query: dict[str, str]) -> str:
    prefix, rows = query.get("prefix", ""), set()
    for path in Path().rglob("*"):
        key = str(path)
        is_wanted = key.startswith(prefix) and key > query.get("start-after", "")
        if not path.is_file() or not is_wanted or key.endswith(os.environ["HIDDEN"]):
            continue
        folder, slash, _ = key.removeprefix(prefix).partition("/")
        if slash and "delimiter" in query:
            rows.add(
                f"<CommonPrefixes><Prefix>{prefix}{folder}/</Prefix></CommonPrefixes>"
            )
        else:
            size = path.stat().st_size
            rows.add(f"<Contents><Key>{key}</Key><Size>{size}</Size>{DATE}</Contents>")
    return f"<ListBucketResult>{''.join(sorted(rows))}</ListBucketResult>"


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def reply(self, status: int, body: bytes = b"") -> None:
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("ETag", '"1"')
        self.send_header("Last-Modified", self.date_time_string())
        self.end_headers()
        self.wfile.write(body)

    def refuse(self, status: int, code: str, text: str = "") -> None:
        self.reply(
            status,
            f"<Error><Code>{code}</Code><Message>{text}</Message></Error>".encode(),
        )

    def serve(self) -> None:
        url = urlsplit(self.path)
        path = Path(url.path.removeprefix("/backups").lstrip("/"))
        query = dict(parse_qsl(url.query))
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if self.command == "POST":
            self.refuse(501, "NotImplemented")
        elif self.command == "PUT" and "x-amz-checksum-sha256" not in self.headers:
            self.refuse(
                400, "InvalidRequest", "Content-MD5 OR x-amz-checksum- is required"
            )
        elif self.command == "PUT":
            path.parent.mkdir(parents=True, exist_ok=True)
            part = Path(f"../part-{threading.get_ident()}")
            part.write_bytes(body)
            part.rename(path)
            self.reply(200)
        elif self.command == "DELETE":
            path.unlink(missing_ok=True)
            self.reply(204)
        elif "list-type" in query:
            self.reply(200, listing(query).encode())
        elif path.is_file():
            self.reply(200, path.read_bytes())
        else:
            self.refuse(404, "NoSuchKey")

    def tunnel(self) -> None:
        self.close_connection = True
        with socket.create_connection(("127.0.0.1", 8334)) as store:
            self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
            other = {store: self.connection, self.connection: store}
            while True:
                side = select.select(list(other), [], [])[0][0]
                if not (data := side.recv(65536)):
                    return
                other[side].sendall(data)

    do_GET = do_PUT = do_POST = do_DELETE = serve
    do_CONNECT = tunnel


ThreadingHTTPServer.request_queue_size = 64
secure, proxy, plain = (
    ThreadingHTTPServer(("127.0.0.1", n), Handler) for n in (8334, 8335, 8333)
)
if Path("../store.pem").exists():
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain("../store.pem", "../store.key")
    secure.socket = tls.wrap_socket(secure.socket, server_side=True)
for server in (secure, proxy, plain):
    threading.Thread(target=server.serve_forever).start()
