"""Hooks for schemathesis: keep what the document's examples name in existence, and keep pulls short."""

import os

import requests
import schemathesis

CHANNEL = "/v1/channels/orders"
FIXTURES = [
    ("PUT", CHANNEL, {}),
    ("PUT", f"{CHANNEL}/proxies/billing", {}),
    ("PUT", f"{CHANNEL}/proxies/failing", {"filter": "a = 1", "qos": {"on_filter_error": "dead_letter"}}),
    ("POST", f"{CHANNEL}/events?type=order", {"total": 12}),
    ("POST", "/v1/users", {"name": "shop"}),
    ("POST", "/v1/clusters", {"name": "paris"}),
]


def send(method, path, body=None):
    headers = {"Authorization": f"Bearer {os.environ['TOKEN']}"}
    requests.request(method, os.environ["ORIGIN"] + path, json=body, headers=headers, timeout=30)


def create_fixtures():
    for fixture in FIXTURES:
        send(*fixture)


@schemathesis.hook
def before_call(context, case, kwargs):
    assert case.path != "/v1/bridges", "generated requests must not define a bridge"
    for part in (case.body, case.query):
        wait_ms = part.get("wait_ms") if isinstance(part, dict) else None
        if isinstance(wait_ms, int) and 10 < wait_ms <= 60_000:
            part["wait_ms"] = 10


@schemathesis.hook
def after_call(context, case, response):
    # A quota would refuse later requests.
    if case.path == "/v1/quotas/{quota}" and response.status_code == 201:
        send("DELETE", f"/v1/quotas/{response.json()['name']}")
    if response.status_code != 200:
        return
    # A suspended supplier admin or a small queue would make later requests wait.
    if case.path.endswith(("/suspend", "/qos", "/filter")) and case.method != "GET":
        send("DELETE", CHANNEL)
        create_fixtures()
    elif case.method == "DELETE":
        create_fixtures()


create_fixtures()
