"""Describes the JSON that a type takes, for the person who answers an ask."""

import dataclasses
import enum
import json
import typing
from collections.abc import Iterator
from typing import Any, Literal, Union

from .._codec._shapes import Shape

MAX_DEPTH, MAX_LENGTH = 3, 1000
_NAMES = {bool: "boolean", int: "integer", float: "number", str: "string", type(None): "null", dict: "object", Any: "any"}


def answer_shape(kind: Any) -> str | None:
    """Return a text such as `{"ok": boolean, "note"?: string}`, unless the kinds of JSON say as much."""
    try:
        shape = _describe(kind.kind if isinstance(kind, Shape) else kind, MAX_DEPTH)
    except NameError, TypeError:  # an annotation cannot be evaluated
        return None
    return shape[:MAX_LENGTH] if set(shape) & set('{["') else None


def _describe(kind: Any, depth: int) -> str:
    origin, arguments = typing.get_origin(kind) or kind, typing.get_args(kind)
    if origin is typing.Annotated:
        return _describe(arguments[0], depth)
    if origin is Union:
        return " | ".join(_describe(choice, depth) for choice in arguments)
    if origin is Literal or isinstance(kind, enum.EnumType):
        return " | ".join(json.dumps(getattr(value, "value", value), ensure_ascii=False) for value in arguments or kind)
    if origin in (list, set, frozenset) and arguments and depth:
        return f"[{_describe(arguments[0], depth - 1)}]"
    if depth and (fields := list(_fields(origin))):
        texts = (f'"{name}"{"" if required else "?"}: {_describe(field, depth - 1)}' for name, field, required in fields)
        return "{" + ", ".join(texts) + "}"
    return _NAMES.get(origin) or str(getattr(origin, "__name__", "any"))


def _fields(kind: Any) -> Iterator[tuple[str, Any, bool]]:
    """Yield the name and the type of each field of a dataclass, a TypedDict or a model, and whether it is required."""
    if typing.is_typeddict(kind):
        for name, hint in typing.get_type_hints(kind).items():
            yield name, hint, name in kind.__required_keys__
    elif dataclasses.is_dataclass(kind):
        hints = typing.get_type_hints(kind)
        for field in dataclasses.fields(kind):
            if field.init:
                yield field.name, hints[field.name], field.default is field.default_factory is dataclasses.MISSING
    else:
        for name, info in getattr(kind, "model_fields", {}).items():
            yield info.alias or name, info.annotation, info.is_required()
