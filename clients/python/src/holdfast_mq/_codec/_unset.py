"""Keeps the unset fields of Pydantic models unset, so that a receiver can apply a model with `exclude_unset`."""

import dataclasses
import functools
import typing
from collections import deque
from collections.abc import Iterable, Mapping
from typing import Any

from .._runtime._secrets import Mask
from . import _json
from ._json import is_model
from ._redaction import names_credential
from ._shapes import shape_of


class Omitter:
    """A `_json.Simplify` that leaves out the unset fields which the receiver's class restores."""

    def __init__(self, *, keeps_literals: bool, only_hidden: bool = False) -> None:
        self._keeps_literals, self._only_hidden = keeps_literals, only_hidden
        self.has_omitted = False

    def __call__(self, value: Any) -> Any:
        if not (is_model(value) and (exclude := self.find(value))):
            return _json.simplify(value)
        self.has_omitted = True
        return value.model_dump(mode="json", by_alias=True, exclude=exclude)

    def find(self, value: Any) -> dict[Any, Any]:
        """Return the fields to omit at any depth, as Pydantic's argument `exclude`."""
        if getattr(value, "__pydantic_root_model__", False):
            return self.find(value.root)
        found = {
            name: inner for name, part in parts(value) if type(part) not in _json.SCALARS and (inner := self.find(part))
        }
        if is_model(value):
            unset = _json.model_fields(type(value)).keys() - value.model_fields_set
            found |= {name: True for name in unset if self._omits(value, name)}
        return found

    def _omits(self, model: Any, name: str) -> bool:
        return self.is_restored(model, name) and (not self._only_hidden or is_hidden(model, name))

    def is_restored(self, model: Any, name: str) -> bool:
        field = _json.model_fields(type(model))[name]
        value: Any = getattr(model, name, None)
        if is_tag(field) or (self._keeps_literals and _is_literal(field)):
            return False
        if field.default_factory is None:
            return _is_default(value, field.default)
        # A factory may generate another value each time, such as an ID. An empty one is the same on both sides.
        if is_model(value):
            is_unset = not (value.model_fields_set or value.model_extra)
            return is_unset and all(self.is_restored(value, inner) for inner in type(value).model_fields)
        return isinstance(value, list | dict | set | frozenset | tuple | deque) and not value


def is_tag(field: Any) -> bool:
    """A Literal with one value is always kept, as the tag of a union. One with several is less often a tag."""
    return _is_literal(field) and len(field.annotation.__args__) == 1


def _is_literal(field: Any) -> bool:
    return getattr(field.annotation, "__origin__", None) is typing.Literal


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


def is_hidden(model: Any, name: str) -> bool:
    """Report whether the default of a field must not be stored, because it is a secret or its annotation rejects it."""
    value = getattr(model, name, None)
    if value is None:
        return not accepts(type(model), name, b"null")
    try:
        return _has_secret(name, value) or not accepts(type(model), name, _json.encode(_json.to_plain(value)))
    except ValueError:  # it has no JSON form, or one that only Pydantic knows
        return not type(value).__module__.startswith(("pydantic", "ipaddress"))


@_json.cached
def accepts(kind: Any, name: str, data: bytes) -> bool:
    """Report whether the annotation of a model's field accepts JSON."""
    try:
        shape_of(kind.model_fields[name].rebuild_annotation()).decode(_json.loads(data))
    except Exception:
        return False
    return True


def _has_secret(name: str, value: Any) -> bool:
    if isinstance(value, str) or hasattr(value, "unicode_string"):  # or a URL of Pydantic
        return bool(value) and _is_secret_text(name, str(value))
    if hasattr(value, "get_secret_value"):
        return True
    return any(_has_secret(key if isinstance(key, str) else name, part) for key, part in parts(value))


@functools.lru_cache(maxsize=1024)
def _is_secret_text(name: str, text: str) -> bool:
    return names_credential(name) or Mask()(text) != text
