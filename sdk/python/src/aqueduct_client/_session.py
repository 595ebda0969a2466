"""Sends requests to a cluster, and repeats them across its nodes."""

import asyncio
import math
import ssl
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import lru_cache, partial
from typing import Any, TypeVar
from urllib.parse import quote, urlsplit

from . import _json, _rules
from ._connections import Exchange, Pool, Silence
from ._errors import AqueductError, Closed
from ._http import NotHttp, Response
from ._nodes import ATTEMPT_TIMEOUT, NO_PORT, WRONG_PORT, Cause, Failure, Nodes, Retries, failure_of
from ._runtime import Runtime
from ._token import NoToken

T = TypeVar("T")

JSON = "Content-Type: application/json\r\n"
EVENT_STREAM = "text/event-stream"
# How often a waiting request checks whether its client is closed, and whether it is still wanted.
CLOSE_CHECK = 1.0
STOP_CHECK = 0.1
MEMORY_PAUSE = 0.01
# A wait for a job or a subject gets an answer or a heartbeat after so long. Then the node may be
# silent for so long. One that hangs is noticed only after both.
WAIT_MAX = 4.0
WAIT_SILENCE = 2.0
# With this preference, a node sends heartbeats and holds a request for up to so long.
KEEP_WAITING = "keep-waiting"
KEEP_WAITING_MAX = 60.0
# After so many answers of other nodes, the node of a `Pin` counts as gone.
MISSES_MAX = 64


def route(channel: str) -> str:
    """The path of a channel."""
    return f"/v1/channels/{_segment(channel)}"


def proxy_route(channel: str, proxy: str) -> str:
    """The path of a proxy."""
    return f"{route(channel)}/proxies/{_segment(proxy)}"


def schedule_route(channel: str, name: str) -> str:
    """The path of a schedule."""
    return f"{route(channel)}/schedules/{_segment(name)}"


def _segment(name: str) -> str:
    if not isinstance(name, (str, bytes)):
        raise TypeError(f"the name of a channel, proxy or schedule must be text, not {name!r}")
    if not name:
        raise ValueError("the name of a channel, proxy or schedule is empty")
    return _quote(name)


@lru_cache(maxsize=256)
def _quote(name: str) -> str:
    return quote(name, safe="")


def _is_stream(response: Response) -> bool:
    media = response.headers.get("content-type", "").partition(";")[0]
    return response.status == 200 and media == EVENT_STREAM


def _has_heartbeats(response: Response) -> bool:
    return response.headers.get("preference-applied", "").startswith(KEEP_WAITING)


class Unwanted(Exception):
    """A request has ended because of its `is_unwanted`."""


def _ending(error: BaseException) -> _rules.RequestEnding:
    if isinstance(error, (Closed, Unwanted)):
        return "unwanted"
    if not isinstance(error, Failure):
        return "caller_deadline"
    if error.cause in (Cause.REFUSED, Cause.OLD_TOKEN):
        return "refused"
    return "full" if error.cause is Cause.FULL else "unavailable"


@dataclass
class Pin:
    """Keeps the requests of an exclusive proxy's worker at the node that has its consumer."""

    instance: str | None = None
    node: int = 0
    failures: int = 0


@dataclass
class Request:
    """A request that may be sent more than once."""

    method: str
    path: str
    expect: str
    """A field of every successful answer, or `EVENT_STREAM`."""
    body: bytes = b""
    headers: str = JSON
    attempt_timeout: float = ATTEMPT_TIMEOUT
    is_patient: bool = True
    """Whether an attempt gets more time after slow answers."""
    wait: float = 0
    """The time for which a healthy node may hold it. Such a request has no deadline."""
    is_urgent: bool = False
    """Whether it goes at once, however many connections are in use."""
    pin: Pin | None = None
    is_unwanted: Callable[[], bool] | None = None
    """Ends the request, unless its answer has begun."""
    was_unanswered: bool = False
    """Is set when an attempt was sent, and has neither succeeded nor been refused."""
    has_heartbeats: bool = False
    """Is set when its answer has begun with a heartbeat."""


class Session:
    """The requests of one process's threads, or of one event loop.

    Those of a worker go on when the client is closed, and while its token awaits renewal.
    """

    def __init__(self, nodes: Nodes, runtime: Runtime, *, is_workers: bool = False) -> None:
        self.nodes = nodes
        self.runtime = runtime
        self.pool = Pool(nodes, runtime)
        self._is_workers = is_workers

    async def call(self, request: Request) -> Any:
        """Returns the JSON answer, or the node and the `Exchange` of a stream."""
        return await self.repeat(partial(self.attempt, request), request.is_unwanted)

    async def call_waiting(self, target: str, expect: str, end: float, also: str = "") -> Any:
        """One request of a wait that lasts until `end`. `target` must have a query.

        `also` is a further preference.
        Returns `None` if only heartbeats came, so that the caller asks again.
        """
        left = min(end - time.monotonic(), KEEP_WAITING_MAX)
        wait = max(min(left, WAIT_MAX, self.nodes.timeout / 4), 0)
        request = Request("GET", f"{target}&wait_ms={math.ceil(1000 * wait)}", expect, wait=wait)
        if wait:
            request.attempt_timeout = WAIT_SILENCE
            # Callers that wait must not take the connections of those that publish their results.
            request.is_urgent = True
        if also:
            request.headers += f"Prefer: {also}\r\n"
        if left > wait:
            request.headers += f"Prefer: {KEEP_WAITING}={math.ceil(1000 * left)}\r\n"

        async def attempt(deadline: float) -> Any:
            try:
                return await self.attempt(request, deadline)
            except Failure:
                if request.has_heartbeats:  # the time for repeats begins anew
                    return None
                request.headers = JSON  # a gateway may hold heartbeats back
                raise

        return await self.repeat(attempt)

    async def repeat(
        self,
        attempt: Callable[[float], Awaitable[T]],
        is_unwanted: Callable[[], bool] | None = None,
    ) -> T:
        """Calls `attempt` with a deadline until it succeeds, is refused, or the time is up."""
        retries = Retries(self.nodes)
        while True:
            try:
                return await attempt(retries.deadline)
            except Failure as failure:
                pause = retries.pause_after(failure)
            await self.pause(pause, is_unwanted)

    async def pause(self, seconds: float, is_unwanted: Callable[[], bool] | None = None) -> None:
        """Sleeps between attempts."""
        end = time.monotonic() + seconds
        while (left := end - time.monotonic()) > 0:
            self.check(is_unwanted)
            await self.runtime.sleep(min(left, STOP_CHECK if is_unwanted else CLOSE_CHECK))

    def check(
        self, is_unwanted: Callable[[], bool] | None = None, response: Response | None = None
    ) -> None:
        """Raises if a call should not go on."""
        if self.nodes.is_closed and not self._is_workers:
            raise Closed
        if is_unwanted and is_unwanted() and not (response and response.has_begun):
            raise Unwanted

    async def attempt(self, request: Request, deadline: float) -> Any:
        """Sends a request to one node. Raises `Failure`."""
        if self.nodes.in_memory:
            self.check()
            if request.wait:  # it answers at once, and a caller that waits asks again
                await self.runtime.sleep(MEMORY_PAUSE)
            return self.nodes.in_memory(request.method, request.path, request.body)
        if request.is_urgent:
            return await self._attempt(request, math.inf if request.wait else deadline)
        if not await self.pool.take_place(deadline - time.monotonic()):
            message = "the request has waited for the client's other requests"
            raise Failure(Cause.UNAVAILABLE, AqueductError("unreachable", message))
        try:
            return await self._attempt(request, deadline)
        finally:
            self.pool.free_place()

    async def _attempt(self, request: Request, deadline: float) -> Any:
        pin = request.pin
        if pin is None or pin.instance is None:
            return await self._ask(self.nodes.current, request, deadline, "")
        count = len(self.nodes.addresses)
        node = pin.node
        for _ in range(MISSES_MAX):
            if pin.instance is None:
                break
            try:
                header = f"Aqueduct-Instance: {pin.instance}\r\n"
                return await self._ask(node, request, deadline, header)
            except Failure as failure:
                if failure.error.code == "wrong_instance":
                    node = (node + 1) % count
                    continue
                # Behind a load balancer, one failure may be another node's.
                pin.failures += failure.cause is Cause.UNAVAILABLE
                if pin.failures > (1 if count == 1 else 0):
                    pin.instance = None
                raise
        pin.instance = None
        return await self._ask(self.nodes.current, request, deadline, "")

    async def _ask(self, node: int, request: Request, deadline: float, header: str) -> Any:
        try:
            answer = await self._exchange_with_token(node, request, deadline, header)
        except BaseException as error:
            if _rules.leaves_node(_ending(error)):
                self.nodes.leave(node)
            raise
        if request.pin:
            request.pin.node = node
            request.pin.failures = 0
            request.pin.instance = answer.get("instance", request.pin.instance)
        return answer

    async def _exchange_with_token(
        self, node: int, request: Request, deadline: float, header: str
    ) -> Any:
        """Sends the request once more if its token is refused, and the source has another."""
        source = self.nodes.token_source
        if source is None:
            return await self._exchange(node, request, deadline, header, self.nodes.fixed_token)
        check = partial(self.check, request.is_unwanted)
        try:
            token = await source.current(self.runtime, deadline, check)
        except NoToken as problem:
            raise Failure(Cause.REFUSED, AqueductError("no_token", str(problem))) from None
        may_repeat = True
        while True:
            try:
                answer = await self._exchange(node, request, deadline, header, token)
            except Failure as failure:
                if failure.error.status == 401 and may_repeat:
                    may_repeat = False
                    refused = token
                    token = await source.after_refusal(refused, self.runtime, deadline, check)
                    if token != refused:
                        continue
                if self._is_workers and self.nodes.awaits_token(failure.error):
                    failure.cause = Cause.OLD_TOKEN
                raise
            source.was_accepted = True
            return answer

    async def _exchange(
        self, node: int, request: Request, deadline: float, header: str, token: str
    ) -> Any:
        self.check(request.is_unwanted)
        address = self.nodes.addresses[node]
        silence_max = self.nodes.silence_max(request.attempt_timeout)
        if not request.is_patient:
            silence_max = min(silence_max, request.attempt_timeout)
        deadline = max(deadline, time.monotonic() + 0.1)
        try:
            socket = await self.pool.take(address, min(silence_max, deadline - time.monotonic()))
        except (OSError, asyncio.TimeoutError) as error:
            raise self._unreachable(address.url, error, silence_max, was_sent=False) from None

        head = address.head(
            request.method, request.path, token, request.headers + header, len(request.body)
        )
        step = STOP_CHECK if request.is_unwanted else CLOSE_CHECK
        try:
            check = partial(self.check, request.is_unwanted)
            exchange = Exchange(socket, head + request.body, check, step)
            response = exchange.response
            await exchange.read(request.wait + silence_max, deadline)
            silence = time.monotonic() - exchange.last_progress - request.wait
            while True:
                # A stream with an end may have arrived whole.
                if request.expect == EVENT_STREAM and _is_stream(response):
                    return node, exchange
                if response.is_complete:
                    break
                request.has_heartbeats = _has_heartbeats(response)
                pause = request.wait if request.has_heartbeats else 0
                await exchange.read(pause + silence_max, deadline)
        except BaseException as error:
            socket.close()
            request.was_unanswered = True
            if isinstance(error, OSError):
                raise self._unreachable(address.url, error, silence_max, was_sent=True) from None
            raise
        # A load balancer of TCP connections gives a new connection another node.
        if response.is_reusable and response.status != 421 and not socket.unsent():
            self.pool.keep(address, socket)
        else:
            socket.close()
        return self._read_answer(address.url, request, response, silence)

    def _read_answer(self, url: str, request: Request, response: Response, silence: float) -> Any:
        try:
            answer = _json.loads(response.body.decode())
        except ValueError:
            answer = None
        if answer is None and _has_heartbeats(response):
            self.nodes.answered(silence)
            return None
        if response.status < 300 and isinstance(answer, dict) and request.expect in answer:
            self.nodes.answered(silence)
            for warning in answer.get("warnings", ()):
                self.nodes.warn(warning)
            if "aqueduct-repeated" in response.headers:
                answer["repeated"] = True
            return answer
        failure = failure_of(url, response.status, answer)
        request.was_unanswered |= failure.cause is Cause.UNAVAILABLE
        if failure.error.code in ("wrong_instance", "not_found"):
            self.nodes.answered(silence)
        self.nodes.has_answered |= failure.error.code != "bad_answer"
        raise failure

    def _unreachable(self, url: str, cause: Exception, limit: float, *, was_sent: bool) -> Failure:
        if isinstance(cause, ssl.SSLCertVerificationError):
            hint = "give its CA's file as `ca`"
            return Failure(Cause.UNTRUSTED, AqueductError("untrusted", f"{url}: {cause}", hint))
        reason = str(cause) or "the connection was closed"
        if isinstance(cause, (Silence, TimeoutError, asyncio.TimeoutError)):
            reason = "no answer in time"
            self.nodes.was_silent(
                min(cause.seconds, limit) if isinstance(cause, Silence) else limit
            )
            self.nodes.warn({"message": f"{url}: {reason}", "hint": "trying again"})
        hint = WRONG_PORT if isinstance(cause, (NotHttp, ssl.SSLError)) else ""
        if not (hint or was_sent or urlsplit(url).port):
            hint = NO_PORT
        error = AqueductError("unreachable", f"{url}: {reason}", hint)
        return Failure(Cause.UNAVAILABLE, error, was_sent)
