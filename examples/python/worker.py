"""Handles the events of the channel `orders` as the consumer `billing`. Start as many as you like."""

import json
import traceback

from cloudevents.core.formats.json import JSONFormat
from cloudevents.core.v1.event import CloudEvent

from aqueduct import call

PROXY = "/v1/channels/orders/proxies/billing"


def handle(event):
    """Your work goes here. An event can come twice: its source and id identify it.

    Its data is bytes if it is neither text nor valid JSON.
    """
    print(json.dumps({"id": event.get_id(), "data": event.get_data()}, default=repr), flush=True)


call("PUT", PROXY, {"from": "all"})
while True:
    pulled = call("POST", f"{PROXY}/pull", {"max": 100, "wait_ms": 20_000})
    ack, nack = [], []
    for delivery in pulled["deliveries"]:
        try:
            handle(JSONFormat().read(CloudEvent, json.dumps(delivery["event"])))
            ack.append(delivery["token"])
        except Exception:
            traceback.print_exc()
            nack.append(delivery["token"])
    if ack or nack:
        call("POST", f"{PROXY}/settle", {"ack": ack, "nack": nack, "delay_ms": 5_000})
