"""Encodes a value that JSON does not change at all, which is the usual case, without a search for its changes.

It looks at columns, such as the prices of all lines of an order, so that the loops over the items run in C. If the types
in each column prove that decoding restores it, only the columns that have validators are decoded. Otherwise a decoded copy
of the whole value must have the same columns.
"""

import dataclasses
import enum
import re
import sys
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from itertools import chain, compress, repeat
from operator import attrgetter, contains, itemgetter, not_
from types import GenericAlias, MethodType
from typing import Annotated, Any, NamedTuple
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
_FIELD_RULES = ("validation_alias", "serialization_alias", "exclude", "exclude_if", "validate_default")
_OMITTER = _unset.Omitter(keeps_literals=False)
_HIDER = _unset.Omitter(keeps_literals=False, only_hidden=True)
_TEXT = shape_of(str)
_default_members: dict[tuple[type, str], bytes] = {}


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


@_json.cached
def are_defaults(shape: Shape, members: bytes) -> bool:
    """Report whether a shape still gives marked members these defaults. It can tell only for models without validators."""
    stored, shapes = _json.loads(b"{%b}" % members.strip(b",")), [shape]
    for part in shapes:
        kinds, inner = _certain_types(part), part.inner
        if _json.is_model_class(part.kind) and kinds and part.kind.model_config.get("extra") != "allow":
            fields, columns = _json.model_fields(part.kind), _model_columns(part.kind)
            has_changed = any(not _has_default(fields[name], stored[name]) for name in stored.keys() & fields)
            if has_changed or any(has_validator for *_, has_validator in columns):
                return False
            inner = [column[1] for column in columns]
        if not (inner or (kinds and all(map(_is_leaf, kinds)))):
            return False
        shapes += [other for other in inner if other not in shapes]
    return True


def _has_default(field: Any, plain: object) -> bool:
    is_constant = not field.is_required() and field.default_factory in (None, list)
    return is_constant and repr(_json.to_plain(field.get_default(call_default_factory=True))) == repr(plain)


class _Defaulted(NamedTuple):
    """The column of a field that is unset in some models."""

    values: list[Any]
    are_set: list[bool]

    def find_defaults(self) -> list[bool]:
        """Return whether the field is set, for each value that has the JSON of the default."""
        default = repr(self.values[self.are_set.index(False)])
        return [*compress(self.are_set, map(default.__eq__, map(repr, self.values)))]


def _mark(whole: bytes, unset: dict[bytes, list[_Defaulted]], value: object) -> bytes:
    """Find the unset fields by their text. The number of its occurrences shows whether anything else has that text."""
    data = whole
    for member, columns in unset.items():
        pieces = re.split(re.escape(member) + b"(?=[,}])", data) if member[-1:].isdigit() else data.split(member)
        if len(pieces) == 1 + sum(column.are_set.count(False) for column in columns):
            data = _marks.enclose(member).join(pieces)
        elif len(columns) == 1 and len(pieces) == 1 + len(are_set := columns[0].find_defaults()):
            members = [member if is_set else _marks.enclose(member) for is_set in are_set]
            data = b"".join(chain.from_iterable(zip(pieces, [*members, b""], strict=True)))
        else:
            return _marks.mark(_json.loads(whole), _json.loads(_json.encode(value, _OMITTER)))
    return _marks.finish(data)


class _Survey:
    """The columns of a value. It raises ValueError for a part that it cannot compare."""

    def __init__(self, shape: Shape, value: Any) -> None:
        self.columns: list[object] = []
        self.unset: dict[bytes, list[_Defaulted]] = {}
        """The fields that need marks, by the JSON of their name and default."""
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
            if _is_leaf(kind):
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
            for field in dataclasses.fields(kind):
                self._visit(
                    [*map(attrgetter(field.name), column)], ANY if inner is ANY else inner._fields[field.name], depth
                )

    def _visit_models(self, kind: Any, models: list[Any], depth: int) -> None:
        members, set_names = [*map(vars, models)], [*map(attrgetter("__pydantic_fields_set__"), models)]
        for name, shape, has_default, adapter, has_validator in _model_columns(kind):
            values = [*map(itemgetter(name), members)]
            if has_default and not all(are_set := [*map(contains, set_names, repeat(name))]):
                values = self._take_defaults(models[are_set.index(False)], name, _Defaulted(values, are_set))
            self._visit(values, shape, depth)
            if adapter and self.is_certain:
                self.is_certain = _are_kept(adapter, values) if has_validator else adapter.validate_python(values) == values
        if kind.model_config.get("extra") == "allow":
            self._visit([model.model_extra for model in models], ANY, depth)

    def _take_defaults(self, first: Any, name: str, column: _Defaulted) -> list[Any]:
        """Note the values of a field that get marks, and return the others. A generated value is sent like a set one."""
        unset = [*compress(column.values, map(not_, column.are_set))]
        member, field = _default_member(first, name), _json.model_fields(type(first))[name]
        if member and unset.count(unset[0]) == len(unset):
            self.is_certain &= isinstance(field.default_factory, type | None)  # a function may return another value
            self.unset.setdefault(member, []).append(column)
            self.columns.append(member)
            return [*compress(*column)]
        if member or not (field.default_factory or _unset.is_tag(field)) or not _LEAVES.issuperset(map(type, unset)):
            raise ValueError("a default may have been changed in place")
        return column.values


def _default_member(model: Any, name: str) -> bytes | None:
    if not _OMITTER.is_restored(model, name):
        return None
    if (key := (type(model), name)) not in _default_members:
        if len(_default_members) > 4096:  # a program may create classes for ever
            _default_members.clear()
        member = model.__pydantic_serializer__.to_json(model, by_alias=True, include={name}, warnings=False)[1:-1]
        if not member or name in _HIDER.find(model) or model.__pydantic_root_model__:
            raise ValueError("a default, or a part of it, is not stored")
        _default_members[key] = member
    return _default_members[key]


def _is_leaf(kind: type) -> bool:
    return kind in _LEAVES or issubclass(kind, enum.Enum) or kind.__module__ == "pydantic.networks"


def _are_kept(adapter: Any, column: list[Any]) -> bool:
    """Report whether a column comes back from JSON unchanged. Equality proves that only for leaves."""
    kinds = [*map(type, column)]
    got = all(map(_is_leaf, set(kinds))) and adapter.validate_json(adapter.dump_json(column, warnings=False))
    return got == column and [*map(type, got)] == kinds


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
            return {list: shape.inner[0]}
        case _shapes._Mapping() if kind is dict and shape._key in (_TEXT, ANY):
            return {dict: shape._item}
        case _shapes._Record() if _is_plain_dataclass(kind):
            return {kind: shape}
        case _shapes._Validated() if _json.is_model_class(kind) and _is_plain_model(kind):
            return {kind: shape}
        case _shapes.Union() if len(shape.inner) == 2 and type(None) in kind.__args__:
            return _certain_types(shape.inner[0]) | _certain_types(shape.inner[1])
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
    """Report whether a model only stores its fields, without an alias, a serializer or a rule for several fields."""
    own_classes = set(kind.__mro__) - set(sys.modules["pydantic"].BaseModel.__mro__)
    decorators = kind.__pydantic_decorators__
    groups = {group.name for group in dataclasses.fields(decorators)} - {"field_validators"}
    return (
        kind.__pydantic_complete__
        and kind.model_config.keys() <= _NEUTRAL_CONFIG
        and all(_MODEL_HOOKS.isdisjoint(vars(parent)) for parent in own_classes)
        and not any(getattr(decorators, group) for group in groups)
        and not any(getattr(field, rule, None) for field in kind.model_fields.values() for rule in _FIELD_RULES)
        and all(_needs_only_value(rule) for name in kind.model_fields for rule in _rules(kind, name))
    )


def _rules(kind: Any, name: str) -> list[Any]:
    """Return the constraints and the validators of a model's field, as the arguments of `Annotated`."""
    own = [v for v in kind.__pydantic_decorators__.field_validators.values() if {name, "*"} & {*v.info.fields}]
    validators = [getattr(sys.modules["pydantic"], f"{v.info.mode.title()}Validator")(v.func) for v in own]
    return [*kind.model_fields[name].metadata, *validators]


def _needs_only_value(rule: Any) -> bool:
    if type(rule).__name__ in ("BeforeValidator", "AfterValidator") and hasattr(rule.func, "__code__"):
        return bool(rule.func.__code__.co_argcount == 1 + isinstance(rule.func, MethodType))
    return type(rule).__module__ in ("annotated_types", "pydantic._internal._fields")


@_json.cached
def _model_columns(kind: Any) -> list[tuple[str, Shape, bool, Any, bool]]:
    """Return each field's name and shape, whether it has a default, an adapter for its rules, and whether they run code."""
    pydantic, columns = sys.modules["pydantic"], []
    if kind.model_dump is not pydantic.BaseModel.model_dump:
        raise ValueError("the class has its own JSON")
    for name, field in kind.model_fields.items():
        rules = _rules(kind, name) if _is_plain_model(kind) else []
        adapter = rules and pydantic.TypeAdapter(GenericAlias(list, Annotated[field.annotation, *rules]))
        has_validator = any(hasattr(rule, "func") for rule in rules)
        columns.append((name, shape_of(field.annotation), not field.is_required(), adapter, has_validator))
    return columns
