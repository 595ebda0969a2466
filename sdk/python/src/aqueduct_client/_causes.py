"""The cause of an error. Nothing else reads the text of a node's message."""

import re
from collections.abc import Mapping
from typing import Any

QUOTA_OF_PROTOCOL_18 = re.compile(r"(?:^|: )quota '([^']+)' has reached its max_")


def quota_of(error: Mapping[str, Any]) -> str | None:
    """The name of the quota that has refused a request, if one has."""
    if isinstance(cause := error.get("cause"), dict):
        return cause.get("name") if cause.get("kind") == "quota" else None
    # A node of 0.6.0 sends no cause.
    found = QUOTA_OF_PROTOCOL_18.search(str(error["message"]))
    return found[1] if found else None
