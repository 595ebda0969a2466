"""The recipes of docs/guides run in their frameworks, through the death of the leader."""

import os
import re
import signal
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import httpx
from conftest import SOON, Cluster, python

GUIDES = Path(__file__).parents[3] / "docs" / "guides"
DJANGO_PROJECT = {
    "settings.py": """
SECRET_KEY = "test"
ALLOWED_HOSTS = ["*"]
ROOT_URLCONF = "urls"
INSTALLED_APPS = ["django.contrib.contenttypes", "django.contrib.auth", "shop"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db", "OPTIONS": {"timeout": 60}}}
""",
    "urls.py": """
from django.urls import path
from shop.views import sign_up
urlpatterns = [path("signups", sign_up)]
""",
}
COUNT = 40


def write_recipe(guide: str, folder: Path) -> None:
    """Writes each block of a guide to the file that its first line names."""
    page = (GUIDES / guide).read_text("utf-8")
    for name, code in re.findall(r"```python\n# (\S+)\n(.*?)```", page, re.DOTALL):
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(code)


def sign_up_through_a_kill(cluster: Cluster, port: int, body: str) -> None:
    def sign_up(number: int) -> int:
        assert number != COUNT // 2 or cluster.order("kill") == "done"
        return http.post("/signups", **{body: {"email": f"{number}@example.com"}}).status_code

    http = httpx.Client(base_url=f"http://127.0.0.1:{port}", timeout=SOON)
    with http, ThreadPoolExecutor(4) as pool:
        assert set(pool.map(sign_up, range(COUNT))) == {202}


def expect_all_welcomed(worker: "subprocess.Popen[str]") -> None:
    welcomed: set[str] = set()
    while len(welcomed) < COUNT:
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


def test_the_recipe_for_django_works_under_gevent(cluster: Cluster, tmp_path: Path) -> None:
    write_recipe("django.md", tmp_path)
    for name, code in DJANGO_PROJECT.items():
        (tmp_path / name).write_text(code)
    urls = ",".join(cluster.leader_first())
    variables = os.environ | {"NODE_URLS": urls, "DJANGO_SETTINGS_MODULE": "settings"}
    place = {"cwd": tmp_path, "env": variables}
    with python("-m", "django", "migrate", **place) as migration:
        migration.communicate(timeout=SOON)
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        python("-m", "django", "mailer", **place) as worker,
    ):
        cluster.until(lambda: cluster.has("signups/proxies/mailer"))
        command = f"-m gunicorn --worker-class gevent --bind fd://{listener.fileno()}".split()
        application = "django.core.wsgi:get_wsgi_application()"
        with python(*command, application, **place, pass_fds=[listener.fileno()]) as server:
            try:
                sign_up_through_a_kill(cluster, listener.getsockname()[1], "data")
            finally:
                server.terminate()
            assert server.wait(SOON) == 0
        expect_all_welcomed(worker)
    cluster.api("DELETE", "signups")
