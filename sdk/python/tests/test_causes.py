"""The cause of an error, from nodes that send one and from those that do not."""

from typing import Any

import pytest

from aqueduct_client._nodes import failure_of


@pytest.mark.parametrize(
    ("fields", "quota"),
    [
        ({"message": "no room", "cause": {"kind": "quota", "name": "a"}}, "a"),
        ({"message": "no room", "cause": {"kind": "queue_full", "name": "a"}}, None),
        ({"message": "quota 'b' has reached its max_channels of 1"}, "b"),
        ({"message": "publish[0]: quota 'b' has reached its max_bytes of 1"}, "b"),
        ({"message": "user 'quota' lacks the right manage on channel 'c'"}, None),
    ],
)
def test_a_quota_is_known_by_the_cause_or_by_the_words_of_protocol_18(
    fields: dict[str, Any], quota: str | None
) -> None:
    answer = {"error": {"code": "not_allowed", "hint": "", **fields}}
    assert failure_of("http://node", 403, answer).error.quota == quota
