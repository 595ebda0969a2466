"""The option `OUTBOX` of the backend for Django's tasks, on SQLite and on PostgreSQL."""

import json
import logging
import math
import os
import signal
import socket
import threading
import time
from asyncio import run
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
import test_django
from asgiref.sync import async_to_sync
from conftest import SOON, Cluster, python
from django.apps import apps
from django.conf import settings
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.core.management import call_command
from django.db import DatabaseError, connections, transaction
from django.db.models.signals import post_delete, post_save
from django.test import TestCase, override_settings
from django.utils import timezone
from postgres import postgres
from test_django import backend, channel_of, echo, finished, options, seen, waiting, work

from aqueduct_client import AqueductError, _telemetry
from aqueduct_client.django import _options, _outbox, _relay
from aqueduct_client.django._interface import exceptions
from aqueduct_client.django.testing import in_memory
from aqueduct_client.testing import MemoryClient

nodes = test_django.nodes
paths = test_django.paths
sent = test_django.sent
unsent = test_django.unsent

SHOP = "shop"
on_one_database = pytest.mark.parametrize("database", ["sqlite"], indirect=True)


@contextmanager
def installed(entry: dict[str, str]) -> Iterator[None]:
    """Adds the outbox's app, and this database as `SHOP`."""
    connections.settings[SHOP] = connections.configure_settings({"default": dict(entry)})["default"]
    try:
        with override_settings(INSTALLED_APPS=[*settings.INSTALLED_APPS, _outbox.APP]):
            yield
    finally:
        connections[SHOP].close()
        del connections[SHOP], connections.settings[SHOP]


@pytest.fixture(scope="module")
def sqlite(tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    return {"ENGINE": "django.db.backends.sqlite3", "NAME": f"{tmp_path_factory.mktemp('db')}/db"}


@pytest.fixture(scope="module")
def postgresql() -> Iterator[dict[str, str]]:
    with postgres() as entry:
        yield entry


@pytest.fixture(params=["sqlite", "postgresql"])
def database(nodes: None, request: pytest.FixtureRequest) -> Iterator[dict[str, str]]:
    entry = request.getfixturevalue(request.param)
    with installed(entry), options(OUTBOX=SHOP):
        call_command("migrate", database=SHOP, verbosity=0)
        rows().delete()
        _outbox._paused_until.clear()
        yield entry


def rows() -> Any:
    return apps.get_model("aqueduct_outbox", "OutboxTask").objects.using(SHOP).order_by("id")


@contextmanager
def outage() -> Iterator[None]:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"http://127.0.0.1:{silent.getsockname()[1]}"
        with options(URLS=url, TOKEN=None, CA=None, TIMEOUT=0.2):
            yield


def relay(due: float = math.inf) -> None:
    backend._outbox.relay(["default", "bulk"], due, lambda: False)


def test_a_task_is_stored_in_the_transaction_and_sent_after_it(
    database: Any, sent: list[str]
) -> None:
    with transaction.atomic(SHOP):
        result = echo.enqueue("plain")
        async_to_sync(echo.aenqueue)("async")
        with transaction.atomic(SHOP):
            dropped = echo.enqueue("in a savepoint")
            transaction.set_rollback(True, SHOP)
        assert backend.get_result(result.id, wait=SOON).status == "READY"
        assert (rows().count(), waiting(), sent) == (2, 0, [])
    with transaction.atomic(SHOP):
        echo.enqueue("in a transaction")
        transaction.set_rollback(True, SHOP)
    echo.enqueue("outside")
    assert (rows().count(), waiting(), sent) == (0, 3, ["READY"] * 3)
    for id in (dropped.id, "a\0b"):
        with pytest.raises(exceptions.TaskResultDoesNotExist):
            backend.get_result(id)
    assert finished(result).return_value == "plain" and seen == ["plain", "async", "outside"]


@on_one_database
def test_by_default_only_a_transaction_uses_the_outbox(
    database: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_options, "DEFAULT_DB_ALIAS", SHOP)
    with options(OUTBOX=None):
        with outage():
            with pytest.raises(AqueductError):
                echo.enqueue("outside")
            for is_rolled_back in (True, False):
                with transaction.atomic(SHOP):
                    echo.enqueue(is_rolled_back)
                    transaction.set_rollback(is_rolled_back, SHOP)
        work()
    assert (seen, rows().count()) == ([False], 0)


@on_one_database
def test_a_row_whose_id_the_cluster_has_with_other_content_counts_as_sent(
    database: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    work()
    _outbox._paused_until[backend.client] = math.inf
    backend.client.publish(channel_of(), {}, id=echo.enqueue().id, type="test_django.echo")
    monkeypatch.setattr(type(backend._results), "is_known", lambda *_: False)
    relay()
    assert (waiting(), rows().count()) == (1, 0)


def die_after_a_commit(entry: dict[str, str], given: dict[str, Any]) -> None:
    with installed(entry), options(**given), transaction.atomic(SHOP):
        transaction.on_commit(lambda: os.kill(os.getpid(), signal.SIGKILL), SHOP)
        print(echo.enqueue({"z": "\0é", "a": 2**70}).id)


def test_a_worker_sends_the_task_of_a_process_that_was_killed_after_its_commit(
    database: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_relay, "POLL", 0.05)
    has_looked = threading.Event()
    first = _outbox.Outbox.relay
    monkeypatch.setattr(_outbox.Outbox, "relay", lambda *given: (first(*given), has_looked.set()))
    call = f"_outbox.GRACE = 0; die_after_a_commit({database!r}, {backend.options!r})"
    code = f"from test_django_outbox import _outbox, die_after_a_commit; {call}"
    with ThreadPoolExecutor(1) as pool:
        worker = pool.submit(call_command, "aqueduct_worker", max_tasks=1)
        try:
            assert has_looked.wait(SOON)
            with python("-c", code, cwd=Path(__file__).parent) as process:
                id = process.communicate(timeout=SOON)[0].strip()
            assert process.returncode == -signal.SIGKILL
            value = run(backend.aget_result(id, wait=SOON)).return_value
        finally:
            echo.enqueue()  # ends a worker that has had no task
        worker.result(SOON)
    assert list(value.items()) == [("z", "\0é"), ("a", 2**70)]


def test_an_outage_costs_one_wait_and_no_task(
    database: Any,
    cluster: Cluster,
    paths: list[str],
    unsent: list[Any],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    at = timezone.now() + timedelta(hours=1)
    trace = {"traceparent": f"00-{'1' * 32}-{'2' * 16}-01"}
    with outage(), monkeypatch.context() as caller:
        caller.setattr(_telemetry, "trace_context", lambda: trace)
        with transaction.atomic(SHOP):
            first = echo.enqueue(0)
            later = echo.using(queue_name="bulk", priority=7, run_after=at).enqueue()
        assert paths and not any("bulk" in path for path in paths)
        paths.clear()
        echo.enqueue(1)
        echo.enqueue(2)
        assert not paths and not unsent
        assert echo.get_result(later.id) == later
        relay()
        assert [row.claims for row in rows()] == [1, 1, 0, 0]  # one wait for each queue
    result = backend.get_result(first.id, wait=0.01)
    assert result.status == "READY" and "unreachable" in result.errors[0].traceback
    work("default")
    assert (seen, [row.task_id for row in rows()]) == ([0, 1, 2], [later.id])
    relay()
    assert echo.get_result(later.id) == later and not rows()
    event = cluster.api("GET", f"{channel_of('bulk')}/events/1")["event"]
    assert (event["id"], event["traceparent"]) == (later.id, trace["traceparent"])
    assert int(event["aqpriority"]) == 7
    assert int(event["aqstartms"]) == pytest.approx(1000 * at.timestamp(), abs=1)


def test_several_workers_share_the_rows(
    database: Any, paths: list[str], sent: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    def relay_in_thread(_: int) -> None:
        relay(due)
        connections.close_all()

    monkeypatch.setattr(_outbox, "BATCH", 4)
    _outbox._paused_until[backend.client] = math.inf
    for number in range(15):
        echo.enqueue(number)
    relay(rows().first().due - 0.001)
    assert rows().count() == 15
    due = rows().last().due
    with ThreadPoolExecutor(3) as pool:
        list(pool.map(relay_in_thread, range(3)))
    assert (rows().count(), waiting(), len(sent), paths.count("/v1/transactions")) == (
        0,
        15,
        15,
        15,
    )


@on_one_database
@pytest.mark.parametrize("witness", ["record", "job", "transaction"])
def test_a_row_that_has_outlived_its_send_does_not_run_again(
    database: Any, cluster: Cluster, monkeypatch: pytest.MonkeyPatch, witness: str
) -> None:
    def lose(*_: object) -> None:
        raise DatabaseError("the connection is lost")

    history = 100 if witness == "job" else 0
    backend.client.ensure_channel(channel_of(), qos={"dedup_window": 0, "history_events": history})
    with options(KEEP_RESULTS="1d" if witness == "record" else None):
        with monkeypatch.context() as patch:
            patch.setattr(_outbox.Outbox, "_delete", lose)
            echo.enqueue("once")
        with options(OUTBOX=False):
            work("default")
        assert rows().count() == 1
        # The cluster remembers the id of a transaction only for its user.
        channels = [channel_of("*")]
        with cluster.user(publish=channels, consume=channels) as user:
            if witness == "transaction":
                monkeypatch.setattr(type(backend._results), "is_known", lambda *_: False)
            with options(CLIENT=None if witness == "transaction" else user):
                work("default")
    assert (seen, rows().count()) == (["once"], 0)


@on_one_database
def test_a_caller_leaves_a_row_to_the_worker_that_has_taken_it(
    database: Any, paths: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_outbox, "GRACE", 0)
    with transaction.atomic(SHOP):
        transaction.on_commit(relay, SHOP)
        echo.enqueue()
    assert paths.count("/v1/transactions") == 1
    echo.enqueue()
    assert (waiting(), rows().count()) == (2, 0)


def test_a_refused_task_stays_and_blocks_no_other(
    database: Any, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_relay, "POLL", 10 * SOON)
    with transaction.atomic(SHOP):
        refused = echo.enqueue("x" * 2_000_000)
        echo.enqueue("sent by its caller")
    _outbox._paused_until[backend.client] = math.inf
    echo.enqueue("sent by a worker")
    began = time.time()
    assert finished(refused).status == "READY" and "event_too_large" in refused.errors[0].traceback
    assert seen == ["sent by its caller", "sent by a worker"]
    errors = [record.message for record in caplog.records if record.levelno == logging.ERROR]
    assert [refused.id in error for error in errors] == [True] * 2
    (row,) = rows()
    assert json.loads(row.call)["args"] == refused.args and row.due > began + _outbox.GRACE
    rows().update(call='{"args": ["shorter"]}')
    assert finished(refused).return_value == "shorter"


@on_one_database
def test_a_transaction_on_another_database_needs_an_outbox_there(database: Any) -> None:
    advice = f"Set OUTBOX to {SHOP!r}"
    refused = pytest.raises(ImproperlyConfigured, match=advice)
    with options(OUTBOX=None), refused, transaction.atomic(SHOP):
        echo.enqueue("refused")
    with transaction.atomic(SHOP):
        echo.enqueue("as advised")
        assert rows().count() == 1
    work()
    assert seen == ["as advised"]


def test_transactions_on_two_databases_need_a_choice_of_outbox(
    sqlite: dict[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    def refusals() -> list[str]:
        return [error.msg for error in backend.check() if error.id == "aqueduct.E001"]

    seen.clear()
    monkeypatch.setattr(_options, "DEFAULT_DB_ALIAS", SHOP)
    with installed(sqlite), MemoryClient() as client, options(CLIENT=client, OUTBOX=None):
        call_command("migrate", database=SHOP, verbosity=0)
        rows().delete()
        for outer, inner in ((SHOP, "other"), ("other", SHOP)):
            refused = pytest.raises(ImproperlyConfigured, match="'other', whose rollback")
            with transaction.atomic(outer), transaction.atomic(inner), refused:
                echo.enqueue("refused")
        assert rows().count() == 0

        monkeypatch.setitem(connections.settings[SHOP], "ATOMIC_REQUESTS", True)
        assert refusals() == []
        monkeypatch.setitem(connections.settings["other"], "ATOMIC_REQUESTS", True)
        assert ["ATOMIC_REQUESTS" in message for message in refusals()] == [True]

        for choice in (SHOP, False):
            with options(OUTBOX=choice), transaction.atomic("other"), transaction.atomic(SHOP):
                assert refusals() == []
                echo.enqueue(choice)
        with options(OUTBOX=False):
            work()
    assert seen == [SHOP, False]


def test_a_rollback_to_a_savepoint_of_the_callers_drops_a_task(sqlite: dict[str, str]) -> None:
    seen.clear()
    with installed(sqlite), MemoryClient() as client, options(CLIENT=client, OUTBOX=SHOP):
        call_command("migrate", database=SHOP, verbosity=0)
        rows().delete()
        with transaction.atomic(SHOP):
            savepoint = transaction.savepoint(SHOP)
            echo.enqueue("rolled back")
            transaction.savepoint_rollback(savepoint, SHOP)
            echo.enqueue("committed")
        with options(OUTBOX=False):
            work()
    assert seen == ["committed"]


def test_another_database_without_autocommit_needs_a_choice_of_outbox(
    sqlite: dict[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    seen.clear()
    monkeypatch.setattr(_options, "DEFAULT_DB_ALIAS", SHOP)
    with installed(sqlite), MemoryClient() as client, options(CLIENT=client, OUTBOX=None):
        call_command("migrate", database=SHOP, verbosity=0)
        rows().delete()
        transaction.set_autocommit(False, "other")
        try:
            with pytest.raises(ImproperlyConfigured, match="turned off on the database 'other'"):
                echo.enqueue("refused")
            with options(OUTBOX=SHOP):
                echo.enqueue("as advised")
        finally:
            transaction.set_autocommit(True, "other")
        with options(OUTBOX=False):
            work()
    assert seen == ["as advised"]


def test_without_autocommit_a_worker_sends_what_was_committed(database: Any) -> None:
    transaction.set_autocommit(False, SHOP)
    try:
        for end in (transaction.rollback, transaction.commit):
            connections[SHOP].cursor().execute("DELETE FROM aqueduct_outbox_outboxtask")
            echo.enqueue(end.__name__)
            end(SHOP)
    finally:
        transaction.set_autocommit(True, SHOP)
    assert waiting() == 0
    work()
    assert seen == ["commit"]


@on_one_database
def test_the_rows_call_no_receivers_of_models(database: Any) -> None:
    def receive(**_: Any) -> None:
        seen.append("receiver")

    post_save.connect(receive)
    post_delete.connect(receive)
    echo.enqueue()
    assert (seen, waiting()) == ([], 1)


@on_one_database
def test_unit_tests_need_no_commit_and_in_memory_no_table(database: Any) -> None:
    case = type("Case", (TestCase,), {"databases": {SHOP}})
    blocks = case._enter_atomics()
    try:
        with transaction.atomic(SHOP):
            result = echo.enqueue(1)
        assert finished(result).return_value == 1
        with in_memory(), case().assertNumQueries(0, using=SHOP):
            assert finished(echo.enqueue(2)).return_value == 2
    finally:
        case._rollback_atomics(blocks)


@on_one_database
def test_a_worker_outlasts_a_database_that_fails(
    database: Any, cluster: Cluster, monkeypatch: pytest.MonkeyPatch, caplog: Any
) -> None:
    monkeypatch.setattr(_relay, "POLL", 0.01)
    call_command("migrate", "aqueduct_outbox", "zero", database=SHOP, verbosity=0)
    with _relay.Relay(backend._outbox, ["default"]).running():
        cluster.until(lambda: "the outbox cannot be used" in caplog.text)
        call_command("migrate", database=SHOP, verbosity=0)
        _outbox._paused_until[backend.client] = math.inf
        monkeypatch.setattr(_outbox, "GRACE", 0)
        echo.enqueue()
        cluster.until(lambda: waiting() == 1)
    assert len([of for of in caplog.records if of.levelno == logging.ERROR]) == 1


@on_one_database
def test_only_the_outbox_has_a_table_and_its_settings_are_checked(database: Any) -> None:
    assert not list(apps.get_app_config("aqueduct").get_models())
    call_command("makemigrations", "--check", "--dry-run", verbosity=0)
    assert checks.run_checks() == []
    with options(OUTBOX="shops"):
        (error,) = checks.run_checks()
    assert error.id == "aqueduct.E001" and "'shops', which is not in DATABASES" in error.msg
    with options(OUTBOX=True):
        assert backend._outbox.database == "default"
