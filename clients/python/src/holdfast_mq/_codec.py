"""Converts between Python values and plain JSON, guided by type annotations.

The sender of a value decodes its own JSON and compares the two, so an annotated value arrives unchanged or is not sent.
"""

from __future__ import annotations

import dataclasses
import functools
import inspect
import sys
import types
import typing
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from typing import Any

from ._io import warn_once
from ._json import encode as encode
from ._json import loads as loads
from ._json import parse_time as parse_time
from ._json import to_plain
from ._shapes import ANY, LostSubclass, Shape, Union, is_record, shape_of
from ._shapes import UnknownArgument as UnknownArgument

Decoder = Callable[[Any], Any]

_MASK = b'"**********"'  # Pydantic's JSON for a secret

if sys.version_info >= (3, 14):  # which evaluates annotations when they are read, and fails for a later class
    from annotationlib import Format

    signature_of = functools.partial(inspect.signature, annotation_format=Format.FORWARDREF)
else:
    signature_of = inspect.signature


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
        kind = resolve(_return_annotation(function), function)
    except (AttributeError, KeyError, NameError):
        return Any
    return (Any, *typing.get_args(kind))[-1] if typing.get_origin(kind) in (Awaitable, Coroutine) else kind


def _return_annotation(function: Any) -> Any:
    try:
        return function.__annotations__["return"]
    except NameError:  # which may concern only a parameter
        return signature_of(function).return_annotation


def decoder(kind: Any) -> Decoder:
    """Return a function that converts parsed JSON to the type, or raises ValueError."""
    return shape_of(kind).decode


def dump(value: object) -> tuple[bytes, bool]:
    """Return a value as JSON, and the argument `extended` of `Shape.compare`."""
    data, extended = _dump(value)
    if _MASK in data:  # a secret is lost also where no annotation names its model
        _check_records(value)
    return data, extended


def _dump(value: object) -> tuple[bytes, bool]:
    try:
        return encode(value), False
    except ValueError:
        try:
            return encode(to_plain(value)), True
        except RecursionError:
            raise ValueError("the value contains itself, or is nested too deeply") from None


def encode_as(shape: Shape, value: object, *, subclasses: bool = False) -> bytes:
    """Return a result or a step's value as JSON, or raise ValueError if its reader would get another value.

    With `subclasses`, an instance may arrive as its annotated base class, which is all that its reader was promised.
    """
    data, extended = dump(value)
    if extended or not shape.plain:
        try:
            _compare(shape, value, data, extended)
        except LostSubclass as error:
            if not subclasses:
                raise
            warn_once(f"a result or a step's value is stored, although {error}")
    return data


def _compare(shape: Shape, value: object, data: bytes, extended: bool) -> None:
    try:
        got = shape.decode(loads(data))
    except Exception:  # a reader gets this error instead of a wrong value, so work that is done need not fail
        shape, got = ANY, None
    shape.compare(value, got, extended)


def encode_signal(value: object) -> bytes:
    """Return a value as JSON for a reader whose annotation is not known."""
    data, _ = _dump(value)
    _check_records(value)
    return data


def decode_signal(kind: Any, value: Any) -> Any:
    if isinstance(shape := shape_of(kind), Union):
        shape.check_unambiguous(value)  # which the sender could not check
    return shape.decode(value)


def _check_records(value: Any) -> None:
    """Raise ValueError unless the dataclasses and models in a value survive as their own classes."""
    if is_record(value):
        _compare(shape_of(type(value)), value, _dump(value)[0], False)
    if dataclasses.is_dataclass(value):
        value = [getattr(value, field.name) for field in dataclasses.fields(value) if field.init]
    if isinstance(value, Mapping | list | tuple | set | frozenset | deque):
        for item in value.values() if isinstance(value, Mapping) else value:
            _check_records(item)
