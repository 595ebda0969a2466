"""JSON that keeps the value of every number, and reads any nesting that a node accepts."""

import asyncio
import dataclasses
import datetime
import enum
import inspect
import json
import math
import re
import uuid
from collections import Counter, deque
from collections.abc import Callable, Coroutine, Mapping
from decimal import Decimal
from typing import Any

Default = Callable[[Any], Any]

# A float keeps the value of every number that is written with at most so many characters.
FLOAT_LENGTH = 16
# Python refuses to convert much longer integers.
INT_DIGITS = 4000
DEPTH_MAX = 200
STRING_OR_BRACKET = re.compile(r'"[^"\\]*(?:\\.[^"\\]*)*"|[][{}]')
# What `ENCODER` makes of a key that is not text.
CONVERTED_KEY = re.compile(r'"(?:[-0-9][-+.e0-9]*|true|false|null)":')
ENCODER = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"))


class Text:
    """JSON that `dumps` writes as it is."""

    def __init__(self, text: str) -> None:
        loads(text)
        self.text = text


def dumps(value: Any, default: Default | None = None) -> str:
    """Like `json.dumps`, for more types. A `Decimal` is a number, and `default` converts the rest."""
    try:
        text = ENCODER.encode(value)
    except TypeError:
        pass
    else:
        if CONVERTED_KEY.search(text):
            KEY_CHECKER.decode(text)
        return text
    if isinstance(value, Text):
        return value.text
    if isinstance(value, Decimal):
        return str(value) if value.is_finite() else ENCODER.encode(float("nan"))
    if isinstance(value, Mapping):
        pairs = [(_name(key, default), dumps(item, default)) for key, item in value.items()]
        _check_keys(pairs)
        return "{" + ",".join(map(":".join, pairs)) + "}"
    if isinstance(value, (list, tuple)):
        return "[" + ",".join(dumps(item, default) for item in value) + "]"
    return dumps(_converted(value, default), default)


def loads(text: str) -> Any:
    """Like `json.loads`, and reads a number that `float` would round as a `Decimal`."""
    try:
        return DECODER.decode(text)
    except RecursionError:
        # Otherwise one such event would stop every worker that pulls it.
        return DECODER.decode(_quote_deep_values(text))


def plain(value: Any) -> Any:
    """The value of an enum's member. Anything else stays as it is."""
    return value.value if isinstance(value, enum.Enum) else value


def _check_keys(pairs: list[tuple[str, Any]]) -> None:
    if len(dict(pairs)) < len(pairs):
        name = Counter(name for name, _ in pairs).most_common(1)[0][0]
        raise ValueError(f"two keys are both {name} in JSON, so one would be lost: rename one")


def _check_model(value: Any, dumped: Any) -> None:
    """pydantic merges keys of the same text, and writes NaN as null. The original shows both."""
    if dumped is None and isinstance(value, float) and not math.isfinite(value):
        raise ValueError(f"the number {value} is not JSON: replace it with None or text")
    if isinstance(dumped, list) and isinstance(value, (set, frozenset)) and None in dumped:
        _check_model(list(value), [None] * len(value))  # the two may differ in order
    elif isinstance(dumped, list) and isinstance(value, (list, tuple, deque)):
        for pair in zip(value, dumped, strict=False):
            _check_model(*pair)
    elif isinstance(dumped, dict) and isinstance(value, Mapping):
        if len(dumped) < len(value):
            _check_keys([(_name(key, str), None) for key in value])
        _check_model(list(value.values()), list(dumped.values()))


def _dump_model(model: Any, default: Default | None) -> Any:
    options: dict[str, Any] = {"by_alias": True}
    if default is not None and _takes_fallback(model):
        options["fallback"] = lambda unknown: loads(dumps(unknown, default))
    dumped = model.model_dump(mode="json", **options)
    _check_model(model.model_dump(by_alias=True), dumped)
    return dumped


def _takes_fallback(model: Any) -> bool:
    """pydantic does from 2.11 on. An override with `**kwargs` takes what its base class does."""
    for base in type(model).__mro__:
        if "model_dump" in vars(base):
            parameters = inspect.signature(vars(base)["model_dump"]).parameters
            if all(each.kind is not each.VAR_KEYWORD for each in parameters.values()):
                return "fallback" in parameters
    return False


def _converted(value: Any, default: Default | None) -> Any:
    if isinstance(value, (datetime.date, datetime.time)):
        return value.isoformat()
    if isinstance(value, uuid.UUID):
        return str(value)
    if isinstance(value, enum.Enum):
        return value.value
    if hasattr(type(value), "model_dump"):  # pydantic
        return _dump_model(value, default)
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    # A hook such as `str` would hide a forgotten `await`.
    is_pending = isinstance(value, (Coroutine, asyncio.Future))
    converted = value if default is None or is_pending else default(value)
    # A hook without a branch for this type returns `None`, which would lose the value.
    if converted is value or converted is None:
        hint = "await it" if hasattr(value, "__await__") else "convert it, or give `json_default`"
        raise TypeError(f"a value of type {type(value).__name__} is not JSON: {hint}")
    return converted


def _name(key: Any, default: Default | None) -> str:
    text = dumps(key, default)
    return text if text.startswith('"') else ENCODER.encode(text)


def _int(text: str) -> int | Decimal:
    return int(text) if len(text) <= INT_DIGITS else Decimal(text)


def _float(text: str) -> float | Decimal | str:
    number = float(text)
    if (len(text) <= FLOAT_LENGTH and "e" not in text.lower()) or repr(number) == text:
        return number
    try:
        exact = Decimal(text)
    except ArithmeticError:  # its exponent has 19 digits or more
        return text
    return number if Decimal(repr(number)) == exact else exact


DECODER = json.JSONDecoder(parse_float=_float, parse_int=_int)
KEY_CHECKER = json.JSONDecoder(object_pairs_hook=_check_keys)


def _quote_deep_values(text: str) -> str:
    """Replaces each value that is nested deeper than `DEPTH_MAX` by its JSON text, as a string."""
    parts, copied, depth = [], 0, 0
    for token in STRING_OR_BRACKET.finditer(text):
        if token[0] in ("[", "{"):
            depth += 1
            if depth == DEPTH_MAX:
                parts.append(text[copied : token.start()])
                copied = token.start()
        elif token[0] in ("]", "}"):
            if depth == DEPTH_MAX:
                parts.append(json.dumps(text[copied : token.end()]))
                copied = token.end()
            depth -= 1
    return "".join(parts) + text[copied:]
