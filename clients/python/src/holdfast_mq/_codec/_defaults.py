"""Gives the unset fields of Pydantic models the defaults that they had when they were stored, even after a deploy."""

import contextlib
from collections.abc import Callable, Iterator, Mapping
from typing import Any, NamedTuple

from . import _exact, _json, _marks
from ._json import is_model
from ._shapes import ANY, Shape
from ._unset import accepts, parts


def restore(read: Callable[[bytes], Any], data: bytes, shape: Shape = ANY) -> Any:
    """Read JSON that may have marks. A validator does not expect a default, so it sees only those that have changed."""
    if not _marks.is_marked(data):
        return read(data)
    pieces = data.split(_marks.MARK)
    sparse = b"".join(pieces[::2])
    try:
        value = read(sparse)
    except Exception:
        with contextlib.suppress(Exception):  # a field may have lost its default
            return mark_unset(read(data), data)
        raise
    with contextlib.suppress(Exception):
        has_defaults = all(_exact.are_defaults(shape, members) for members in set(pieces[1::2]))
        if has_defaults or _json.encode_natively(value) == b"".join(pieces):
            return value
    part, has_changed = _json.loads(sparse), False
    for owner, members, unset, supplied in list(_objects(value, part, _json.loads(data), _json_of(value))):
        changed = {key: item for key, item in unset.items() if key not in supplied or supplied[key] != item}
        if changed := _accepted(owner, changed) if is_model(owner) else changed:
            members.update(changed)
            has_changed = True
    return mark_unset(read(_json.encode(part)), data) if has_changed else value


def mark_unset(value: Any, data: bytes) -> Any:
    """Make the fields unset that are marked in a value's JSON, and return the value."""
    for found in _objects(value, _json.loads(_marks.without_marked(data)), _json.loads(data), None):
        _unset_fields(found.owner, found.unset)
    return value


def _unset_fields(model: Any, members: Any) -> None:
    if is_model(model) and isinstance(members, dict):
        for key, name in _names(model).items():
            if key in members and name in model.model_fields_set:
                model.model_fields_set.remove(name)
                _unset_fields(getattr(model, name), members[key])


def _json_of(value: Any) -> Any:
    with contextlib.suppress(ValueError):
        return _json.to_plain(value)
    return None


def _accepted(model: Any, members: dict[str, Any]) -> dict[str, Any]:
    """Return members as the model reads them, without the fields that it lacks, and without a null that it rejects."""
    accepted = {}
    for key, name in _names(model).items() if members else ():
        if key in members and (members[key] is not None or accepts(type(model), name, b"null")):
            alias = type(model).model_fields[name].validation_alias or name
            accepted[alias if isinstance(alias, str) else key] = members[key]
    return accepted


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
    if part == whole or whole == supplied or type(part) is not type(whole) or not isinstance(part, list | dict):
        return
    while getattr(value, "__pydantic_root_model__", False):
        value = value.root
    part, whole, supplied = _by_key(part), _by_key(whole), _by_key(supplied)
    if unset := {key: item for key, item in whole.items() if key not in part}:
        yield _Object(value, part, unset, supplied)
    if is_model(value):
        children = {key: getattr(value, name, None) for key, name in _names(value).items()}
    elif isinstance(value, Mapping):  # its keys may have been converted
        children = {key: value.get(key, item) for key, item in zip(part, value.values(), strict=False)}
    else:
        children = dict(parts(value))
    for key, item in part.items():
        yield from _objects(children.get(key), item, whole.get(key), supplied.get(key))


def _by_key(plain: Any) -> dict[Any, Any]:
    return plain if isinstance(plain, dict) else dict(enumerate(plain)) if isinstance(plain, list) else {}
