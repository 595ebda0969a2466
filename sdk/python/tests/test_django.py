"""The backend for Django's tasks, with `django.tasks` or django-tasks, whichever is installed."""

import json
import os
import sys
import threading
import uuid
from asyncio import run
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from datetime import timedelta
from pathlib import Path
from typing import Any

import django
import pytest
from asgiref.sync import sync_to_async
from conftest import SOON, Cluster, python
from django.conf import settings
from django.core import checks
from django.core.management import CommandError, call_command
from django.db import connections
from django.test import override_settings
from django.utils import timezone

from aqueduct_client import AqueductError, Delivery, GiveUp, JobFailed, Snooze
from aqueduct_client.django._interface import InvalidTask, exceptions, signals, tasks
from aqueduct_client.django.testing import in_memory

BACKEND = {"BACKEND": "aqueduct_client.django.AqueductBackend", "QUEUES": ["default", "bulk"]}
settings.configure(
    INSTALLED_APPS=["aqueduct_client.django"],
    TASKS={"default": BACKEND},
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3"}},
    LOGGING_CONFIG=None,
)
django.setup()
backend = tasks.default_task_backend
seen: list[Any] = []


@tasks.task
def echo(value: Any = None) -> Any:
    seen.append(value)
    return value


@tasks.task(takes_context=True)
def act(context: Any, *steps: str) -> Any:
    """Takes the next of the steps in each run."""
    step = steps[len(seen)]
    seen.append(context.attempt)
    errors = {"fail": ValueError("no stock"), "give up": GiveUp("never"), "snooze": Snooze(0.01)}
    if step in errors:
        raise errors[step]
    if step == "crash":
        os._exit(9)
    if step == "hang":
        threading.Event().wait()
    return object() if step == "no json" else act.get_result(context.task_result.id).status


def query(statement: str) -> None:
    seen.append(connections["default"])
    connections["default"].cursor().execute(statement)


query_task = tasks.task(query)


@tasks.task
async def query_async(statement: str) -> None:
    await sync_to_async(query)(statement)


def undeclared() -> None:
    seen.append("undeclared")


def doubled(delivery: Delivery, call_next: Callable[[Delivery], Any]) -> Any:
    return 2 * call_next(delivery)


def options(**given: Any) -> override_settings:
    former = settings.TASKS["default"].get("OPTIONS", {})
    return override_settings(TASKS={"default": BACKEND | {"OPTIONS": former | given}})


def work(*arguments: str) -> None:
    call_command("aqueduct_worker", "--until-empty", *arguments)


def finished(result: Any) -> Any:
    work()
    result.refresh()
    return result


def in_another_process(call: str) -> tuple[int, str]:
    """Makes a call in this module with the present options, and returns status and output."""
    code = f"from test_django import *\nwith options(**{backend.options!r}): {call}"
    with python("-c", code, cwd=Path(__file__).parent) as process:
        output, _ = process.communicate(timeout=SOON)
    return process.returncode, output


@pytest.fixture
def nodes(cluster: Cluster) -> Iterator[None]:
    seen.clear()
    access = {name.upper(): value for name, value in cluster.access.items()}
    qos = {"default": {"redelivery_delay": "10ms"}}
    with options(URLS=cluster.urls, PREFIX=uuid.uuid4().hex, QOS=qos, TIMEOUT=SOON, **access):
        yield


@pytest.fixture(params=[nullcontext, in_memory], ids=["nodes", "memory"])
def both(nodes: None, request: pytest.FixtureRequest) -> Iterator[None]:
    with request.param():
        yield


@pytest.fixture
def sent() -> Iterator[list[str]]:
    """The status in each of Django's signals."""
    statuses: list[str] = []

    def receive(task_result: Any, **_: Any) -> None:
        statuses.append(task_result.status)

    for signal in (signals.task_enqueued, signals.task_started, signals.task_finished):
        signal.connect(receive)
    yield statuses  # a signal holds its receiver weakly


def test_a_result_has_the_call_its_times_and_its_value(both: None) -> None:
    result = echo.using(queue_name="bulk", priority=-3).enqueue(value={"a": (1, 0.1)})
    assert result.status == "READY" and echo.get_result(result.id) == result
    assert finished(result).return_value == {"a": [1, 0.1]}
    assert result.enqueued_at <= result.started_at <= result.finished_at
    assert (result.attempts, result.errors) == (1, [])
    assert (result.task.queue_name, result.task.priority) == ("bulk", -3)


def test_plain_values_come_back_unchanged(both: None) -> None:
    values = [None, "", "null", False, 2**70, []]
    results = [run(echo.aenqueue(value)) for value in values]
    work()
    assert [run(echo.aget_result(result.id)).return_value for result in results] == values


def test_an_unknown_id_has_no_result(both: None) -> None:
    for id in ("before the channel exists", "", "a/b\0", "é" * 200, "x" * 100_000):
        with pytest.raises(exceptions.TaskResultDoesNotExist):
            backend.get_result(id)
        echo.enqueue()


def test_earlier_queues_and_higher_priorities_go_first(both: None) -> None:
    echo.using(queue_name="bulk", priority=100).enqueue("bulk")
    for priority in (-100, 0, 100):
        echo.using(priority=priority).enqueue(priority)
    work()
    assert seen == [100, 0, -100, "bulk"]


@pytest.mark.parametrize("has_zones", [True, False])
def test_a_task_waits_for_run_after(both: None, cluster: Cluster, has_zones: bool) -> None:
    with override_settings(USE_TZ=has_zones):
        at = timezone.now() + timedelta(hours=1)
        result = echo.using(run_after=at).enqueue()
        work("bulk")
        result = backend.get_result(result.id, wait=0.01)
    assert (result.status, result.task.run_after) == ("READY", at)
    channel = f"{backend.options['PREFIX']}.default"
    cluster.until(lambda: backend.client.backlog(channel, "workers").delayed == 1)


def test_a_task_is_retried_and_a_snooze_is_no_attempt(both: None, sent: list[str]) -> None:
    result = finished(act.enqueue("fail", "snooze", "succeed"))
    assert (result.return_value, result.attempts, seen) == ("RUNNING", 2, [1, 2, 2])
    assert [error.exception_class for error in result.errors] == [ValueError]
    assert sent == ["READY", "RUNNING"] * 3 + ["SUCCESSFUL"]


def test_a_task_fails_with_its_last_attempt(both: None, sent: list[str]) -> None:
    result = finished(act.enqueue("fail", "no json", "fail"))
    assert result.status == "FAILED" and result.finished_at
    assert [error.exception_class for error in result.errors] == [ValueError, TypeError, ValueError]
    assert "in act" in result.errors[0].traceback
    assert sent == ["READY", "RUNNING"] * 3 + ["FAILED"]


def test_a_task_can_give_up(both: None) -> None:
    result = finished(act.enqueue("give up"))
    assert (result.status, [e.exception_class for e in result.errors]) == ("FAILED", [GiveUp])


def test_a_caller_learns_that_the_worker_has_crashed(nodes: None) -> None:
    with options(MAX_ATTEMPTS=1, QOS={"default": {"ack_wait": "2s"}}):
        id = act.enqueue("crash").id
        assert in_another_process("work()")[0] == 9
        result = backend.get_result(id, wait=SOON)
    assert (result.status, result.errors[-1].exception_class) == ("FAILED", JobFailed)


def test_a_task_that_hangs_fails_at_the_time_limit(nodes: None) -> None:
    id = act.enqueue("hang").id
    with options(MAX_ATTEMPTS=1):  # the worker changes the proxy
        assert in_another_process("work('--job-timeout=0.1')")[0] == 0
        result = act.get_result(id)
    assert result.status == "FAILED" and "more than 0.1 s" in result.errors[-1].traceback


def test_only_declared_tasks_run_and_nothing_is_imported(nodes: None) -> None:
    channel = f"{backend.options['PREFIX']}.default"
    names = ["test_django.undeclared", "test_django.echo.func", "this.s", "event"]
    with in_memory() as client, options(MAX_ATTEMPTS=1):
        work()
        for name in names:
            client.publish(channel, None, type=name)
        client.publish(channel, {"value": 1}, type="test_django.echo")
        client.publish(channel, {"args": [2]}, type="test_django.echo", priority=-999)
        work()
        *unknown, malformed = [letter.reason for letter in client.dead_letters(channel)]
    assert seen == [2] and "this" not in sys.modules
    assert ["is not a declared task" in reason for reason in unknown] == [True] * len(names)
    assert "the data of a task must be" in malformed


def test_a_lambda_is_refused() -> None:
    with pytest.raises(InvalidTask, match="a lambda has none"):
        tasks.task(eval("lambda: None"))  # Django itself refuses one that is local


@pytest.mark.parametrize("task", [query_task, query_async], ids=["def", "async"])
def test_a_connection_is_given_back_after_each_task(nodes: None, task: Any, tmp_path: Path) -> None:
    connections.settings["default"]["NAME"] = tmp_path / "db"
    with options(MAX_ATTEMPTS=1):
        assert finished(task.enqueue("SELECT 1")).status == "SUCCESSFUL"
        assert finished(task.enqueue("no SQL")).status == "FAILED"
    assert [database.connection for database in seen] == [None, None]


def test_tasks_run_without_results(both: None) -> None:
    with options(KEEP_RESULTS=None):
        with pytest.raises(NotImplementedError, match="KEEP_RESULTS"):
            finished(echo.enqueue(1))
        assert seen == [1] and not backend.supports_get_result


def test_middleware_wraps_a_task_and_a_rate_limit_needs_no_cluster(nodes: None) -> None:
    qos = {"default": {"rate_limit": 5}}
    with options(MIDDLEWARE=["test_django.doubled"], QOS=qos), in_memory():
        assert finished(echo.enqueue(21)).return_value == 42


def test_existing_queues_need_no_right_to_manage(nodes: None, cluster: Cluster) -> None:
    work("default")
    channels = [f"{backend.options['PREFIX']}.*"]
    with cluster.user(publish=channels, consume=channels) as user, options(CLIENT=user):
        with options(MAX_ATTEMPTS=9, KEEP_RESULTS="2d"):  # as in the middle of a deployment
            result = echo.enqueue(1)
        work("default")
        assert echo.get_result(result.id).return_value == 1
        with pytest.raises(AqueductError, match="manage"):
            echo.using(queue_name="bulk").enqueue()


def test_threads_share_one_client(nodes: None) -> None:
    with ThreadPoolExecutor(1) as pool:
        assert pool.submit(lambda: backend.client).result() is backend.client


@pytest.mark.parametrize(
    ("given", "message"),
    [
        ({"URL": ""}, "'URL' is no option"),
        ({"KEEP_RESULTS": 60}, "a duration such as"),
        ({"PREFIX": "my shop"}, "cannot be a queue's channel"),
        ({"QOS": {"rate_limit": 5}}, "takes names from QUEUES"),
        ({"MIDDLEWARE": ["test_django.missing"]}, "missing"),
    ],
)
def test_the_system_check_names_a_wrong_option(given: dict[str, Any], message: str) -> None:
    assert checks.run_checks() == []
    with options(**given):
        (error,) = checks.run_checks()
    assert error.id == "aqueduct.E001" and message in error.msg


def test_the_system_check_names_the_missing_app() -> None:
    with override_settings(INSTALLED_APPS=[]):
        assert [warning.id for warning in checks.run_checks()] == ["aqueduct.W001"]


def test_the_worker_refuses_an_unknown_queue_or_backend(nodes: None) -> None:
    with pytest.raises(CommandError, match="'mail' is not among the QUEUES"):
        work("mail")
    with pytest.raises(CommandError, match="must have the BACKEND"):
        work("--backend=other")


def print_reports() -> None:
    """Needs a process of its own, because both SDKs change global state."""
    import sentry_sdk
    from opentelemetry import trace
    from opentelemetry.sdk.trace import TracerProvider

    reports: list[Any] = []

    def keep(event: Any, _: Any) -> None:
        is_in_trace = trace.get_current_span().get_span_context().trace_id == view.context.trace_id
        error = event["exception"]["values"][-1]["type"]
        reports.append([error, event["tags"]["aqueduct.event_type"], is_in_trace])

    class Discard(sentry_sdk.Transport):
        def capture_envelope(self, envelope: Any) -> None:
            pass

    sentry_sdk.init("http://key@127.0.0.1/1", transport=Discard, before_send=keep)
    trace.set_tracer_provider(TracerProvider())
    for steps in (["fail"] * 3, ["snooze", "give up"]):
        seen.clear()
        with trace.get_tracer("shop").start_as_current_span("view") as view:
            act.enqueue(*steps)
        work()
    print(json.dumps(reports))


def test_each_failure_is_reported_once_within_the_callers_trace(nodes: None) -> None:
    status, output = in_another_process("print_reports()")
    assert status == 0
    errors = ["ValueError"] * 3 + ["GiveUp"]
    assert json.loads(output) == [[error, "test_django.act", True] for error in errors]
