"""The rules for requests to a cluster: which node is asked, for how long, and what is repeated.

There is no I/O here.
"""

import enum
import logging
import math
import os
import random
import time
from collections.abc import Callable, Mapping, Sequence
from datetime import timedelta
from typing import Any

from ._address import Address
from ._causes import quota_of
from ._errors import AqueductError, OutcomeUnknown, VersionConflict, seconds
from ._token import Token, fixed_token, source_of
from ._trust import Trust

log = logging.getLogger("aqueduct_client")

TIMEOUT = 60
# A node that is silent for this long is left for the next, unless recent answers were slow too.
ATTEMPT_TIMEOUT = 5.0
ATTEMPT_TIMEOUT_MAX = 40.0
# How long a client repeats a request at an address that has never answered as a cluster does.
WRONG_ADDRESS_TIMEOUT = 3
PAUSE_MAX = 1.0
WARNING_PAUSE = 60
WARNINGS_KEPT = 100
WRONG_PORT = "check that this is a node's http port, and whether it needs http:// or https://"
NO_PORT = "the address has no port; a node's http port is 7403 by default"


class Cause(enum.Enum):
    """Why an attempt has failed."""

    REFUSED = "a repeat would be refused too"
    OLD_TOKEN = "the token's source may soon give a valid one"
    FULL = "there is no room now"
    UNAVAILABLE = "another node may answer"
    UNTRUSTED = "the node's certificate is not trusted"
    NOT_A_NODE = "something else has answered, such as a gateway"


class Failure(Exception):
    """One attempt has failed. The callers of a joined request share it."""

    def __init__(self, cause: Cause, error: AqueductError, may_have_effect: bool = False) -> None:
        self.cause = cause
        self.error = error
        self.may_have_effect = may_have_effect
        self.event_at: int | None = None
        """The position of the event for which a transaction was refused."""

    @property
    def is_channel_full(self) -> bool:
        """Whether a channel or its quota has no room, which may last for long."""
        return self.error.code == "channel_full"


def failure_of(url: str, status: int, answer: Any) -> Failure:
    """The meaning of an answer that is not the expected one. `answer` is its JSON, if any."""
    error = answer.get("error") if isinstance(answer, dict) else None
    if isinstance(error, dict) and {"code", "message", "hint"} <= error.keys() and status >= 400:
        results = answer.get("results", ())
        refusal = AqueductError(error["code"], error["message"], error["hint"], status, results)
        refusal.quota = quota_of(error)
        if "version" in error:
            refusal = VersionConflict(error["code"], error["message"], error["hint"], status)
            refusal.version = error["version"]
        if status < 500 and status != 408:
            failure = Failure(Cause.FULL if status == 429 else Cause.REFUSED, refusal)
            if isinstance(item := answer.get("at"), dict):
                failure.event_at = item.get("publish")
            return failure
        return Failure(Cause.UNAVAILABLE, refusal, status not in (408, 503))
    message = f"{url} answered {status}, and not as a node does"
    if status == 413:
        hint = "send less, or raise the reverse proxy's limit on a request's size"
        return Failure(Cause.REFUSED, AqueductError("bad_answer", message, hint, status))
    page = AqueductError("bad_answer", message, WRONG_PORT, status)
    if status == 429:
        return Failure(Cause.FULL, page)
    # A gateway also answers 503 when it has lost the node's answer.
    cause = Cause.UNAVAILABLE if status >= 500 or status == 408 else Cause.NOT_A_NODE
    return Failure(cause, page, not 300 <= status < 500)


class Nodes:
    """What all threads and event loops of a client know of its cluster."""

    def __init__(
        self,
        urls: str | Sequence[str],
        token: Token | None,
        ca: str | os.PathLike[str] | None,
        timeout: float | timedelta | None,
        http_proxy: str | None,
        token_file: str | os.PathLike[str] | None = None,
    ) -> None:
        listed = urls.split(",") if isinstance(urls, str) else urls or ()
        listed = [url.strip() for url in listed if url and url.strip()]
        if not listed:
            raise ValueError("give the URL of at least one node, such as http://127.0.0.1:7403")
        self.trust = Trust(ca)
        self.token_source = source_of(token, token_file, self.warn)
        self.fixed_token = "" if self.token_source else fixed_token(token)
        has_token = bool(self.token_source or self.fixed_token)
        self.addresses = [Address(url, has_token, ca is not None, http_proxy) for url in listed]
        self.timeout = TIMEOUT if timeout is None else seconds(timeout)
        self.current = 0
        """The node that gets requests, until it fails."""
        self.has_answered = False
        self.is_closed = False
        self.in_memory: Callable[[str, str, bytes], Any] | None = None
        """Answers a method, a path and a body in place of the nodes."""
        # The silence that recent attempts have shown to be possible in a working cluster.
        self._slowness = 0.0
        # Any answer ends this: behind a load balancer it shows that only one node is silent.
        self._raised_limit = 0.0
        self._quiet_until: dict[str, float] = {}

    def silence_max(self, usual: float) -> float:
        """How long an attempt waits without progress. It leaves time for two more."""
        raised = min(max(self._slowness, self._raised_limit), ATTEMPT_TIMEOUT_MAX)
        return max(min(usual, self.timeout / 4), raised, 0.1)

    def answered(self, silence: float) -> None:
        """Records an answer of the cluster, which took so long to begin."""
        self.has_answered = True
        self._slowness = max(3 * silence, self._slowness / 2)
        self._raised_limit = 0.0

    def was_silent(self, silence: float) -> None:
        """Gives the next attempt twice as long, in case the cluster is only slow."""
        self._raised_limit = max(2 * silence, self._raised_limit)

    def leave(self, node: int) -> None:
        """Moves on from a node that has failed, unless another call has done so."""
        if self.current == node:
            self.current = (node + 1) % len(self.addresses)

    def is_temporary(self, error: AqueductError) -> bool:
        """Whether a worker or a stream should keep trying after this error."""
        if error.code in ("bad_answer", "untrusted") and self.has_answered:
            return True
        is_away = isinstance(error, OutcomeUnknown) and (error.status or 500) >= 400
        return is_away or error.status == 429 or self.awaits_token(error)

    def awaits_token(self, error: AqueductError) -> bool:
        """Whether a token is refused whose source has worked before, and so may renew it."""
        source = self.token_source
        return error.status == 401 and source is not None and source.was_accepted

    def warn(self, warning: Mapping[str, str]) -> None:
        """Logs a warning, unless it was logged within the last minute."""
        text = "; ".join(filter(None, (warning["message"], warning["hint"])))
        if time.monotonic() > self._quiet_until.get(text, -math.inf):
            if len(self._quiet_until) >= WARNINGS_KEPT:
                self._quiet_until.clear()
            self._quiet_until[text] = time.monotonic() + WARNING_PAUSE
            log.warning("%s", text)


class Retries:
    """The attempts of one call."""

    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes
        self._began = time.monotonic()
        self._attempts = 0
        self._untrusted: set[str] = set()
        self._may_have_effect = False
        self.deadline = self._began + nodes.timeout
        """When the caller stops waiting for its current attempt."""

    def pause_after(self, failure: Failure) -> float:
        """The time until the next attempt. Raises the call's error if there is none."""
        cause = failure.cause
        error = failure.error
        # It is certain: an earlier attempt that had taken effect would have been recognized.
        if isinstance(error, VersionConflict):
            raise error from None
        count = len(self._nodes.addresses)
        self._attempts += 1
        self._may_have_effect |= failure.may_have_effect
        # If the certificates were right once, they may be in the middle of a renewal.
        if cause is Cause.UNTRUSTED and not self._nodes.has_answered:
            self._untrusted.add(error.message)

        pause = 0.0
        if self._attempts >= count or cause is Cause.FULL:
            pause = min(0.05 * self._attempts, PAUSE_MAX) * random.uniform(1, 2)
        timeout = self._nodes.timeout
        if cause is Cause.NOT_A_NODE and not self._nodes.has_answered:
            timeout = min(timeout, WRONG_ADDRESS_TIMEOUT)
        is_final = cause is Cause.REFUSED or len(self._untrusted) >= count
        if is_final or time.monotonic() + pause >= self._began + timeout:
            is_certain = cause is not Cause.UNAVAILABLE and not self._may_have_effect
            kind = AqueductError if is_certain else OutcomeUnknown
            final = kind(error.code, error.message, error.hint, error.status, error.results)
            final.quota = error.quota
            raise final from None

        if self._attempts == count + 1:
            self._nodes.warn({"message": error.message, "hint": "trying again"})
        self.deadline = self._began + self._nodes.timeout
        # To cut the next attempt short would hide what has become of the events.
        if cause is Cause.FULL or error.code == "partly_accepted":
            self.deadline += ATTEMPT_TIMEOUT
        return pause
