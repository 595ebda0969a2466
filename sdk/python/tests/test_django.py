"""The backend for Django's tasks, with `django.tasks` or django-tasks, whichever is installed."""

import json
import logging
import os
import re
import runpy
import socket
import sys
import threading
import uuid
from asyncio import run
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext, suppress
from datetime import timedelta
from pathlib import Path
from typing import Any

import django
import pytest
from asgiref.sync import async_to_sync, sync_to_async
from conftest import SOON, Cluster, python
from django.conf import settings
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.core.management import CommandError, call_command
from django.db import connections, transaction
from django.test import TestCase, override_settings
from django.utils import timezone

from aqueduct_client import AqueductError, Delivery, GiveUp, JobFailed, Snooze
from aqueduct_client._session import Session
from aqueduct_client.django import _declared, _interface
from aqueduct_client.django._interface import InvalidTask, exceptions, signals, tasks
from aqueduct_client.django.signals import task_enqueue_failed
from aqueduct_client.django.testing import in_memory

BACKEND = {"BACKEND": "aqueduct_client.django.AqueductBackend", "QUEUES": ["default", "bulk"]}
settings.configure(
    INSTALLED_APPS=["aqueduct_client.django"],
    TASKS={"default": BACKEND | {"OPTIONS": {"OUTBOX": False}}},
    DATABASES={
        alias: {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}
        for alias in ("default", "other")
    },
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
    if step == "snooze for a year":
        raise Snooze(365 * 86_400)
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


def channel_of(name: str = "default") -> str:
    return f"{backend.options['PREFIX']}.{name}"


def waiting() -> int:
    with suppress(AqueductError):  # the first task creates the queue
        return sum(backend.client.backlog(channel_of(), "workers"))
    return 0


def pull(cluster: Cluster) -> Any:
    """Takes a task as another worker would."""
    path = f"{channel_of()}/proxies/workers/pull"
    return cluster.api("POST", path, json={"max": 1, "wait_ms": 20_000})["deliveries"][0]


def settle(cluster: Cluster, **verdict: Any) -> None:
    cluster.api("POST", f"{channel_of()}/proxies/workers/settle", json=verdict)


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
    given = {"PREFIX": uuid.uuid4().hex, "QOS": qos, "MAX_ATTEMPTS": 3, "TIMEOUT": SOON}
    with options(URLS=cluster.urls, **given, **access):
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


@pytest.fixture
def unsent() -> Iterator[list[tuple[Any, Exception]]]:
    """The result and the exception in each `task_enqueue_failed`."""
    reported: list[tuple[Any, Exception]] = []

    def receive(task_result: Any, exception: Exception, **_: Any) -> None:
        reported.append((task_result, exception))

    task_enqueue_failed.connect(receive)
    yield reported
    task_enqueue_failed.disconnect(receive)


@pytest.fixture
def on_commit(nodes: None) -> Iterator[None]:
    with in_memory():
        yield


@pytest.fixture
def paths(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The path of each request."""
    asked: list[str] = []
    attempt = Session.attempt

    def note(session: Session, request: Any, *rest: Any) -> Any:
        asked.append(request.path)
        return attempt(session, request, *rest)

    monkeypatch.setattr(Session, "attempt", note)
    return asked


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


def test_a_right_on_the_results_is_enough_for_values_and_errors(
    nodes: None, cluster: Cluster
) -> None:
    def as_reader(result: Any, wait: float) -> Any:
        with options(CLIENT=reader):
            return backend.get_result(result.id, wait=wait)

    failing, succeeding = act.enqueue("give up"), echo.enqueue(1)
    with cluster.user(consume=[channel_of("_results")]) as reader:
        assert as_reader(succeeding, 0.01).status == "READY"
        work()
        assert as_reader(failing, SOON).errors[-1].exception_class is GiveUp
        assert as_reader(succeeding, SOON).return_value == 1


def test_the_status_is_the_clusters_answer(nodes: None, cluster: Cluster, paths: list[str]) -> None:
    id = echo.enqueue().id
    token = pull(cluster)["token"]  # its worker has died before it wrote a record
    assert backend.get_result(id).status == "RUNNING"
    settle(cluster, nack=[token])
    assert backend.get_result(id).status == "READY"
    cluster.api("POST", f"{channel_of()}/proxies/workers/jobs/cancel", json={"id": id})
    result = backend.get_result(id, wait=SOON)
    assert (result.status, result.errors[-1].exception_class) == ("FAILED", JobFailed)
    assert "cancelled" in result.errors[-1].traceback
    assert not [path for path in paths if "explain" in path]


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


def test_an_unknown_task_waits_for_a_newer_worker(
    both: None, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    with options(MAX_ATTEMPTS=1):
        result = act.enqueue("succeed")
        echo.enqueue()
        with monkeypatch.context() as older:
            older.delitem(_declared._tasks, "test_django.act")
            older.delitem(globals(), "act")
            older.setattr("aqueduct_client._rules.snooze_of_unknown_type", lambda _: 0.2)
            work("--max-tasks=1")
            unknown = backend.get_result(result.id)
            assert (unknown.status, unknown.task.module_path) == ("READY", "test_django.act")
            with pytest.raises(InvalidTask, match="is not a declared task"):
                unknown.task.using(priority=1).call()
            assert _declared.find("test_django.act") is None
        assert seen.pop() is None and "has no task 'test_django.act'" in caplog.text
        assert (finished(result).status, result.attempts, seen) == ("SUCCESSFUL", 1, [1])


def test_a_result_is_read_in_a_process_without_its_queue(both: None) -> None:
    id = echo.using(queue_name="bulk").enqueue().id
    entry = settings.TASKS["default"] | {"QUEUES": ["default"]}
    with override_settings(TASKS={"default": entry}):
        assert echo.get_result(id).task.queue_name == "bulk"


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


def test_a_snooze_is_no_attempt_without_results(both: None, sent: list[str]) -> None:
    with options(KEEP_RESULTS=None):
        act.enqueue("snooze", "fail", "snooze", "fail", "fail")
        work()
    assert seen == [1, 1, 2, 2, 3]
    assert sent == ["READY", "RUNNING"] * 5 + ["FAILED"]


def test_a_delivery_that_never_ran_is_no_attempt(nodes: None, cluster: Cluster) -> None:
    result = act.enqueue("fail", "fail")
    settle(cluster, release=[pull(cluster)["token"]])
    settle(cluster, nack=[pull(cluster)["token"]])
    assert (finished(result).status, result.attempts, seen) == ("FAILED", 2, [1, 2])
    assert [error.exception_class for error in result.errors] == [ValueError] * 2


def test_a_task_waits_for_the_commit(on_commit: None, sent: list[str]) -> None:
    with transaction.atomic():
        value = [1]
        result = echo.enqueue(value)
        value.append(2)
        async_to_sync(echo.aenqueue)("async")
        result.refresh()
        assert result.status == run(backend.aget_result(result.id, wait=SOON)).status == "READY"
        assert (waiting(), sent) == (0, [])
    assert (waiting(), sent) == (2, ["READY"] * 2)
    assert finished(result).return_value == [1] and seen == [[1], "async"]


def test_a_rollback_drops_its_tasks(on_commit: None) -> None:
    with transaction.atomic():
        echo.enqueue("before")
        with transaction.atomic():
            dropped = echo.enqueue("in a savepoint")
            transaction.set_rollback(True)
        with pytest.raises(exceptions.TaskResultDoesNotExist):
            dropped.refresh()
    with transaction.atomic():
        echo.enqueue("in a transaction")
        transaction.set_rollback(True)
    work()
    assert seen == ["before"]


@pytest.mark.parametrize("rolled_back", [None, "default", "other"])
def test_a_task_waits_for_all_databases(on_commit: None, rolled_back: str | None) -> None:
    with transaction.atomic(using="other"):
        with transaction.atomic():
            echo.enqueue()
            if rolled_back:
                transaction.set_rollback(True, using=rolled_back)
        assert waiting() == 0
    assert waiting() == (0 if rolled_back else 1)


def test_a_task_does_not_wait_without_autocommit(on_commit: None) -> None:
    transaction.set_autocommit(False)
    try:
        with transaction.atomic():
            echo.enqueue()
        assert waiting() == 1
    finally:
        transaction.rollback()
        transaction.set_autocommit(True)


def test_a_test_case_needs_no_commit(on_commit: None) -> None:
    blocks = TestCase._enter_atomics()
    try:
        echo.enqueue("plain")
        assert waiting() == 1
        with TestCase.captureOnCommitCallbacks(execute=True), transaction.atomic():
            echo.enqueue("captured")
        for is_rolled_back in (True, False):
            with transaction.atomic():
                echo.enqueue(is_rolled_back)
                transaction.set_rollback(is_rolled_back)
        work()
    finally:
        TestCase._rollback_atomics(blocks)
    assert seen == ["plain", "captured", False]


def test_a_refusal_after_the_commit_is_logged_and_stops_nothing_else(
    on_commit: None, caplog: pytest.LogCaptureFixture, unsent: list[Any]
) -> None:
    with transaction.atomic():
        with pytest.raises((TypeError, ValueError)):
            echo.enqueue(float("nan"))
        refused = echo.enqueue("x" * 2_000_000)
        transaction.on_commit(lambda: seen.append("callback"))
        echo.enqueue("task")
    work()
    assert seen == ["callback", "task"]
    (error,) = [record for record in caplog.records if record.levelno == logging.ERROR]
    assert refused.id in error.message and "event_too_large" in error.message
    assert [(result, error.code) for result, error in unsent] == [(refused, "event_too_large")]


def test_a_commit_waits_only_once_for_a_cluster_that_hangs(
    nodes: None, paths: list[str], caplog: pytest.LogCaptureFixture, unsent: list[Any]
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"http://127.0.0.1:{silent.getsockname()[1]}"
        with options(URLS=url, TOKEN=None, CA=None, TIMEOUT=0.2):
            with transaction.atomic():
                ids = [echo.enqueue(1).id, echo.using(queue_name="bulk").enqueue(value=2).id]
            calls = [(of.id, of.task.queue_name, of.args, of.kwargs) for of, _ in unsent]
            assert calls == [(ids[0], "default", [1], {}), (ids[1], "bulk", [], {"value": 2})]
            assert [error.code for _, error in unsent] == ["unreachable"] * 2
            assert all(id in caplog.text for id in ids)
            assert paths and not any("bulk" in path for path in paths)
            with transaction.atomic():
                echo.using(queue_name="bulk").enqueue()
            assert any("bulk" in path for path in paths)


def test_the_token_may_come_from_a_file_or_a_function(
    nodes: None, cluster: Cluster, tmp_path: Path
) -> None:
    file = tmp_path / "token"
    file.write_text(cluster.access["token"])
    for source in [{"TOKEN": None, "TOKEN_FILE": file}, {"TOKEN": file.read_text}]:
        with options(**source):
            echo.enqueue()
    assert waiting() == 2
    with options(TOKEN_FILE=file), pytest.raises(ImproperlyConfigured, match="either"):
        echo.enqueue()


def test_a_transaction_needs_the_outbox_unless_the_project_has_chosen(nodes: None) -> None:
    with options(OUTBOX=None):
        assert backend.get_result(echo.enqueue().id).status == "READY"
        with transaction.atomic(), pytest.raises(ImproperlyConfigured, match="INSTALLED_APPS"):
            echo.enqueue()
        with options(ENQUEUE_ON_COMMIT=False), transaction.atomic():
            echo.enqueue()
            assert (waiting(), checks.run_checks()) == (2, [])


def test_a_task_has_the_attempts_and_pauses_of_a_queue(cluster: Cluster) -> None:
    access = {name.upper(): value for name, value in cluster.access.items()}
    with options(URLS=cluster.urls, PREFIX=uuid.uuid4().hex, **access):
        echo.enqueue()
        qos = {"max_deliveries": 25, "redelivery_delay_max": "1h"}
        backend.client.ensure_proxy(channel_of(), "workers", qos=qos)


def test_options_that_delete_tasks_need_consent(nodes: None) -> None:
    for number in range(3):
        echo.enqueue(number)
    with options(QOS={"default": {"max_events_per_consumer": 1}}):
        with pytest.raises(CommandError, match="--accept-losses"):
            work()
        assert waiting() == 3
        work("--accept-losses")
    assert 2 in seen


@pytest.mark.parametrize("history", [0, pytest.param(100, marks=pytest.mark.slow)])
def test_a_purged_task_fails_and_none_is_searched_by_id(
    nodes: None, cluster: Cluster, paths: list[str], history: int
) -> None:
    backend.client.ensure_channel(channel_of(), qos={"history_events": history})
    results = [echo.enqueue() for _ in range(3)]
    assert [backend.get_result(result.id).status for result in results] == ["READY"] * 3
    cluster.api("POST", f"{channel_of()}/proxies/workers/purge", json={})
    later = echo.enqueue()
    for result in results:
        result.refresh()
        assert (result.status, result.errors[-1].exception_class) == ("FAILED", JobFailed)
    assert backend.get_result(later.id).status == "READY"
    assert finished(act.enqueue("any", "succeed")).return_value == "RUNNING"
    assert not [path for path in paths if "explain" in path and "id=" in path]


def test_an_expired_task_fails(nodes: None) -> None:
    with options(QOS={"default": {"timeout": "50ms"}}):
        assert backend.get_result(echo.enqueue().id, wait=SOON).status == "FAILED"


def test_the_record_of_a_worker_of_release_0_4_0_is_read(
    nodes: None, cluster: Cluster, paths: list[str]
) -> None:
    id = echo.enqueue().id
    record = backend.client.last(channel_of("_results"), f"{id}.record").data
    record |= {"status": "RUNNING", "started_at": 1.0, "last_attempted_at": 1.0, "attempts": 1}
    record["snoozes"] = 0
    del record["seq"], record["returned"], record["reserved"]
    token = pull(cluster)["token"]
    backend.client.publish(channel_of("_results"), record, subject=f"{id}.record")
    assert backend.get_result(id).status == "RUNNING"
    assert not [path for path in paths if "explain" in path and "id=" in path]
    settle(cluster, give_up=[token])
    assert backend.get_result(id, wait=SOON).status == "FAILED"


@pytest.mark.parametrize("limit", ["max_subjects", "keep_last_bytes"])
def test_a_task_waits_for_room_for_its_value(
    nodes: None, cluster: Cluster, caplog: pytest.LogCaptureFixture, limit: str
) -> None:
    def set_limit(value: int | None) -> None:
        cluster.api("PATCH", f"{channel_of('_results')}/qos", json={limit: value})

    failing = act.enqueue("give up")
    large = echo.enqueue("x" * 20_000)
    set_limit(1)
    with ThreadPoolExecutor(1) as pool:
        worker = pool.submit(work)
        try:
            cluster.until(lambda: "trying again" in caplog.text)
            assert backend.get_result(large.id).status == "RUNNING"
        finally:
            set_limit(None)
        worker.result(SOON)
    assert (finished(large).return_value, large.attempts) == ("x" * 20_000, 1)
    assert (finished(failing).status, failing.errors[-1].exception_class) == ("FAILED", GiveUp)


def test_a_task_finishes_although_its_quota_is_full(
    nodes: None, cluster: Cluster, paths: list[str]
) -> None:
    results = [echo.enqueue(number) for number in range(5)]
    url = f"{cluster.leader_first()[0]}/v1/quotas/{backend.options['PREFIX']}"
    quota = {"channels": [channel_of("*")], "max_bytes": 3000}
    cluster._http.put(f"{url}?accept_losses=true", json=quota).raise_for_status()
    try:
        work()
    finally:
        cluster._http.delete(url).raise_for_status()
    assert [echo.get_result(result.id).return_value for result in results] == [0, 1, 2, 3, 4]
    # A refused record is not sent again.
    assert sum(path.endswith("._results/events") for path in paths) == 2 * 5


@pytest.mark.parametrize("concurrency", [pytest.param(1, marks=pytest.mark.slow), 4])
def test_the_worker_ends_after_max_tasks(both: None, concurrency: int) -> None:
    with options(MAX_ATTEMPTS=1):
        results = [echo.enqueue(number) for number in range(10)]
        call_command("aqueduct_worker", max_tasks=3, concurrency=concurrency)
        assert (len(seen), waiting()) == (3, 7)
        work()
    assert sorted(seen) == list(range(10))
    assert {echo.get_result(result.id).attempts for result in results} == {1}
    with pytest.raises(CommandError, match="at least 1"):
        work("--max-tasks=0")


def test_each_attempt_has_a_line_in_the_log(
    nodes: None, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(logging.root, "handlers", [])  # as in a project without LOGGING
    id = act.enqueue("snooze", "fail", "succeed").id
    work()
    line = rf"task test_django.act (.*) after \S+ s \(id {id}, queue default, attempt (\d)\)"
    endings = [("has snoozed", "1"), ("has raised ValueError", "1"), ("has succeeded", "2")]
    assert re.findall(line, capsys.readouterr().err) == endings


def test_the_worker_names_a_property_that_qos_no_longer_has(
    nodes: None, caplog: pytest.LogCaptureFixture
) -> None:
    with options(QOS={"default": {"rate_limit": "5/m"}}):
        work()
    assert not caplog.text
    with options(QOS={}):
        work()
    (warning,) = caplog.messages
    assert f"aqueduct qos unset {channel_of()} --proxy workers rate_limit`" in warning


def test_the_renamed_errors_of_django_tasks_are_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(exceptions, "InvalidTaskError", raising=False)
    monkeypatch.setattr(exceptions, "InvalidTask", InvalidTask, raising=False)
    assert runpy.run_path(_interface.__file__)["InvalidTask"] is InvalidTask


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
            with pytest.raises(CommandError, match="manage"):
                work("default")
        work("default")
        assert echo.get_result(result.id).return_value == 1
        with pytest.raises(AqueductError, match="manage"):
            echo.using(queue_name="bulk").enqueue()


@pytest.mark.parametrize("may_read_results", [True, False])
def test_the_worker_names_its_missing_right_on_the_results(
    nodes: None, cluster: Cluster, may_read_results: bool
) -> None:
    echo.enqueue()
    consume = [channel_of("*" if may_read_results else "default")]
    with (
        cluster.user(consume=consume) as user,
        options(CLIENT=user),
        pytest.raises(CommandError, match=r"publish.*_results|_results.*publish"),
    ):
        work("default")
    assert (seen, waiting()) == ([], 1)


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
        ({"KEEP_RESULTS": "60"}, "has no unit"),
        ({"OUTBOX": None}, "add 'aqueduct_client.django.outbox' to INSTALLED_APPS"),
        ({"OUTBOX": True}, "add 'aqueduct_client.django.outbox' to INSTALLED_APPS"),
        ({"OUTBOX": True, "ENQUEUE_ON_COMMIT": False}, "remove ENQUEUE_ON_COMMIT"),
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


def test_a_task_that_asks_for_too_long_a_pause_fails(both: None) -> None:
    result = finished(act.enqueue("snooze for a year"))
    assert (result.status, seen) == ("FAILED", [1])
    assert "at most seven days" in result.errors[0].traceback


@pytest.mark.parametrize("part", ["", "/proxies/workers"])
def test_a_removed_queue_ends_its_worker_and_refuses_tasks(
    nodes: None, cluster: Cluster, part: str
) -> None:
    def remove(**_: Any) -> None:
        signals.task_finished.disconnect(remove)
        cluster.api("DELETE", channel_of() + part)

    echo.enqueue(1)
    signals.task_finished.connect(remove)
    for call in (work, work, lambda: echo.enqueue(2)):
        with options(OUTBOX=False), pytest.raises(Exception, match="of the queue .* was removed"):
            call()
    assert seen == [1] and not cluster.has(channel_of() + part)


def test_a_removed_channel_of_results_is_created_again(nodes: None, cluster: Cluster) -> None:
    first = echo.enqueue(1)
    cluster.api("DELETE", channel_of("_results"))
    second = echo.enqueue(2)

    def remove(**_: Any) -> None:
        if seen == [1]:
            cluster.api("DELETE", channel_of("_results"))

    signals.task_finished.connect(remove)
    assert [finished(result).return_value for result in (first, second)] == seen == [1, 2]


@tasks.task(takes_context=True)
def fail_until(context: Any, attempt: int) -> None:
    if context.attempt < attempt:
        raise OSError(f"attempt {context.attempt} of many")


def with_history(**given: Any) -> override_settings:
    return options(CHANNEL_QOS={"default": {"job_history": True, "retention": "7d"}}, **given)


def test_the_history_gives_a_result_more_than_ten_errors_and_workers(
    both: None, cluster: Cluster
) -> None:
    with with_history(MAX_ATTEMPTS=20):
        result = finished(fail_until.enqueue(13))
        cluster.until(lambda: result.refresh() or len(result.errors) == 12)
    assert all(f"attempt {at} of" in of.traceback for at, of in enumerate(result.errors, 1))
    assert [of.exception_class for of in result.errors] == [JobFailed] * 2 + [OSError] * 10
    assert result.attempts == 13 and all(str(os.getpid()) in of for of in result.worker_ids)


def test_the_history_gives_a_result_the_attempts_that_no_worker_has_stored(
    nodes: None, cluster: Cluster
) -> None:
    with with_history(MAX_ATTEMPTS=2):
        result = echo.enqueue(1)
        path = f"{channel_of()}/proxies/workers/pull"
        for attempt in (1, 2):
            asked = {"max": 1, "wait_ms": 20_000, "consumer": f"other-{attempt}"}
            [job] = cluster.api("POST", path, json=asked)["deliveries"]
            settle(cluster, nack=[job["token"]], reason=f"boom {attempt}")
        cluster.until(lambda: result.refresh() or result.is_finished)
    assert [worker.split()[0] for worker in result.worker_ids] == ["other-1", "other-2"]
    assert result.status == "FAILED" and len(result.errors) == 2
    assert all(f"boom {at}" in of.traceback for at, of in enumerate(result.errors, 1))
    assert result.started_at < result.last_attempted_at <= result.finished_at


@tasks.task
def erase_itself() -> None:
    seen.append(backend.client.erase(channel_of(), filter="EXISTS data.args").erased)
    raise GiveUp("ada has no mailbox")


def test_a_task_that_is_erased_while_it_runs_leaves_no_record(nodes: None) -> None:
    result = erase_itself.enqueue()
    work()
    assert seen == [1]
    for subject in (result.id, f"{result.id}.record"):
        assert backend.client.last(channel_of("_results"), subject) is None
