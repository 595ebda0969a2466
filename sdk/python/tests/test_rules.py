"""The cases that the workers of all languages share."""

import json
import os
from pathlib import Path
from typing import Any

import pytest

from aqueduct_client import _rules

CASES = json.loads(Path(os.environ["ROOT"], "sdk/cases/workers.json").read_text())


def turn(case: dict[str, Any]) -> dict[str, object]:
    running = [_rules.Running(**job) for job in case["running"]]
    step = case["suspect"] and _rules.suspect_step(running, case["suspect"]["given_back"])
    return {"step": step, "may_pull": _rules.may_pull(running, step)}


DECISIONS = {
    "turns": turn,
    "renewal_intervals": lambda of: {
        "interval": _rules.renewal_interval(of["lease"], of["interrupt"])
    },
    "renewals": lambda of: {"decision": _rules.after_renewal(of["code"], of["retryable"])},
    "limits": lambda of: {
        "interruption": _rules.exceeded_limit(
            of["age"], of["job_timeout"], of["stopping"], of["stop_timeout"]
        )
    },
    "endings": lambda of: {"verdict": _rules.verdict(of["ending"], of["interruption"])},
    "unknown_types": lambda of: {"snooze": _rules.snooze_of_unknown_type(of["delivery"])},
    "conflicts": lambda of: {"pause": _rules.pause_after_conflict(of["delivery"], of["chance"])},
    "subjects": lambda of: {
        "result": _rules.result_subject(of["id"]),
        "progress": _rules.progress_subject(of["id"]),
    },
    "results": lambda of: {"counts": _rules.counts_as_result(of["type"], of["of"], **of["job"])},
    "settlements": lambda of: {"repeats": _rules.repeats_settlement(of["stopping"], of["timeout"])},
    "departures": lambda of: {"leaves": _rules.leaves_node(of["ending"])},
}


@pytest.mark.parametrize(
    ("kind", "case"),
    [
        pytest.param(kind, case, id=case["name"])
        for kind, cases in CASES.items()
        if isinstance(cases, list)
        for case in cases
    ],
)
def test_each_case_gets_its_decision(kind: str, case: dict[str, Any]) -> None:
    decided = DECISIONS[kind](case)
    assert decided == {name: case[name] for name in decided}


def test_a_queue_has_the_shared_defaults() -> None:
    assert CASES["queue"] == {
        "proxy": _rules.QUEUE_PROXY,
        "qos": _rules.QUEUE_QOS,
        "job_timeout": _rules.JOB_TIMEOUT,
        "stop_timeout": _rules.QUEUE_STOP_TIMEOUT,
        "interruption_grace": _rules.INTERRUPTION_GRACE,
        "last_pull_timeout": _rules.LAST_PULL_TIMEOUT,
    }
