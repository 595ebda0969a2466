"""Calls the HTTP API of Aqueduct, and repeats a request at another node until one answers.

NODE_URLS lists the nodes, separated by commas. TOKEN is a user's token, if the cluster needs one.
"""

import http.client
import json
import os
import sys
import time
import urllib.error
import urllib.request
from collections import deque

NODES = deque(os.environ.get("NODE_URLS", "http://127.0.0.1:7403").split(","))
TOKEN = os.environ.get("TOKEN")
# Below the channel's dedup_window (2 minutes), within which a repeated event is recognised.
RETRY_SECONDS = 60
# Above the time for which a node holds a request during a failover or a long poll.
TIMEOUT_SECONDS = 40


def call(method, path, body, headers=None):
    """Returns the JSON answer. `body` is bytes, or a value to send as JSON."""
    if not isinstance(body, bytes):
        body, headers = json.dumps(body).encode(), {"Content-Type": "application/json"}
    headers = dict(headers or {})
    if TOKEN:
        headers["Authorization"] = f"Bearer {TOKEN}"
    deadline = time.monotonic() + RETRY_SECONDS
    while True:
        request = urllib.request.Request(NODES[0].rstrip("/") + path, body, headers, method=method)
        try:
            with urllib.request.urlopen(request, timeout=TIMEOUT_SECONDS) as response:
                return json.load(response)
        except urllib.error.HTTPError as error:
            problem = f"{error.code} {error.read().decode()}"
            if error.code not in (429, 503, 504):
                raise RuntimeError(f"{method} {path}: {problem}") from None
            pause = float(error.headers.get("Retry-After", 0.2))
        except (OSError, http.client.HTTPException) as error:
            problem, pause = error, 0.2
        if time.monotonic() + pause > deadline:
            raise TimeoutError(f"{method} {path}: {problem}")
        print(f"{NODES[0]}: {problem}; trying again", file=sys.stderr)
        NODES.rotate(-1)
        time.sleep(pause)
