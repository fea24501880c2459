"""Encodes a value that JSON does not change at all, which is the usual case, without a search for its changes.

It looks at columns, such as the prices of all lines of an order, so that the loops over the items run in C. If the types
in each column prove that decoding restores it, nothing is decoded. Otherwise a decoded copy must have the same columns.
"""

import dataclasses
import enum
import re
import sys
from collections import Counter
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from itertools import chain, compress, repeat
from operator import attrgetter, contains, itemgetter, not_
from typing import Any
from uuid import UUID

from . import _json, _marks, _shapes, _unset
from ._json import SCALARS
from ._shapes import ANY, Arguments, Shape, shape_of

_MAX_DEPTH = 50  # well below the limits of the parsers
_JSON_TYPES = (str, int, float, bool, type(None), list, dict)
_CERTAIN_LEAVES = SCALARS | {Decimal, UUID, date, datetime}
_LEAVES = _CERTAIN_LEAVES | {time, timedelta}
_NEUTRAL_CONFIG = {"title", "frozen", "extra", "from_attributes", "validate_assignment", "json_schema_extra"}
_MODEL_HOOKS = {"__init__", "model_post_init", "__get_pydantic_core_schema__"}
_FIELD_RULES = ("metadata", "validation_alias", "serialization_alias", "exclude", "exclude_if", "validate_default")
_OMITTER = _unset.Omitter(keeps_literals=False)
_TEXT = shape_of(str)


def encode(shape: Shape, value: object) -> bytes | None:
    """Return the JSON of a value, with marks, or None if it needs the full comparison."""
    if shape.plain:
        return None
    try:
        data = _json.encode_natively(value)  # first, because it rejects a value that contains itself
        sent = _Survey(shape, value)
        data = _mark(data, sent.unset, value) if sent.unset else data
        is_exact = sent.is_certain or sent.columns == _Survey(shape, shape.read(_marks.without_marked(data))).columns
    except Exception:
        return None
    return data if is_exact else None


def _mark(whole: bytes, unset: Counter[bytes], value: object) -> bytes:
    data = whole
    for member, count in unset.items():
        pieces = _pattern(member).split(data)
        if len(pieces) != count + 1:  # the same text is also a set field
            return _marks.mark(_json.loads(whole), _json.loads(_json.encode(value, _OMITTER)))
        data = _marks.enclose(member).join(pieces)
    return _marks.finish(data)


@_json.cached
def _pattern(member: bytes) -> re.Pattern[bytes]:
    return re.compile(re.escape(member) + b"(?=[,}])")


class _Survey:
    """The columns of a value. It raises ValueError for a part that it cannot compare."""

    def __init__(self, shape: Shape, value: Any) -> None:
        self.columns: list[object] = []
        self.unset: Counter[bytes] = Counter()
        """The JSON members of the fields that need marks."""
        self.is_certain = True
        if isinstance(shape, Arguments):
            shape.check_names(value)
            for name in sorted(value):
                self._visit([value[name]], shape.shape_for(name), 0)
        else:
            self._visit([value], shape, 0)

    def _visit(self, values: list[Any], shape: Shape, depth: int) -> None:
        if _unchecked_types(shape).issuperset(map(type, values)):
            self.columns.append(values)
            return
        kinds = [*map(type, values)]
        self.columns.append(kinds)
        is_uniform = kinds.count(kinds[0]) == len(kinds)
        for kind in kinds[:1] if is_uniform else dict.fromkeys(kinds):
            column = values if is_uniform else [value for value in values if type(value) is kind]
            inner = _certain_types(shape).get(kind)
            self.is_certain &= inner is not None and depth < _MAX_DEPTH
            if kind in _LEAVES or issubclass(kind, enum.Enum) or kind.__module__ == "pydantic.networks":
                self.columns.append(column)
                self.is_certain = self.is_certain and _are_in_range(kind, column, inner)
            else:
                self._visit_parts(kind, column, inner or ANY, depth + 1)

    def _visit_parts(self, kind: Any, column: list[Any], inner: Any, depth: int) -> None:
        if kind in (list, tuple, set, frozenset, dict):
            self.columns.append([*map(len, column)])
            if kind is dict:
                self._visit([*chain.from_iterable(column)], _TEXT, depth)
            items = map(dict.values, column) if kind is dict else map(sorted, column) if kind in (set, frozenset) else column
            self._visit([*chain.from_iterable(items)], inner, depth)
        elif _json.is_model(column[0]):
            self._visit_models(kind, column, depth)
        else:
            fields = _dataclass_shapes(kind) if inner is ANY else inner._fields
            for name, shape in fields.items():
                self._visit([*map(attrgetter(name), column)], shape, depth)

    def _visit_models(self, kind: Any, models: list[Any], depth: int) -> None:
        members, set_names = [*map(vars, models)], [*map(attrgetter("__pydantic_fields_set__"), models)]
        for name, shape, has_default in _model_shapes(kind):
            values = [*map(itemgetter(name), members)]
            if has_default and not all(are_set := [*map(contains, set_names, repeat(name))]):
                unset = [*compress(values, map(not_, are_set))]
                if self._note_defaults(models[are_set.index(False)], name, unset):
                    values = [*compress(values, are_set)]
            self._visit(values, shape, depth)
        if kind.model_config.get("extra") == "allow":
            self._visit([model.model_extra for model in models], ANY, depth)

    def _note_defaults(self, first: Any, name: str, unset: list[Any]) -> bool:
        """Report whether the unset values of a field get marks, instead of being sent like set ones."""
        member, field = _default_member(first, name), _json.model_fields(type(first))[name]
        if member and unset.count(unset[0]) == len(unset):
            self.is_certain &= isinstance(field.default_factory, type | None)  # a function may return another value
            self.unset[member] += len(unset)
            self.columns.append(member)
            return True
        if member or not (field.default_factory or _unset.is_tag(field)) or not _LEAVES.issuperset(map(type, unset)):
            raise ValueError("a default may have been changed in place")
        return False


def _default_member(model: Any, name: str) -> bytes | None:
    if not _OMITTER.is_restored(model, name):
        return None
    members = _default_members(type(model))
    if name not in members:
        member = model.__pydantic_serializer__.to_json(model, by_alias=True, include={name}, warnings=False)[1:-1]
        if not member or _unset.is_hidden(model, name) or model.__pydantic_root_model__:
            raise ValueError("a default is not stored")
        members[name] = member
    return members[name]


@_json.cached
def _default_members(_kind: type) -> dict[str, bytes]:
    return {}


def _are_in_range(kind: type, column: list[Any], inner: Any) -> bool:
    """Reject the values of a certain type that JSON, or a Literal, does not take."""
    if isinstance(inner, frozenset):
        return inner.issuperset(column)
    if kind is float or kind is int:
        return bool(sum(map(abs, column)) < (2**53 if inner.kind is float else 1e300))
    if kind is datetime:
        return not any(offset and offset % timedelta(minutes=1) for offset in {*map(datetime.utcoffset, column)})
    return kind is not Decimal or all(map(Decimal.is_finite, column))


@_json.cached
def _certain_types(shape: Shape) -> dict[type, Any]:
    """Return the types that a shape restores without the application's code, each with the shape of its parts."""
    kind: Any = shape.kind
    match shape:
        case _shapes._Literal() if all(type(choice) is str for choice in kind.__args__):
            return {str: frozenset(kind.__args__)}
        case _shapes._Exact() | _shapes._Converted() if kind in _CERTAIN_LEAVES or _is_plain_enum(kind):
            return {kind: shape, int: shape} if kind is float else {kind: shape}
        case _shapes._Collection() if kind is list:
            return {list: shape._items[0]}
        case _shapes._Mapping() if kind is dict and shape._key in (_TEXT, ANY):
            return {dict: shape._item}
        case _shapes._Record() if _is_plain_dataclass(kind):
            return {kind: shape}
        case _shapes._Validated() if _json.is_model_class(kind) and _is_plain_model(kind):
            return {kind: shape}
        case _shapes.Union() if len(shape._members) == 2 and type(None) in kind.__args__:
            return _certain_types(shape._members[0]) | _certain_types(shape._members[1])
    return dict.fromkeys(_JSON_TYPES, ANY) if shape is ANY else {}


@_json.cached
def _unchecked_types(shape: Shape) -> set[type]:
    """Return the certain types that have neither parts nor a range."""
    leaves = {kind for kind, inner in _certain_types(shape).items() if isinstance(inner, Shape)}
    return {kind for kind in leaves if kind in (str, bool, type(None), UUID, date) or issubclass(kind, enum.Enum)}


def _is_plain_enum(kind: Any) -> bool:
    return issubclass(kind, enum.Enum) and all(type(member.value) in (str, int) for member in kind)


def _is_plain_dataclass(kind: Any) -> bool:
    """Report whether a dataclass only stores its fields."""
    fields = getattr(kind, "__dataclass_fields__", {})
    return (
        (*fields,) == _json.init_fields(kind)
        and kind.__init__.__code__.co_filename == "<string>"  # it is generated
        and not any(hasattr(kind, hook) for hook in ("__post_init__", "__pydantic_config__"))
        and not any(hasattr(field.default, rule) for field in fields.values() for rule in ("metadata", "__set__"))
    )


def _is_plain_model(kind: Any) -> bool:
    """Report whether a model only stores its fields, without a validator, a constraint, an alias or a serializer."""
    own_classes = set(kind.__mro__) - set(sys.modules["pydantic"].BaseModel.__mro__)
    decorators = kind.__pydantic_decorators__
    return (
        kind.__pydantic_complete__
        and kind.model_config.keys() <= _NEUTRAL_CONFIG
        and all(_MODEL_HOOKS.isdisjoint(vars(parent)) for parent in own_classes)
        and not any(getattr(decorators, group.name) for group in dataclasses.fields(decorators))
        and not any(getattr(field, rule, None) for field in kind.model_fields.values() for rule in _FIELD_RULES)
    )


@_json.cached
def _model_shapes(kind: Any) -> list[tuple[str, Shape, bool]]:
    if kind.model_dump is not sys.modules["pydantic"].BaseModel.model_dump:
        raise ValueError("the class has its own JSON")
    return [(name, shape_of(field.annotation), not field.is_required()) for name, field in kind.model_fields.items()]


def _dataclass_shapes(kind: Any) -> dict[str, Shape]:
    return {field.name: ANY for field in dataclasses.fields(kind)}
