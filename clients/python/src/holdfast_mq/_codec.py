"""Converts between Python values and plain JSON, guided by type annotations."""

from __future__ import annotations

import collections.abc
import dataclasses
import enum
import functools
import inspect
import json
import re
import reprlib
import sys
import types
import typing
from collections.abc import Callable
from datetime import date, datetime, time
from decimal import Decimal
from pathlib import PurePath
from typing import Any
from uuid import UUID

Decoder = Callable[[Any], Any]


def _plain(value: Any) -> Any:
    if hasattr(value, "model_dump"):
        return value.model_dump(mode="json", by_alias=True)
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value) if field.init}
    if isinstance(value, enum.Enum):
        return value.value
    if isinstance(value, date | time):
        return value.isoformat()
    if isinstance(value, UUID | Decimal | PurePath):
        return str(value)
    if isinstance(value, set | frozenset):
        return list(value)
    raise TypeError(f"a value of the type {type(value).__name__} has no JSON form")


_encoder = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=_plain)


def encode(value: object) -> bytes:
    """Return a value as JSON, or raise ValueError."""
    try:
        return _encoder.encode(value).encode()
    except (TypeError, RecursionError) as error:
        raise ValueError(str(error)) from None


def loads(data: bytes) -> Any:
    """Return the value of JSON, None for no bytes, or raise ValueError."""
    try:
        return json.loads(data.decode()) if data else None
    except RecursionError:
        raise ValueError("the JSON is nested too deeply") from None


def parse_time(text: str) -> datetime:
    """Read RFC 3339, of which Python 3.10 accepts neither "Z" nor every number of decimals."""
    text = re.sub(r"\.(\d+)", lambda decimals: "." + decimals[1][:6].ljust(6, "0"), text)
    return datetime.fromisoformat(re.sub("[Zz]$", "+00:00", text))


def resolve(annotation: Any, function: Any, fallback: dict[str, Any] | None = None) -> Any:
    """Evaluate an annotation of a function, which is text under `from __future__ import annotations`."""
    if annotation is inspect.Parameter.empty:
        return Any
    scope = {**(fallback or {}), **getattr(inspect.unwrap(function), "__globals__", {})}
    holder = types.SimpleNamespace(__annotations__={"it": annotation})
    return typing.get_type_hints(holder, scope, include_extras=True)["it"]


def return_type(function: Any) -> Any:
    """Return the type that a callable is annotated to return, or Any."""
    while isinstance(function, functools.partial):
        function = function.func
    if isinstance(function, type):
        return function
    try:
        return resolve(function.__annotations__["return"], function)
    except (AttributeError, KeyError, NameError):
        return Any


def decoder(kind: Any) -> Decoder:
    """Return a function that converts parsed JSON to the type, or raises ValueError."""
    try:
        hash(kind)
    except TypeError:
        return _build(kind)
    return _cached(kind, repr(kind))


@functools.lru_cache(maxsize=1024)
def _cached(kind: Any, _text: str) -> Decoder:  # the text tells apart unions that differ only in their order
    return _build(kind)


def field(name: object, decode: Decoder, value: Any) -> Any:
    """Decode a part of a value, and name that part in an error."""
    try:
        return decode(value)
    except ValueError as error:
        raise ValueError(f"{name}: {error}") from None


def _build(kind: Any) -> Decoder:
    origin, args = typing.get_origin(kind) or kind, typing.get_args(kind)
    pydantic = sys.modules.get("pydantic")
    if pydantic and (origin is typing.Annotated or hasattr(origin, "__get_pydantic_core_schema__")):
        adapter = pydantic.TypeAdapter(kind)
        return lambda value: adapter.validate_json(json.dumps(value))
    if origin is typing.Annotated:
        return decoder(args[0])
    if inner := getattr(kind, "__supertype__", None) or getattr(kind, "__value__", None):  # NewType, or a type statement
        return lambda value: decoder(inner)(value)
    if origin in (typing.Union, types.UnionType):
        return _union(kind, [decoder(arg) for arg in args])
    if origin is typing.Literal:
        return _converted(kind, object, lambda value: args[[getattr(a, "value", a) for a in args].index(value)])
    if kind is None or kind is type(None):
        return _exactly(type(None))
    if kind in (str, int, bool):
        return _exactly(kind)
    if kind is float:
        return _converted(kind, int | float, float)
    return _build_class(origin, args) if isinstance(origin, type) else _unchanged


def _build_class(kind: Any, args: tuple[Any, ...]) -> Decoder:
    if dataclasses.is_dataclass(kind) or typing.is_typeddict(kind) or hasattr(kind, "_fields"):
        return _record(kind)
    if issubclass(kind, enum.Enum):
        return _converted(kind, object, kind)
    if issubclass(kind, date | time):
        return _converted(kind, str, parse_time if kind is datetime else kind.fromisoformat)
    if issubclass(kind, UUID | Decimal | PurePath):
        return _converted(kind, str | int | float if kind is Decimal else str, lambda value: kind(str(value)))
    if kind in (dict, collections.abc.Mapping, collections.abc.MutableMapping):
        key, item = map(decoder, args or (Any, Any))
        key = _converted(int, str, int) if args and args[0] is int else key
        return _nested(kind, dict, lambda value: {key(k): field(k, item, v) for k, v in value.items()})
    if kind is tuple and args and args[-1] is not ...:
        parts = [decoder(arg) for arg in args]
        return _nested(kind, list, lambda value: tuple(part(v) for part, v in zip(parts, value, strict=True)))
    if kind in (list, set, frozenset, tuple, collections.abc.Sequence, collections.abc.Iterable, collections.abc.Collection):
        item, make = decoder(args[0] if args else Any), list if inspect.isabstract(kind) else kind
        return _nested(kind, list, lambda value: make(field(i, item, v) for i, v in enumerate(value)))
    return _unchanged


def _record(kind: Any) -> Decoder:
    @functools.cache
    def decoders() -> dict[str, Decoder]:  # built late, because a class may refer to itself
        hints = typing.get_type_hints(kind, include_extras=dataclasses.is_dataclass(kind))
        names = [f.name for f in dataclasses.fields(kind) if f.init] if dataclasses.is_dataclass(kind) else hints
        return {name: decoder(hints[name]) for name in names}

    def convert(value: dict[str, Any]) -> Any:
        if missing := [name for name in getattr(kind, "__required_keys__", ()) if name not in value]:
            raise ValueError(f"{kind.__name__} needs {', '.join(sorted(missing))}")
        return kind(**{name: field(name, decode, value[name]) for name, decode in decoders().items() if name in value})

    if hasattr(kind, "_fields"):  # a named tuple is a JSON array
        return _nested(kind, list, lambda value: convert(dict(zip(kind._fields, value, strict=False))))
    return _nested(kind, dict, convert)


def _unchanged(value: Any) -> Any:
    return value


def _mismatch(kind: Any, value: Any) -> ValueError:
    return ValueError(f"expected {kind.__name__ if isinstance(kind, type) else kind}, got {reprlib.repr(value)}")


def _exactly(kind: type) -> Decoder:
    def decode(value: Any) -> Any:
        if type(value) is not kind:
            raise _mismatch(kind, value)
        return value

    return decode


def _converted(kind: Any, source: Any, convert: Decoder) -> Decoder:
    def decode(value: Any) -> Any:
        try:
            if isinstance(value, source) and (source is object or not isinstance(value, bool)):
                return convert(value)
        except (ValueError, ArithmeticError):
            pass
        raise _mismatch(kind, value)

    return decode


def _nested(kind: Any, source: type, convert: Decoder) -> Decoder:
    def decode(value: Any) -> Any:
        if not isinstance(value, source):
            raise _mismatch(kind, value)
        try:
            return convert(value)
        except TypeError as error:  # a missing field
            raise ValueError(str(error)) from None

    return decode


def _union(kind: Any, choices: list[Decoder]) -> Decoder:
    def decode(value: Any) -> Any:
        if type(value) in (str, int, float, bool, type(None)) and type(value) in typing.get_args(kind):
            return value
        problems = []
        for choice in choices:
            try:
                return choice(value)
            except ValueError as error:
                problems.append(str(error))
        raise ValueError("; or ".join(problems))

    return decode
