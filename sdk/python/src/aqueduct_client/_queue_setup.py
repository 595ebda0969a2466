"""The channels and the proxy of a queue: creates those that are missing."""

from collections.abc import Awaitable, Callable
from datetime import timedelta
from functools import partial
from typing import Any, TypeVar

from . import _admin, _mistakes
from ._admin import Changes, Qos
from ._errors import AqueductError
from ._presence import Presence, is_missing
from ._results import channel_name
from ._rules import QUEUE_PROXY, QUEUE_QOS
from ._session import Session, proxy_route, route

T = TypeVar("T")

EXISTS = ("channel_exists", "proxy_exists")
ORDERS = (("orderbykey", "true"), ("exclusiveconsumer", "true"), ("maxinflight", "1"))

Ensure = Callable[[Qos, Changes], Awaitable[None]]


class QueueSetup:
    """The arguments of `queue`. Concurrent first calls may each create, which is harmless."""

    def __init__(
        self,
        name: str,
        keep_results: str | float | timedelta | None,
        qos: Qos | None,
        channel_qos: Qos | None,
        changes: Changes,
    ) -> None:
        self.path = proxy_route(name, QUEUE_PROXY)
        self.name = channel_name(name)
        self.results = None if keep_results is None else f"{self.name}.results"
        self._results_qos = _admin.present({"keep_last": True, "keep_last_age": _age(keep_results)})
        self._qos = _admin.present(qos)
        self._channel_qos = _admin.present(channel_qos)
        self._changes = changes
        self.presence = Presence(self.name)

    async def use(self, session: Session, call: Callable[[], Awaitable[T]]) -> T:
        """Makes a call that needs the queue."""
        if not self.presence.is_seen:
            await self.ensure(session)
        try:
            return await call()
        except AqueductError as error:
            if not is_missing(error):
                raise
        await self.presence.look(session)
        await self.ensure_results(session)
        return await call()

    async def read_results(self, session: Session, call: Callable[[], Awaitable[T]]) -> T:
        """Makes a call for which a right on the channel of results is enough."""
        if not self.presence.is_seen and await _refusal(self.ensure(session)):
            return await call()
        return await self.use(session, call)

    async def add(self, session: Session, publish: Callable[[], Awaitable[T]]) -> T:
        """Makes a call that adds jobs."""
        await self.presence.look_if_due(session)
        return await self.use(session, publish)

    async def prepare_worker(self, session: Session) -> None:
        await self.presence.look(session)
        await self.ensure(session, is_worker=True)

    async def ensure(self, session: Session, is_worker: bool = False) -> None:
        """A worker raises if somebody has chosen another value. A refused job could be lost."""
        ensure = partial(self._ensure, session, is_worker)
        channel = partial(_admin.ensure_channel, session, self.name)
        await ensure(f"{route(self.name)}/qos", channel, {}, self._channel_qos)
        # A proxy's own default would hide what the caller has given for the channel.
        defaults = {name: of for name, of in QUEUE_QOS.items() if name not in self._channel_qos}
        defaults = _for_order(defaults, self._channel_qos)
        await ensure(self.path, partial(self._proxy, session), defaults, self._qos)
        await self.ensure_results(session, is_worker)
        self.presence.note_seen()

    async def ensure_results(self, session: Session, is_worker: bool = False) -> None:
        """Creates only the channel of results, if the queue keeps them."""
        if self.results is not None:
            results = partial(_admin.ensure_channel, session, self.results)
            ensure = partial(self._ensure, session, is_worker, f"{route(self.results)}/qos")
            await ensure(results, {"history_events": 0}, self._results_qos, is_optional=True)

    async def _proxy(self, session: Session, qos: Qos, changes: Changes) -> None:
        # Without a start, it gets the events that wait for it, and none that have ended before.
        settings = {"qos": qos, "from": None, "types": None, "filter": None}
        await _admin.ensure_proxy(session, self.path, settings, changes)

    async def _ensure(
        self,
        session: Session,
        is_worker: bool,
        path: str,
        ensure: Ensure,
        defaults: Qos,
        given: Qos,
        *,
        is_optional: bool = False,
    ) -> None:
        """The defaults count only for what is new. `path` reports the properties."""
        refusal = await _refusal(ensure({**_for_order(defaults, given), **given}, Changes()))
        if refusal is None:
            return
        # This is refused unless the user can see that it exists.
        if _lacks_right(refusal) and (unseen := await _refusal(ensure({}, Changes()))):
            # A user who only enqueues needs no results. Calls that do are refused themselves.
            if is_optional:
                return
            raise unseen
        try:
            await self._change(session, is_worker, path, ensure, defaults, given)
        except AqueductError as error:
            if is_worker or not _needs_consent(error):
                raise
            self._warn(error, "give the present values or none, or accept_losses=True")

    async def _change(
        self,
        session: Session,
        is_worker: bool,
        path: str,
        ensure: Ensure,
        defaults: Qos,
        given: Qos,
    ) -> None:
        """Gives a part that exists its properties."""
        changed = given
        if self._changes.update and await _lifts_limit(session, path, defaults, given):
            changed = {**given, "max_deliveries": 0}
        refusal = await _refusal(ensure(changed, self._changes)) if given else None
        if refusal is None:
            return
        if is_worker and self._changes.update:
            raise refusal
        unchosen = await _unchosen(session, path, ensure, defaults, given)
        await ensure(unchosen, self._changes._replace(update=True))
        if refusal := await _refusal(ensure(given, Changes())):
            hint = "give the present values or none, or update=True as a user with the right manage"
            if is_worker:
                raise AqueductError(refusal.code, refusal.message, hint, refusal.status)
            self._warn(refusal, hint)

    def _warn(self, refusal: AqueductError, hint: str) -> None:
        _mistakes.warn_once(
            f"the queue {self.name!r} keeps its settings: {refusal.message}; {hint}"
        )


async def _unchosen(session: Session, path: str, ensure: Ensure, defaults: Qos, given: Qos) -> Qos:
    """The given properties that have no stored value, or only the default of a new queue."""
    stored = (await session.call(_admin.describe(path)))["properties"]
    chosen = {_admin.plain_name(of["property"]) for of in stored if of["own"] is not None}
    for name, default in defaults.items():
        if not await _refusal(ensure({name: default}, Changes())):
            chosen.discard(_admin.plain_name(name))
    unchosen = {name: of for name, of in given.items() if _admin.plain_name(name) not in chosen}
    is_named = "maxdeliveries" in chosen | set(map(_admin.plain_name, given))
    if "max_deliveries" in defaults and not is_named and _keeps_order(unchosen):
        unchosen["max_deliveries"] = 0
    return unchosen


async def _lifts_limit(session: Session, path: str, defaults: Qos, given: Qos) -> bool:
    """Whether `given` adds an order to a proxy that has the limit of attempts of a new queue."""
    is_named = "maxdeliveries" in map(_admin.plain_name, given)
    if "max_deliveries" not in defaults or is_named or not _keeps_order(given):
        return False
    stored = (await session.call(_admin.describe(path)))["properties"]
    own = {of["property"]: of["own"] for of in stored}
    return own.get("max_deliveries") == defaults["max_deliveries"] and not _keeps_order(own)


def _keeps_order(qos: Qos) -> bool:
    given = {(_admin.plain_name(name), str(of).lower()) for name, of in qos.items()}
    return not given.isdisjoint(ORDERS)


def _for_order(defaults: Qos, given: Qos) -> dict[str, Any]:
    """A queue that keeps an order has no limit of attempts, which would let later jobs pass."""
    omitted = "max_deliveries" if _keeps_order(given) else None
    return {name: of for name, of in defaults.items() if name != omitted}


def _needs_consent(error: AqueductError) -> bool:
    return error.code == "not_allowed" and error.status == 409


def _lacks_right(error: AqueductError) -> bool:
    # A quota refuses with the same code, and then something is certainly missing.
    return error.code == "not_allowed" and error.status == 403 and error.quota is None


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
