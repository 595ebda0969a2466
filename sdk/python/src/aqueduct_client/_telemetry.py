"""Works with OpenTelemetry and Sentry, each only if the program has imported it."""

import sys
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from functools import cache
from importlib import import_module
from typing import Any


class OpenTelemetry:
    """The parts of its API that are used here."""

    def __init__(self) -> None:
        self.context = import_module("opentelemetry.context")
        self.trace = import_module("opentelemetry.trace")
        self.tracer = self.trace.get_tracer("aqueduct-client")
        # Other propagators have names that no attribute of an event can have.
        w3c = import_module("opentelemetry.trace.propagation.tracecontext")
        self.propagator = w3c.TraceContextTextMapPropagator()


_load = cache(OpenTelemetry)
_NOTHING = nullcontext()


def _otel() -> OpenTelemetry | None:
    return _load() if sys.modules.get("opentelemetry.trace") else None


def is_in_use() -> bool:
    return "opentelemetry.trace" in sys.modules or "sentry_sdk" in sys.modules


def _attributes(operation: str, channel: str | None) -> dict[str, Any]:
    return {
        "messaging.system": "aqueduct",
        "messaging.operation.name": operation,
        "messaging.operation.type": operation,
    } | ({} if channel is None else {"messaging.destination.name": channel})


def of_event(id: object, type: object) -> dict[str, str]:
    """The attributes of a span about one event."""
    return {"messaging.message.id": str(id), "cloudevents.event_type": str(type)}


def of_batch(count: int) -> dict[str, int]:
    """The attributes of a span about several events."""
    return {"messaging.batch.message_count": count}


def trace_context() -> dict[str, str]:
    """The caller's `traceparent` and `tracestate`."""
    carrier: dict[str, str] = {}
    if otel := _otel():
        otel.propagator.inject(carrier)
    return carrier


def sending(channel: str | None, attributes: Mapping[str, Any]) -> AbstractContextManager[None]:
    """The span of a call that publishes."""
    otel = _otel()
    return _NOTHING if otel is None else _sending(otel, channel, attributes)


@contextmanager
def _sending(
    otel: OpenTelemetry, channel: str | None, attributes: Mapping[str, Any]
) -> Iterator[None]:
    name = "send" if channel is None else f"send {channel}"
    attributes = {**_attributes("send", channel), **attributes}
    with otel.tracer.start_as_current_span(name, None, otel.trace.SpanKind.PRODUCER, attributes):
        yield


class JobSpan:
    """The span of one attempt, which may end in another thread."""

    def __init__(self) -> None:
        self._span: Any = None

    def start(self, fields: Mapping[str, Any], event: Mapping[str, Any]) -> None:
        """Makes it current in a context that is never used for anything but this job."""
        if otel := _otel():
            carrier = {name: str(event.get(name, "")) for name in ("traceparent", "tracestate")}
            parent = otel.propagator.extract(carrier, otel.context.Context())
            attributes = {
                **_attributes("process", fields["channel"]),
                **of_event(fields["event_id"], fields["event_type"]),
                "messaging.consumer.group.name": fields["proxy"],
                "messaging.aqueduct.attempt": fields["attempt"],
            }
            name = f"process {fields['channel']}"
            self._span = otel.tracer.start_span(
                name, parent, otel.trace.SpanKind.CONSUMER, attributes
            )
            otel.context.attach(otel.trace.set_span_in_context(self._span, parent))

    def fail(self, error: BaseException, reason: str) -> None:
        if self._span is not None:
            trace = _load().trace
            self._span.set_status(trace.Status(trace.StatusCode.ERROR, reason))
            self._span.set_attribute("error.type", type(error).__qualname__)
            with suppress(Exception):  # its `__str__` may fail
                self._span.record_exception(error)

    def end(self) -> None:
        if self._span is not None:
            self._span.end()


@contextmanager
def error_scope(fields: Mapping[str, Any]) -> Iterator[None]:
    """Gives a job scopes of its own in Sentry. Copies of a context would share them."""
    sentry = sys.modules.get("sentry_sdk")
    if sentry is None or not hasattr(sentry, "isolation_scope"):
        yield
        return
    with sentry.isolation_scope() as scope:
        scope.clear_breadcrumbs()
        scope.set_new_propagation_context()
        for name, value in fields.items():
            scope.set_tag(f"aqueduct.{name}", value)
        yield


def report(error: BaseException) -> None:
    """Sends an error to Sentry, which drops it if it has seen it in a log record."""
    if capture := getattr(sys.modules.get("sentry_sdk"), "capture_exception", None):
        capture(error)
