"""Publishes, pulls and settles with the package `api`, which openapi-python-client has generated."""

import io
import sys

import httpx_sse
from api import AuthenticatedClient, models, types
from api.api.events import publish, publish_batch, pull, settle
from api.api.proxies import create_proxy
from api.api.qos import set_proxy_qos


def order(number: int) -> models.CloudEvent:
    return models.CloudEvent(
        specversion=models.CloudEventSpecversion.VALUE_0,
        id=str(number),
        source="/shop",
        type_="order",
        data={"n": number},
    )


def publish_and_consume(client: AuthenticatedClient) -> None:
    create_proxy.sync("default", "python", client=client)
    qos = models.QosInput(ack_wait="1m", redelivery_delay=[100, "1s"])
    changed = set_proxy_qos.sync_detailed("default", "python", client=client, body=qos)
    assert changed.status_code == 200, changed

    plain = models.PublishJsonBody.from_dict({"n": 1})
    publish.sync("default", client=client, body=plain, type_="order")
    publish.sync("default", client=client, body=order(2))
    publish_batch.sync("default", client=client, body=[order(3), order(4)])
    publish.sync("default", client=client, body=types.File(io.BytesIO(b"\xff")))

    events: list[models.CloudEvent] = []
    while len(events) < 5:
        request = models.PullRequest(wait_ms=20_000)
        pulled = pull.sync("default", "python", client=client, body=request)
        assert isinstance(pulled, models.Pulled) and pulled.deliveries, pulled
        events += [delivery.event for delivery in pulled.deliveries]
        acks = models.SettleRequest(ack=[each.token for each in pulled.deliveries])
        settle.sync("default", "python", client=client, body=acks)
    assert [event.data for event in events[:4]] == [{"n": n} for n in range(1, 5)]
    assert events[4]["data_base64"] == "/w=="


def follow(client: AuthenticatedClient) -> None:
    http, path = client.get_httpx_client(), "/v1/channels/default/events"
    with httpx_sse.connect_sse(http, "GET", path) as stream:
        first = next(stream.iter_sse())
    assert (first.event, first.json()) == ("position", {"after": 5})
    assert first.id.endswith("-5")


with AuthenticatedClient(base_url=sys.argv[1], token=sys.argv[2]) as connected:
    publish_and_consume(connected)
    follow(connected)
