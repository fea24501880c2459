"""Keeps the unset fields of Pydantic models unset, so that a receiver can apply a model with `exclude_unset`."""

import dataclasses
import re
import typing
from collections import deque
from collections.abc import Iterable, Mapping
from typing import Any

from . import _json

_MARK = b" \t\t "  # JSON has no raw tab in a string, and other readers see whitespace
_MARKED = re.compile(_MARK + b".+?" + _MARK)


class Omitter:
    """A `_json.Simplify` that leaves out the unset fields which the receiver's class restores."""

    def __init__(self, *, keeps_literals: bool) -> None:
        """A Literal with one value is always kept, as the tag of a union. One with several is less often a tag."""
        self._keeps_literals = keeps_literals
        self.has_omitted = False

    def __call__(self, value: Any) -> Any:
        if not (is_model(value) and (exclude := self._find(value))):
            return _json.simplify(value)
        self.has_omitted = True
        return value.model_dump(mode="json", by_alias=True, exclude=exclude)

    def _find(self, value: Any) -> dict[Any, Any]:
        """Return the fields to omit at any depth, as Pydantic's argument `exclude`."""
        if getattr(value, "__pydantic_root_model__", False):
            return self._find(value.root)
        found = {
            name: inner for name, part in parts(value) if type(part) not in _json.SCALARS and (inner := self._find(part))
        }
        if is_model(value):
            unset = (name for name in type(value).model_fields if name not in value.model_fields_set)
            found |= {name: True for name in unset if self.is_restored(value, name)}
        return found

    def is_restored(self, model: Any, name: str) -> bool:
        field = type(model).model_fields[name]
        value: Any = getattr(model, name, None)
        if typing.get_origin(field.annotation) is typing.Literal and (
            self._keeps_literals or len(typing.get_args(field.annotation)) == 1
        ):
            return False
        if field.default_factory is None:
            return _is_default(value, field.default)
        # A factory may generate another value each time, such as an ID. An empty one is the same on both sides.
        if is_model(value):
            return all(self._find(value).get(inner) is True for inner in type(value).model_fields) and not value.model_extra
        return isinstance(value, list | dict | set | frozenset | tuple | deque) and not value


def is_model(value: object) -> bool:
    return isinstance(getattr(type(value), "model_fields", None), dict) and hasattr(value, "model_fields_set")


def _is_default(value: Any, default: Any) -> bool:
    """A mutable default may have been changed in place, which does not mark its field as set."""
    try:
        return value is default or (type(value) is type(default) and bool(value == default))
    except ValueError, ArithmeticError:  # an array, or a signalling NaN
        return False


def parts(value: Any) -> Iterable[tuple[Any, Any]]:
    if is_model(value):
        return [*vars(value).items(), *(value.model_extra or {}).items()]
    if dataclasses.is_dataclass(type(value)):
        return ((field.name, getattr(value, field.name, None)) for field in dataclasses.fields(value))
    if isinstance(value, Mapping):
        return value.items()
    return enumerate(value) if isinstance(value, list | tuple | deque) else ()


def mark(whole: Any, part: Any) -> bytes:
    """Return the JSON of `whole`, with marks around the members that `part` lacks. Both are parsed JSON."""
    if isinstance(whole, list) and isinstance(part, list) and len(whole) == len(part):
        return b"[%b]" % b",".join(map(mark, whole, part, strict=True))
    if not (isinstance(whole, dict) and isinstance(part, dict)):
        return _json.encode(whole)
    members = b",".join(b"%b:%b" % (_json.encode(key), mark(item, part[key])) for key, item in whole.items() if key in part)
    if unset := {key: item for key, item in whole.items() if key not in part}:
        members += _MARK + (b"," if members else b"") + _json.encode(unset)[1:-1] + _MARK
    return b"{%b}" % members


def without_marked(data: bytes) -> bytes:
    """Return the JSON of the argument `part` of `mark`."""
    return _MARKED.sub(b"", data)
