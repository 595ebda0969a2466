"""A shop with the SDKs of OpenTelemetry and Sentry, which need a process of their own.

It reports errors to the address that it is given, and prints its spans.
"""

import asyncio
import json
import logging
import os
import sys

import sentry_sdk
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from sentry_sdk.integrations.asyncio import AsyncioIntegration
from sentry_sdk.integrations.logging import LoggingIntegration

from aqueduct_client import AsyncClient, Delivery, GiveUp, Retry

channel, dsn, settings = sys.argv[1:]
tracer = trace.get_tracer("shop")


def order(job: Delivery) -> None:
    if job.data % 10 < 2:
        sentry_sdk.set_user({"id": job.id})
    if job.data < 4:
        raise GiveUp("no card") if job.data == 0 else KeyError(job.id)
    if job.data == 4:
        raise Retry(1)
    job.publish(channel, 1, type="mail", id=f"{job.id}/mail")


async def order_async(job: Delivery) -> None:
    await asyncio.sleep(0)
    order(job)


async def request(client: AsyncClient, number: int) -> None:
    with tracer.start_as_current_span(str(number)):
        await client.publish(channel, number, type="ab"[number % 2], id=str(number))


async def main() -> None:
    more = [AsyncioIntegration(), LoggingIntegration(event_level=logging.ERROR)]
    # To import the installed web frameworks would take most of the time.
    sentry_sdk.init(
        dsn, auto_enabling_integrations=False, integrations=more if settings == "more" else []
    )
    exporter = InMemorySpanExporter()
    provider = TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    trace.set_tracer_provider(provider)
    access = os.environ["NODE_URLS"], os.environ["TOKEN"]
    async with AsyncClient(*access, ca=os.environ["CA_FILE"]) as client:
        await asyncio.gather(*(request(client, number) for number in range(20)))
        with tracer.start_as_current_span("worker"):
            await client.ensure_schedule(channel, "s", "@every 100d")
            handlers = {"a": order, "b": order_async, "mail": lambda _: None}
            await client.work(channel, "q", handlers, concurrency=2, until_empty=True)
    sentry_sdk.flush(60)
    print(json.dumps([json.loads(span.to_json()) for span in exporter.get_finished_spans()]))


asyncio.run(main())
