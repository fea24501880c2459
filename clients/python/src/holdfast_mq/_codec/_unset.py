"""Keeps the unset fields of Pydantic models unset, for `exclude_unset`, and keeps their values across a deploy."""

import contextlib
import dataclasses
import functools
import typing
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, NamedTuple

from .._runtime._secrets import Mask
from . import _json
from ._redaction import names_credential
from ._shapes import shape_of


class Omitter:
    """A `_json.Simplify` that leaves out the unset fields which the receiver's class restores."""

    def __init__(self, *, keeps_literals: bool, only_secrets: bool = False) -> None:
        """A Literal with one value is always kept, as the tag of a union. One with several is less often a tag."""
        self._keeps_literals, self._only_secrets = keeps_literals, only_secrets
        self.has_omitted = self.has_omitted_secret = False

    def __call__(self, value: Any) -> Any:
        if not (_is_model(value) and (exclude := self._find(value))):
            return _json.simplify(value)
        self.has_omitted = True
        return value.model_dump(mode="json", by_alias=True, exclude=exclude)

    def _find(self, value: Any) -> dict[Any, Any]:
        """Return the fields to omit at any depth, as Pydantic's argument `exclude`."""
        if getattr(value, "__pydantic_root_model__", False):
            return self._find(value.root)
        found = {
            name: inner for name, part in _parts(value) if type(part) not in _json.SCALARS and (inner := self._find(part))
        }
        if _is_model(value):
            unset = (name for name in type(value).model_fields if name not in value.model_fields_set)
            found |= {name: True for name in unset if self._omits(value, name)}
        return found

    def _omits(self, model: Any, name: str) -> bool:
        if not self._is_restored(model, name):
            return False
        is_secret = (value := getattr(model, name, None)) is not None and _has_secret(name, value)
        self.has_omitted_secret |= is_secret
        return is_secret or not self._only_secrets

    def _is_restored(self, model: Any, name: str) -> bool:
        field = type(model).model_fields[name]
        value: Any = getattr(model, name, None)
        if typing.get_origin(field.annotation) is typing.Literal and (
            self._keeps_literals or len(typing.get_args(field.annotation)) == 1
        ):
            return False
        if field.default_factory is None:
            return _is_default(value, field.default)
        # A factory may generate another value each time, such as an ID. An empty one is the same on both sides.
        if _is_model(value):
            is_unset = not (value.model_fields_set or value.model_extra)
            return is_unset and all(self._is_restored(value, inner) for inner in type(value).model_fields)
        return isinstance(value, list | dict | set | frozenset | tuple | deque) and not value


def _is_model(value: object) -> bool:
    return isinstance(getattr(type(value), "model_fields", None), dict) and hasattr(value, "model_fields_set")


def _is_default(value: Any, default: Any) -> bool:
    """A mutable default may have been changed in place, which does not mark its field as set."""
    try:
        return value is default or (type(value) is type(default) and bool(value == default))
    except ValueError, ArithmeticError:  # an array, or a signalling NaN
        return False


def _parts(value: Any) -> Iterable[tuple[Any, Any]]:
    if _is_model(value):
        return [*vars(value).items(), *(value.model_extra or {}).items()]
    if dataclasses.is_dataclass(type(value)):
        return ((field.name, getattr(value, field.name, None)) for field in dataclasses.fields(value))
    if isinstance(value, Mapping):
        return value.items()
    return enumerate(value) if isinstance(value, list | tuple | deque) else ()


def _has_secret(name: str, value: Any) -> bool:
    if isinstance(value, str) or hasattr(value, "unicode_string"):  # or a URL of Pydantic
        return bool(value) and _is_secret_text(name, str(value))
    if hasattr(value, "get_secret_value"):
        return True
    return any(_has_secret(key if isinstance(key, str) else name, part) for key, part in _parts(value))


@functools.lru_cache(maxsize=1024)
def _is_secret_text(name: str, text: str) -> bool:
    return names_credential(name) or Mask()(text) != text


def restore(decode: Callable[[Any], Any], sparse: bytes, whole: bytes) -> Any:
    """Decode a value whose unset fields keep the defaults that they had when it was stored.

    Only the defaults that the reader's classes would not supply are decoded, because a validator does not expect a default.
    """
    try:
        value = decode(_json.loads(sparse))
    except Exception:  # a field has lost its default
        return mark_unset(decode(_json.loads(whole)), sparse, whole)
    supplied, stored = _json_of(value), _json.loads(whole)
    if supplied == stored:
        return value
    part, has_changed = _json.loads(sparse), False
    for owner, members, unset, own in list(_objects(value, part, stored, supplied)):
        changed = {key: item for key, item in unset.items() if key not in own or own[key] != item}
        if changed and (changed := _accepted(owner, changed) if _is_model(owner) else changed):
            members.update(changed)
            has_changed = True
    return mark_unset(decode(part), sparse, whole) if has_changed else value


def _json_of(value: Any) -> Any:
    with contextlib.suppress(ValueError):
        return _json.loads(_json.encode(value))  # which is quicker, but does not take every type
    with contextlib.suppress(ValueError):
        return _json.to_plain(value)
    return None


def mark_unset(value: Any, sparse: bytes, whole: bytes) -> Any:
    """Mark the fields that only the whole JSON has as unset, and return the value."""
    for owner, _, unset, _ in _objects(value, _json.loads(sparse), _json.loads(whole), None):
        _unset_fields(owner, unset)
    return value


def _unset_fields(model: Any, members: Any) -> None:
    if _is_model(model) and isinstance(members, dict):
        for key, name in _names(model).items():
            if key in members:
                model.model_fields_set.discard(name)
                _unset_fields(getattr(model, name, None), members[key])


def _accepted(model: Any, members: dict[str, Any]) -> dict[str, Any]:
    """Return members as the model reads them, without the fields that it lacks, and without a null that it rejects."""
    accepted = {}
    for key, name in _names(model).items():
        field = type(model).model_fields[name]
        if key in members and (members[key] is not None or _accepts_null(field.annotation)):
            accepted[field.validation_alias if isinstance(field.validation_alias, str) else name] = members[key]
    return accepted


def _accepts_null(kind: Any) -> bool:
    try:
        shape_of(kind).decode(None)
    except ValueError:
        return False
    return True


def _names(model: Any) -> dict[str, str]:
    """Return the names of a model's fields by their keys in JSON."""
    return {field.serialization_alias or name: name for name, field in type(model).model_fields.items()}


class _Object(NamedTuple):
    """An object of stored JSON that has unset fields."""

    owner: Any
    """What it was decoded to, if that is known."""
    members: dict[str, Any]
    unset: dict[str, Any]
    supplied: dict[str, Any]
    """The JSON of `owner`."""


def _objects(value: Any, part: Any, whole: Any, supplied: Any) -> Iterator[_Object]:
    if part == whole or type(part) is not type(whole) or not isinstance(part, list | dict):
        return
    while getattr(value, "__pydantic_root_model__", False):
        value = value.root
    part, whole, supplied = _by_key(part), _by_key(whole), _by_key(supplied)
    if unset := {key: item for key, item in whole.items() if key not in part}:
        yield _Object(value, part, unset, supplied)
    if _is_model(value):
        children = {key: getattr(value, name, None) for key, name in _names(value).items()}
    else:  # the keys of a mapping may have been converted
        children = dict(zip(part, value.values(), strict=False) if isinstance(value, Mapping) else _parts(value))
    for key, item in part.items():
        yield from _objects(children.get(key), item, whole.get(key), supplied.get(key))


def _by_key(plain: Any) -> dict[Any, Any]:
    return plain if isinstance(plain, dict) else dict(enumerate(plain)) if isinstance(plain, list) else {}
