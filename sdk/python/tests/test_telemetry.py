"""Traces and error reports, with the real SDKs."""

import gzip
import json
from pathlib import Path
from typing import Any

import pytest
from conftest import SOON, Cluster, python
from gateway import Gateway

from aqueduct_client import Client


@pytest.mark.parametrize("settings", ["defaults", pytest.param("more", marks=pytest.mark.slow)])
def test_each_job_has_its_callers_trace_and_one_report_of_its_own(
    cluster: Cluster, client: Client, channel: str, settings: str
) -> None:
    client.ensure_proxy(channel, "q", qos={"max_deliveries": 1})
    client.publish(channel, 1, type="mail", id="untraced")
    with Gateway(cluster) as sentry:
        sentry.own_status = lambda _: 200
        program = str(Path(__file__).with_name("observed_shop.py"))
        with python(program, channel, f"http://key@{sentry.url}/1", settings) as shop:
            listed = json.loads(shop.communicate(timeout=3 * SOON)[0])

    spans = {span["context"]["span_id"]: span for span in listed}
    process = f"process {channel}"
    jobs = {of["attributes"]["messaging.message.id"]: of for of in listed if of["name"] == process}

    def ancestors(span: Any) -> list[str]:
        parent = span["parent_id"] and spans[span["parent_id"]]
        return [parent["name"], *ancestors(parent)] if parent else []

    for number in range(5, 20):
        assert ancestors(jobs[f"{number}/mail"]) == [process, f"send {channel}", str(number)]
    assert ancestors(jobs["untraced"]) == []
    assert {id for id, of in jobs.items() if of["status"]["status_code"] == "ERROR"} == set("01234")
    assert "traceparent" not in cluster.api("GET", f"{channel}/schedules/s")["event"]

    lines = [line for _, body in sentry.requests for line in gzip.decompress(body).splitlines()]
    reports = [item for item in map(json.loads, lines) if "exception" in item]
    users = [(of["tags"]["aqueduct.event_id"], of.get("user", {}).get("id")) for of in reports]
    assert sorted(users) == [("0", "0"), ("1", "1"), ("2", None), ("3", None)]
