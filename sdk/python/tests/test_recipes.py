"""The recipes of docs/guides run in their frameworks, through the death of the leader."""

import os
import re
import signal
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import django
import httpx
import pytest
from conftest import SOON, Cluster, python

GUIDES = Path(__file__).parents[3] / "docs" / "guides"
DJANGO_PROJECT = {
    "settings.py": """
SECRET_KEY = "test"
ALLOWED_HOSTS = ["*"]
ROOT_URLCONF = "urls"
INSTALLED_APPS = ["django.contrib.contenttypes", "django.contrib.auth", "accounts", "shop"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db", "OPTIONS": {"timeout": 60}}}
""",
    "urls.py": """
from django.urls import path
import accounts.views, itertools, shop.views
views = itertools.cycle([accounts.views.sign_up, shop.views.sign_up])
urlpatterns = [path("signups", lambda request: next(views)(request)), path("report", accounts.views.report)]
""",
}
WELCOME_ONE = """
from aqueduct_client import Delivery
from django.db import connection
from shop.management.commands.mailer import welcome
welcome(Delivery(data={"user": 1}))
print("connection:", connection.connection)
"""
COUNT = 40


def write_recipe(guide: str, folder: Path) -> None:
    """Appends each block of a guide to the file that its first line names."""
    page = (GUIDES / guide).read_text("utf-8")
    for name, code in re.findall(r"```python\n# (\S+)\n(.*?)```", page, re.DOTALL):
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        with (folder / name).open("a") as file:
            file.write(code)


def sign_up_through_a_kill(cluster: Cluster, port: int, body: str) -> None:
    def sign_up(number: int) -> int:
        assert number != COUNT // 2 or cluster.order("kill") == "done"
        return http.post("/signups", **{body: {"email": f"{number}@example.com"}}).status_code

    http = httpx.Client(base_url=f"http://127.0.0.1:{port}", timeout=SOON)
    with http, ThreadPoolExecutor(4) as pool:
        assert set(pool.map(sign_up, range(COUNT))) == {202}


def expect_all_welcomed(worker: "subprocess.Popen[str]", count: int = COUNT) -> None:
    welcomed: set[str] = set()
    while len(welcomed) < count:
        line = worker.stdout.readline()
        assert line, "the worker has ended"
        welcomed.update(re.findall(r"\d+@example.com", line))
    worker.send_signal(signal.SIGTERM)
    assert worker.wait(SOON) in (0, -signal.SIGTERM)  # uvicorn raises the signal again


def test_the_recipe_for_fastapi_works(cluster: Cluster, tmp_path: Path) -> None:
    write_recipe("fastapi.md", tmp_path)
    variables = os.environ | {"NODE_URLS": ",".join(cluster.leader_first())}
    with socket.create_server(("127.0.0.1", 0)) as listener:
        command = f"-m uvicorn app:app --no-access-log --fd {listener.fileno()}".split()
        with python(*command, cwd=tmp_path, env=variables, pass_fds=[listener.fileno()]) as server:
            sign_up_through_a_kill(cluster, listener.getsockname()[1], "json")
            expect_all_welcomed(server)
    cluster.api("DELETE", "signups")


def django_project(cluster: Cluster, folder: Path) -> dict[str, Any]:
    """Writes the project of the guide, and returns the options that run Python in it."""
    for name, code in DJANGO_PROJECT.items():
        (folder / name).write_text(code)
    write_recipe("django.md", folder)
    if django.VERSION < (6, 0):
        for file in folder.glob("accounts/*.py"):
            file.write_text(file.read_text().replace("django.tasks", "django_tasks"))
    urls = ",".join(cluster.leader_first())
    variables = os.environ | {"NODE_URLS": urls, "DJANGO_SETTINGS_MODULE": "settings"}
    return {"cwd": folder, "env": variables}


def manage(*arguments: str, **place: Any) -> str:
    with python("-m", "django", *arguments, **place) as process:
        output, _ = process.communicate(timeout=SOON)
    assert process.returncode == 0
    return output


@pytest.mark.slow
def test_the_recipes_for_django_work_under_gevent(cluster: Cluster, tmp_path: Path) -> None:
    place = django_project(cluster, tmp_path)
    manage("migrate", **place)
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        python("-m", "django", "mailer", **place) as mailer,
        python("-m", "django", "aqueduct_worker", "--concurrency=8", **place) as worker,
    ):
        cluster.until(lambda: cluster.has("signups/proxies/mailer"))
        cluster.until(lambda: cluster.has("tasks.reports/proxies/workers"))
        port = listener.getsockname()[1]
        command = f"-m gunicorn --worker-class gevent --bind fd://{listener.fileno()}".split()
        application = "django.core.wsgi:get_wsgi_application()"
        with python(*command, application, **place, pass_fds=[listener.fileno()]) as server:
            try:
                sign_up_through_a_kill(cluster, port, "data")
                report = httpx.get(f"http://127.0.0.1:{port}/report", timeout=SOON)
            finally:
                server.terminate()
            assert server.wait(SOON) == 0
        assert report.json() == {"users": COUNT}
        expect_all_welcomed(mailer, COUNT // 2)
        expect_all_welcomed(worker, COUNT // 2)
    cluster.api("DELETE", "signups")
    assert "connection: None" in manage("shell", "-c", WELCOME_ONE, **place)


def test_the_unit_test_of_the_django_guide_passes(cluster: Cluster, tmp_path: Path) -> None:
    assert "Found 1 test" in manage("test", "accounts.tests", **django_project(cluster, tmp_path))
