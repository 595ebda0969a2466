"""Publishes orders to the channel `orders`: python publish.py [COUNT]"""

import json
import sys
import uuid

from cloudevents.core.bindings.http import to_binary_event
from cloudevents.core.v1.event import CloudEvent

from aqueduct import call

count = int(sys.argv[1]) if len(sys.argv) > 1 else 1
for number in range(1, count + 1):
    # Every attempt has this source and id, so the channel takes the event once.
    attributes = {
        "source": "/shop",
        "id": str(uuid.uuid4()),
        "type": "order.placed",
        "datacontenttype": "application/json",
    }
    event = CloudEvent(attributes, {"order": number, "item": "crème brûlée"})
    message = to_binary_event(event)
    answer = call("POST", "/v1/channels/orders/events", message.body, message.headers)
    print(json.dumps({"id": event.get_id(), **answer["accepted"][0]}), flush=True)
