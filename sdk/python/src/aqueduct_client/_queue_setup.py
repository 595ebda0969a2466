"""The channels and the proxy of a queue: creates those that are missing."""

from collections.abc import Awaitable, Callable
from datetime import timedelta
from functools import partial
from typing import TypeVar

from . import _admin, _mistakes
from ._admin import Qos
from ._errors import AqueductError
from ._results import channel_name
from ._rules import QUEUE_PROXY, QUEUE_QOS
from ._session import Session, proxy_route

T = TypeVar("T")

EXISTS = ("channel_exists", "proxy_exists")
GONE = ("unknown_channel", "unknown_proxy")

Ensure = Callable[[Qos, bool], Awaitable[None]]


class QueueSetup:
    """The arguments of `queue`. Concurrent first calls may each create, which is harmless."""

    def __init__(
        self,
        name: str,
        keep_results: str | float | timedelta | None,
        qos: Qos | None,
        channel_qos: Qos | None,
        update: bool | None,
    ) -> None:
        self.path = proxy_route(name, QUEUE_PROXY)
        self.name = channel_name(name)
        self.results = None if keep_results is None else f"{self.name}.results"
        self._results_qos = _admin.present({"keep_last": True, "keep_last_age": _age(keep_results)})
        self._qos = _admin.present(qos)
        self._channel_qos = _admin.present(channel_qos)
        self._update = bool(update)
        self._is_ensured = False

    async def use(self, session: Session, call: Callable[[], Awaitable[T]]) -> T:
        """Makes a call that needs the queue."""
        if not self._is_ensured:
            await self.ensure(session)
        try:
            return await call()
        except AqueductError as error:
            if error.code not in GONE:
                raise
        await self.ensure(session)
        return await call()

    async def ensure(self, session: Session) -> None:
        channel = partial(_admin.ensure_channel, session, self.name)
        await self._ensure(f"the channel {self.name!r}", channel, {}, self._channel_qos)
        # A proxy's own default would hide what the caller has given for the channel.
        defaults = {name: of for name, of in QUEUE_QOS.items() if name not in self._channel_qos}
        proxy = partial(self._proxy, session)
        await self._ensure(f"the proxy of {self.name!r}", proxy, defaults, self._qos)
        if self.results is not None:
            results = partial(_admin.ensure_channel, session, self.results)
            what = f"the channel {self.results!r}"
            try:
                await self._ensure(what, results, {"history_events": 0}, self._results_qos)
            except AqueductError as error:
                # A user who only enqueues does not need it. Calls that do are refused themselves.
                if not _lacks_right(error):
                    raise
        self._is_ensured = True

    async def _proxy(self, session: Session, qos: Qos, update: bool) -> None:
        settings = {"qos": qos, "from": "all", "types": None, "filter": None}
        await _admin.ensure_proxy(session, self.path, settings, update)

    async def _ensure(self, what: str, ensure: Ensure, defaults: Qos, given: Qos) -> None:
        """The defaults count only for what is new."""
        refusal = await _refusal(ensure({**defaults, **given}, False))
        if refusal is None:
            return
        if _lacks_right(refusal):
            await ensure({}, False)  # it raises unless the user can see that it exists
        if given and await _refusal(ensure(given, self._update)):
            advice = "use a user with the right manage" if self._update else "give update=True"
            _mistakes.warn_once(
                f"{what} keeps its settings, which differ from {dict(given)}; "
                f"to change them, {advice}"
            )


def _lacks_right(error: AqueductError) -> bool:
    # A quota refuses with the same code, and then something is certainly missing.
    return error.code == "not_allowed" and error.quota is None


async def _refusal(ensuring: Awaitable[None]) -> AqueductError | None:
    """The refusal to create what may exist already."""
    try:
        await ensuring
    except AqueductError as error:
        if error.code not in EXISTS and not _lacks_right(error):
            raise
        return error
    return None


def _age(keep_results: str | float | timedelta | None) -> str | timedelta | None:
    if keep_results is None or isinstance(keep_results, (str, timedelta)):
        return keep_results
    if isinstance(keep_results, bool) or not isinstance(keep_results, (int, float)):
        message = 'keep_results must be a duration such as "1d", seconds, a timedelta or None'
        raise TypeError(f"{message}, not {keep_results!r}")
    return timedelta(seconds=keep_results)
