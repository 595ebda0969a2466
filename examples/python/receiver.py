"""Receives a webhook and verifies its signatures: WEBHOOK_SECRET=whsec_... python receiver.py [PORT]"""

import json
import os
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from cloudevents.core.bindings.http import HTTPMessage, from_http_event
from standardwebhooks import Webhook, WebhookVerificationError

webhook = Webhook(os.environ["WEBHOOK_SECRET"])
printing = threading.Lock()


def handle(event):
    """Your work goes here. An event can come twice: its source and id identify it.

    Its data is bytes if it is neither text nor valid JSON.
    """
    with printing:
        print(json.dumps({"id": event.get_id(), "data": event.get_data()}, default=repr), flush=True)


class Receiver(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self):
        headers = dict(self.headers)
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        try:
            webhook.verify(body, headers, json_parse=False)
        except WebhookVerificationError:
            return self.send_error(401)
        handle(from_http_event(HTTPMessage(headers, body)))
        # 2xx acknowledges the event. After an exception there is no answer, and it comes again.
        self.send_response(204)
        self.end_headers()


port = int(sys.argv[1]) if len(sys.argv) > 1 else 8080
server = ThreadingHTTPServer(("127.0.0.1", port), Receiver)
print(json.dumps({"url": f"http://127.0.0.1:{server.server_port}/"}), flush=True)
server.serve_forever()
