"""The examples of docs/PATTERNS.md run, and do what it says."""

import hmac
import re
import sqlite3
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from conftest import Cluster

from aqueduct_client import Client

PAGE = Path(__file__).parents[3] / "docs" / "PATTERNS.md"


def test_the_patterns_work(
    cluster: Cluster, client: Client, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def work_until_drained(channel: str, proxy: str, *handler: Any, **options: Any) -> None:
        if channel == "repos":
            body = b'{"ref": "main"}\n'
            signature = "sha256=" + hmac.new(b"the webhook's secret", body, "sha256").hexdigest()
            for sent in (signature, "sha256=forged"):
                headers = {"Content-Type": "application/json", "X-Hub-Signature-256": sent}
                path = "repos/events?type=push&keep_headers=x-hub-signature-256"
                cluster.api("POST", path, content=body, headers=headers)
        stop = threading.Event()
        with ThreadPoolExecutor(1) as pool:
            pool.submit(Client.work, client, channel, proxy, *handler, stop=stop, **options)
            try:
                cluster.until(
                    lambda: not cluster.api("GET", f"{channel}/proxies/{proxy}")["pending"]
                )
            finally:
                stop.set()

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(client, "work", work_until_drained)
    printed: list[str] = []
    for example in re.findall(r"```python\n(.*?)```", PAGE.read_text("utf-8"), re.DOTALL):
        names = {"client": client, "print": lambda *words: printed.append(str(words[-1]))}
        exec(example, names)  # noqa: S102
    changes = ["opened", "credited", "closed"]
    assert printed == ["cat.png", "{'total': 2500}", *changes, "customer@example.com", "main"]
    assert sqlite3.connect("bank.db").execute("SELECT * FROM payments").fetchall() == [(42,)]
    assert cluster.api("GET", "reports/schedules/nightly")["zone"] == "Europe/Berlin"
    assert cluster.api("GET", "shop/proxies/shipping")["pending"] == 1
