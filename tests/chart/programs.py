"""Runs programs so that they see none of the user's clusters or settings, and end with the test."""

import atexit
import json
import os
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
CHART = ROOT / "deploy/helm/aqueduct"
HOME = Path(tempfile.mkdtemp(prefix="aqueduct-chart-"))
KUBECONFIG = HOME / "kubeconfig"
ENVIRONMENT = {"PATH": os.environ["PATH"], "HOME": str(HOME), "KUBECONFIG": str(KUBECONFIG)}
# In seconds. Only a test that fails waits this long.
PATIENCE = 180

Json = dict[str, Any]

atexit.register(shutil.rmtree, HOME)


class Failed(Exception):
    """A program has failed. The text is what it printed."""


def run(*words: str | Path, stdin: str = "") -> str:
    result = subprocess.run(
        words,
        input=stdin,
        env=ENVIRONMENT,
        cwd=HOME,
        capture_output=True,
        text=True,
        timeout=PATIENCE,
        check=False,
    )
    if result.returncode != 0:
        raise Failed(result.stdout + result.stderr)
    return result.stdout


def helm(*words: str, **values: object) -> str:
    """Runs a command of Helm on the chart, with these values. Unless they name `tls`, it is off."""
    values = {"tls": {"enabled": False}} | values
    return run("helm", *words, CHART, "--values=-", stdin=json.dumps(values))


def start(name: str, *arguments: str) -> subprocess.Popen[bytes]:
    """Starts a server. The kernel ends it even if this process is killed."""
    with (HOME / f"{name}.log").open("w") as log:
        words = ["setpriv", "--pdeathsig=KILL", name, *arguments]
        server = subprocess.Popen(words, env=ENVIRONMENT, cwd=HOME, stdout=log, stderr=log)
    atexit.register(server.wait)
    atexit.register(server.kill)
    return server
