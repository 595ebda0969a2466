"""A PostgreSQL server in a temporary directory, which listens only on a socket in there."""

import os
import pwd
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from glob import glob
from importlib.util import find_spec
from pathlib import Path
from typing import Any, NoReturn

import pytest


def _skip(why: str) -> NoReturn:
    assert "AQUEDUCT_REQUIRE_TOOLS" not in os.environ, why
    pytest.skip(why)


@contextmanager
def postgres() -> Iterator[dict[str, str]]:
    """Gives the server's entry for Django's `DATABASES`."""
    # Debian keeps the server's programs off the PATH.
    initdb = max(glob("/usr/lib/postgresql/*/bin/initdb"), default=None) or shutil.which("initdb")
    if initdb is None:
        _skip("PostgreSQL is not installed")
    if find_spec("psycopg") is None:
        _skip("psycopg is missing; run scripts/test-tools")
    # A socket's path must be short, and another user must be able to reach it.
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        place: dict[str, Any] = {"cwd": folder, "env": {"LC_ALL": "C"}, "text": True}
        if os.geteuid() == 0:  # the server refuses to run as root
            nobody = pwd.getpwnam("nobody")
            os.chown(folder, nobody.pw_uid, nobody.pw_gid)
            place |= {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}
        create = [initdb, "--no-sync", "--auth=trust", "--username=test", "--encoding=UTF8", "data"]
        subprocess.run(create, check=True, **place)
        server = [Path(initdb).resolve().with_name("postgres"), "-D", "data", "-F", "-h", ""]
        with (
            tempfile.TemporaryFile() as log,
            subprocess.Popen([*server, "-k", folder], stderr=log, **place) as process,
        ):
            try:
                ready = [server[0].with_name("pg_isready"), "-q", "-h", folder, "-U", "test"]
                while subprocess.run(ready, check=False, **place).returncode:
                    assert process.poll() is None, os.pread(log.fileno(), 10_000, 0)
                yield {
                    "ENGINE": "django.db.backends.postgresql",
                    "HOST": folder,
                    "PORT": "5432",
                    "USER": "test",
                    "NAME": "postgres",
                }
            finally:
                process.send_signal(signal.SIGQUIT)
