"""One shape per kind of annotation. A shape decodes parsed JSON, and compares the result with the value that was sent."""

import base64
import collections
import contextlib
import dataclasses
import enum
import functools
import inspect
import json
import math
import reprlib
import sys
import types
import typing
from collections import abc
from collections.abc import Callable, Iterable, Iterator, Sequence
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from pathlib import PurePath
from typing import Any
from uuid import UUID

from . import _json
from ._changes import Change, Harm, are_related, changed, cost, without_json
from ._json import SCALARS

_MAPPINGS = (dict, abc.Mapping, abc.MutableMapping, collections.OrderedDict, collections.Counter)
_COLLECTIONS = (list, tuple, set, frozenset, collections.deque)
_ABSTRACT_COLLECTIONS = (abc.Iterable, abc.Collection, abc.Sequence, abc.MutableSequence, abc.Set, abc.MutableSet)
_NEWER_CONTAINERS = (
    collections.OrderedDict,
    collections.Counter,
    collections.deque,
    abc.MutableSequence,
    abc.Set,
    abc.MutableSet,
)

JSON_KINDS: dict[type, str] = {
    bool: "boolean",
    int: "number",
    float: "number",
    str: "string",
    list: "array",
    dict: "object",
    type(None): "null",
}


class UnknownArgument(ValueError):
    """A job has an argument or a field that this version of its handler does not declare."""

    def __init__(self, name: str) -> None:
        super().__init__(f"{name}: no such parameter")
        self.name = name


def located(name: object, error: ValueError) -> ValueError:
    """Return the error of a part of a value, with the name of that part."""
    if isinstance(error, UnknownArgument):
        return UnknownArgument(f"{name}.{error.name}")
    return ValueError(f"{name}: {error}")


class Shape:
    """The base class is the shape of `Any`, whose values arrive as plain JSON."""

    inner: Sequence[Shape] = ()
    """The members of a union, the items of a collection, or the parameters of a function."""

    def __init__(self, kind: Any, *, plain: bool = False) -> None:
        self.kind = kind
        self.plain = plain
        """Whether JSON keeps every value of this type, so that a comparison is needless."""

    def read(self, data: bytes) -> Any:
        """Like `decode`, for JSON that is not parsed yet."""
        return self.decode(_json.loads(data))

    def decode(self, value: Any, loose: bool = False) -> Any:
        """Convert parsed JSON to the type, or raise ValueError.

        `loose` reads as release 0.4.0 did: `newer` types stay plain JSON, and a union takes the first member that fits.
        """
        return value

    def rebuild(self, value: Any) -> Any:
        """Like `decode`, but skip the validation of models, and leave the parts that do not fit as plain JSON."""
        try:
            return self.decode(value)
        except Exception:
            return self._construct(value)

    def _construct(self, value: Any) -> Any:
        """Return the value itself if the JSON has not even the outline of this type."""
        return value

    def decode_part(self, name: object, value: Any, loose: bool) -> Any:
        try:
            return self.decode(value, loose)
        except ValueError as error:
            raise located(name, error) from None

    def has_other_tag(self, value: Any) -> bool:
        """Report whether a JSON object names another member of a union than this type."""
        return False

    def undeclared(self, value: Any) -> int:
        """Return how many parts of parsed JSON the type keeps although it does not declare them."""
        return 0

    def json_kinds(self) -> list[str] | None:
        """Return the kinds of JSON that `decode` may take, or None if the type does not tell."""
        return None

    def accepts(self, value: Any) -> bool:
        """Report whether a value has this type, whatever its parts are."""
        return False

    def compare(self, sent: Any, got: Any, extended: bool) -> Iterator[Change]:
        """Yield the changes to a value of this type. One of another type, as text for a UUID, is converted.

        `extended` says that the JSON came from `to_plain`, so that it may have parts which need their annotation.
        """
        if self.accepts(sent):
            if type(sent) not in (type(got), self.kind) and _field_names(type(sent)) and not self.plain:
                yield changed(sent, got, extended)._replace(is_subclass=True)
            yield from self._compare_accepted(sent, got, extended)
        elif extended and (change := without_json(sent)):
            yield change
        elif self.kind is Any:
            yield from _lost_numbers(sent, got)

    def compare_part(self, name: object, sent: Any, got: Any, extended: bool) -> Iterable[Change]:
        if type(sent) in SCALARS and type(sent) is type(got) and sent == got:
            return ()
        return (change.within(name) for change in self.compare(sent, got, extended))

    def _compare_accepted(self, sent: Any, got: Any, extended: bool) -> Iterator[Change]:
        if not self.accepts(got) or not _equal(sent, got):
            yield changed(sent, got, extended)

    def _mismatch(self, value: Any) -> ValueError:
        name = self.kind.__name__ if isinstance(self.kind, type) else self.kind
        return ValueError(f"expected {name}, got {reprlib.repr(value)}")


class _Instance(Shape):
    """A class. Unless a subclass decodes it, only the instances that are plain JSON arrive unchanged."""

    def accepts(self, value: Any) -> bool:
        try:
            return isinstance(value, self.kind)
        except TypeError:  # a protocol
            return True


class _Exact(_Instance):
    def json_kinds(self) -> list[str] | None:
        return [JSON_KINDS[self.kind]]

    def decode(self, value: Any, loose: bool = False) -> Any:
        if type(value) is not self.kind:
            raise self._mismatch(value)
        return value


class _Converted(_Instance):
    def __init__(self, kind: Any, source: Any, convert: Callable[[Any], Any], *, newer: bool = False) -> None:
        super().__init__(kind)
        self._source, self._convert, self._newer = source, convert, newer

    def json_kinds(self) -> list[str] | None:
        sources = typing.get_args(self._source) or [self._source]
        return _join_kinds([JSON_KINDS[source]] if source in JSON_KINDS else None for source in sources)

    def decode(self, value: Any, loose: bool = False) -> Any:
        if loose and self._newer:
            return value
        try:
            if isinstance(value, self._source) and (self._source is object or not isinstance(value, bool)):
                return self._convert(value)
        except ValueError, TypeError, ArithmeticError:
            pass
        raise self._mismatch(value)


class _Float(_Converted):
    def accepts(self, value: Any) -> bool:
        return isinstance(value, int | float)


class _Bytes(_Converted):
    def compare(self, sent: Any, got: Any, extended: bool) -> Iterator[Change]:
        if sent != got:
            change = changed(sent, got, extended)
            is_misread = isinstance(sent, str) and self.accepts(got)  # as base64
            yield change._replace(harm=Harm.WRONG_CLASS) if is_misread else change


class _Literal(Shape):
    def __init__(self, kind: Any) -> None:
        super().__init__(kind)
        self._choices = [(choice, getattr(choice, "value", choice)) for choice in typing.get_args(kind)]

    def json_kinds(self) -> list[str] | None:
        return _join_kinds(shape_of(type(plain)).json_kinds() for _, plain in self._choices)

    def decode(self, value: Any, loose: bool = False) -> Any:
        equal = [choice for choice, plain in self._choices if plain == value]
        if not equal:
            raise self._mismatch(value)
        return next((choice for choice in equal if type(choice) is type(value)), equal[0])

    def accepts(self, value: Any) -> bool:
        return any(type(choice) is type(value) and choice == value for choice, _ in self._choices)


class _Alias(Shape):
    """It finds its target late, because an alias may refer to itself."""

    def __init__(self, kind: Any, *, newer: bool = False) -> None:
        super().__init__(kind)
        self._newer = newer

    @functools.cached_property
    def _target(self) -> Shape:
        return shape_of(self.kind)

    def json_kinds(self) -> list[str] | None:
        return self._target.json_kinds()

    def decode(self, value: Any, loose: bool = False) -> Any:
        return value if loose and self._newer else self._target.decode(value, loose)

    def _construct(self, value: Any) -> Any:
        return self._target.rebuild(value)

    def undeclared(self, value: Any) -> int:
        return self._target.undeclared(value)

    def accepts(self, value: Any) -> bool:
        return self._target.accepts(value)

    def compare(self, sent: Any, got: Any, extended: bool) -> Iterator[Change]:
        return self._target.compare(sent, got, extended)


class _Collection(_Instance):
    def __init__(self, kind: Any, args: tuple[Any, ...]) -> None:
        self._fixed = kind is tuple and bool(args) and args[-1] is not ...
        self.inner = [shape_of(arg) for arg in (args if self._fixed else args[:1] or [Any])]
        self._make = kind if not inspect.isabstract(kind) else set if issubclass(kind, abc.Set) else list
        super().__init__(kind, plain=kind is list and self.inner[0].plain)

    def _shapes(self, count: int) -> Sequence[Shape]:
        return self.inner if self._fixed else [*self.inner] * count

    def json_kinds(self) -> list[str] | None:
        return ["array"]

    def decode(self, value: Any, loose: bool = False) -> Any:
        if loose and self.kind in _NEWER_CONTAINERS:
            return value
        if not isinstance(value, list):
            raise self._mismatch(value)
        if len(shapes := self._shapes(len(value))) != len(value):
            raise ValueError(f"expected {len(shapes)} items, got {len(value)}")
        try:
            return self._make([shapes[i].decode_part(i, item, loose) for i, item in enumerate(value)])
        except TypeError as error:  # an item of a set is not hashable
            raise ValueError(str(error)) from None

    def _construct(self, value: Any) -> Any:
        if not isinstance(value, list) or len(shapes := self._shapes(len(value))) != len(value):
            return value
        return self._make([shape.rebuild(item) for shape, item in zip(shapes, value, strict=True)])

    def undeclared(self, value: Any) -> int:
        return sum(shape.undeclared(item) for shape, item in zip(self._shapes(len(value)), value, strict=False))

    def compare(self, sent: Any, got: Any, extended: bool) -> Iterator[Change]:
        if not isinstance(sent, _COLLECTIONS):
            yield from super().compare(sent, got, extended)
        elif not self.accepts(got):
            yield changed(sent, got, extended)
        elif isinstance(got, abc.Set):
            yield from self._compare_set(sent, got, extended)
        elif len(sent) != len(got):
            yield changed(sent, got, extended)
        else:
            for i, (shape, before, after) in enumerate(zip(self._shapes(len(sent)), sent, got, strict=False)):
                yield from shape.compare_part(i, before, after, extended)

    def _compare_set(self, sent: Any, got: Any, extended: bool) -> Iterator[Change]:
        members, shape = {item: item for item in got}, self.inner[0]
        for item in sent:
            if not shape.accepts(item):
                yield from shape.compare(item, None, extended)
            elif item in members:
                yield from shape.compare(item, members[item], extended)
            else:
                yield from shape.compare(item, shape.decode(_json.to_plain(item)), extended)
                yield changed(sent, got, False)


class _Mapping(_Instance):
    def __init__(self, kind: Any, args: tuple[Any, ...]) -> None:
        self._key, self._item = map(shape_of, (*args, Any, Any)[:2])
        self._make = dict if inspect.isabstract(kind) else kind
        super().__init__(kind, plain=self._key.kind in (str, Any) and self._item.plain)

    def json_kinds(self) -> list[str] | None:
        return ["object"]

    def decode(self, value: Any, loose: bool = False) -> Any:
        if loose and self.kind in _NEWER_CONTAINERS:
            return value
        if not isinstance(value, dict):
            raise self._mismatch(value)
        if self.plain and self._item is ANY:
            return self._make(value)
        return self._make({self._decode_key(k, loose): self._item.decode_part(k, item, loose) for k, item in value.items()})

    def _construct(self, value: Any) -> Any:
        if not isinstance(value, dict):
            return value
        return self._make({self._decode_key(key, False): self._item.rebuild(item) for key, item in value.items()})

    def undeclared(self, value: Any) -> int:
        return sum(map(self._item.undeclared, value.values()))

    def _decode_key(self, text: str, loose: bool) -> Any:
        try:
            return int(text) if self._key.kind is int else self._key.decode(text, loose)
        except ValueError:
            with contextlib.suppress(ValueError):
                if type(scalar := json.loads(text)) in SCALARS:
                    return self._key.decode(scalar)
            raise

    def _compare_accepted(self, sent: Any, got: Any, extended: bool) -> Iterator[Change]:
        if not self.accepts(got) or len(sent) != len(got):
            yield changed(sent, got, extended)
            return
        for (key, before), (new_key, after) in zip(sent.items(), got.items(), strict=True):
            if self._key.accepts(key):
                yield from self._key.compare_part("a key", key, new_key, extended)
            elif extended:
                yield from ANY.compare({key: None}, None, extended)
            yield from self._item.compare_part(key, before, after, extended)


class _Record(_Instance):
    """A dataclass, and the base of other classes with named fields. It ignores unknown fields, which a deploy may add."""

    def __init__(self, kind: Any, args: tuple[Any, ...]) -> None:
        super().__init__(kind)
        self._args = args

    @functools.cached_property
    def _fields(self) -> dict[str, Shape]:  # built late, because a class may refer to itself
        return self._build_fields(_variables(self.kind, self._args))

    @functools.cached_property
    def _loose_fields(self) -> dict[str, Shape]:
        return self._build_fields({})

    def _build_fields(self, variables: dict[Any, Any]) -> dict[str, Shape]:
        hints = typing.get_type_hints(self.kind, include_extras=dataclasses.is_dataclass(self.kind))
        names = hints if typing.is_typeddict(self.kind) else _field_names(self.kind)
        return {name: shape_of(_substitute(hints.get(name, Any), variables)) for name in names}

    @functools.cached_property
    def _unstored(self) -> list[str]:
        fields = dataclasses.fields(self.kind) if dataclasses.is_dataclass(self.kind) else ()
        return [field.name for field in fields if field.compare and not field.init]

    def json_kinds(self) -> list[str] | None:
        return ["array" if issubclass(self.kind, tuple) else "object"]

    def decode(self, value: Any, loose: bool = False) -> Any:
        if not isinstance(value, dict):
            raise self._mismatch(value)
        try:
            fields = self._loose_fields if loose else self._fields
            return self.kind(**{n: shape.decode_part(n, value[n], loose) for n, shape in fields.items() if n in value})
        except TypeError as error:  # a missing field
            raise ValueError(str(error)) from None

    def _construct(self, value: Any) -> Any:
        if not isinstance(value, dict):
            return value
        with contextlib.suppress(TypeError):  # a missing field
            return self.kind(**self._rebuild_fields(value))
        return value

    def _rebuild_fields(self, value: dict[str, Any]) -> dict[str, Any]:
        return {name: self._fields.get(name, ANY).rebuild(item) for name, item in value.items()}

    def compare(self, sent: Any, got: Any, extended: bool) -> Iterator[Change]:
        if self.accepts(got) and not self.accepts(sent):
            harm = Harm.ALTERED if isinstance(got, dict) or are_related(type(sent), type(got)) else Harm.LOST
            yield from self._unknown(_field_names(type(sent)), harm)
        yield from super().compare(sent, got, extended)

    def _unknown(self, names: Iterable[object], harm: Harm) -> Iterator[Change]:
        if lost := [str(name) for name in names if name not in self._fields]:
            summary = f"{self.kind.__name__} would lose {', '.join(lost)}"
            yield Change(harm, summary, f"{summary}; annotate a type that has every field", falsifies=True)

    def _compare_accepted(self, sent: Any, got: Any, extended: bool) -> Iterator[Change]:
        if type(sent) is not type(got):
            yield changed(sent, got, extended)
        if not self.accepts(got):
            return
        for name in self._fields:
            yield from self._compare_field(name, sent, got, extended)
        for name in self._unstored:
            if not _equal(getattr(sent, name, None), getattr(got, name, None)):
                summary = "a field with init=False is not stored"
                detail = f"{summary}; remove that, or add compare=False"
                yield Change(Harm.ALTERED, summary, detail, falsifies=True).within(name)

    def _compare_field(self, name: str, sent: Any, got: Any, extended: bool) -> Iterable[Change]:
        return self._fields[name].compare_part(name, getattr(sent, name, None), getattr(got, name, None), extended)


class _NamedTuple(_Record):
    def decode(self, value: Any, loose: bool = False) -> Any:
        if not isinstance(value, list):
            raise self._mismatch(value)
        return super().decode(dict(zip(self._fields, value, strict=False)), loose)


class _TypedDict(_Record):
    """It keeps the keys that it does not declare, as plain JSON."""

    def decode(self, value: Any, loose: bool = False) -> Any:
        if isinstance(value, dict) and (missing := self.kind.__required_keys__ - value.keys()):
            raise ValueError(f"{self.kind.__name__} needs {', '.join(sorted(missing))}")
        declared = super().decode(value, loose)
        return value | declared

    def undeclared(self, value: Any) -> int:
        return len(value.keys() - self._fields.keys())

    def accepts(self, value: Any) -> bool:
        return isinstance(value, dict)

    def _compare_accepted(self, sent: Any, got: Any, extended: bool) -> Iterator[Change]:
        if not isinstance(got, dict):
            yield changed(sent, got, extended)
            return
        yield from self._unknown((name for name in sent if name not in got), Harm.ALTERED)
        for name, item in sent.items():
            yield from self._fields.get(name, ANY).compare_part(name, item, got.get(name), extended)


class _Model(_Record):
    """Compares Pydantic models, which `_Validated` decodes."""

    @functools.cached_property
    def _fields(self) -> dict[str, Shape]:
        return {name: shape_of(field.annotation) for name, field in self.kind.model_fields.items()}

    def _construct(self, value: Any) -> Any:
        """Some clients of APIs, such as OpenAI's, build their models without validation."""
        if not isinstance(value, dict):
            return value
        names = {field.serialization_alias or name: name for name, field in self.kind.model_fields.items()}
        fields = self._rebuild_fields({str(names.get(key, key)): item for key, item in value.items()})
        return self.kind.model_construct(**fields)

    def has_other_tag(self, value: Any) -> bool:
        tags = {name: typing.get_args(shape.kind) for name, shape in self._fields.items() if isinstance(shape, _Literal)}
        return any(len(choices) == 1 and value.get(name, choices[0]) != choices[0] for name, choices in tags.items())

    def _compare_accepted(self, sent: Any, got: Any, extended: bool) -> Iterator[Change]:
        try:
            yield from super()._compare_accepted(sent, got, False)  # Pydantic has encoded the fields
        except NameError:  # a field is a local dataclass, whose annotations only Pydantic can resolve
            if sent != got:
                yield changed(sent, got, False)

    def _compare_field(self, name: str, sent: Any, got: Any, extended: bool) -> Iterable[Change]:
        changes = super()._compare_field(name, sent, got, extended)
        if name in got.model_fields_set:
            return changes
        field = self.kind.model_fields[name]
        if not field.exclude and (field.serialization_alias or field.validation_alias):
            harm, cause = Harm.LOST, "the field is written and read under different names"
        else:
            harm, cause = Harm.ALTERED, "the field is excluded"
        summary = f"{cause}, so {self.kind.__name__}.{name} would arrive with its default"
        return [Change(harm, summary, str(change)) for change in changes]


class _Validated(Shape):
    """A type that Pydantic decodes. `inner` compares its values."""

    def __init__(self, kind: Any, inner: Shape) -> None:
        super().__init__(kind)
        self._inner = inner

    @functools.cached_property
    def _adapter(self) -> Any:
        return sys.modules["pydantic"].TypeAdapter(self.kind)

    def read(self, data: bytes) -> Any:
        with contextlib.suppress(sys.modules["pydantic"].ValidationError):  # `decode` explains it
            return self._adapter.validate_json(data)
        return super().read(data)

    def decode(self, value: Any, loose: bool = False) -> Any:
        try:
            return self._adapter.validate_json(json.dumps(value))
        except sys.modules["pydantic"].ValidationError as error:
            if all(problem["type"] == "extra_forbidden" for problem in error.errors()):
                raise UnknownArgument(".".join(map(str, error.errors()[0]["loc"]))) from None
            raise

    def _construct(self, value: Any) -> Any:
        return self._inner._construct(value)

    def has_other_tag(self, value: Any) -> bool:
        return self._inner.has_other_tag(value)

    def accepts(self, value: Any) -> bool:
        return self._inner.accepts(value)

    def compare(self, sent: Any, got: Any, extended: bool) -> Iterator[Change]:
        return self._inner.compare(sent, got, extended)


class Union(Shape):
    def __init__(self, kind: Any) -> None:
        self.inner = [shape_of(arg) for arg in typing.get_args(kind)]
        self._scalars = {scalar for scalar in SCALARS if scalar in typing.get_args(kind)}
        self._has_rivals = sum(not isinstance(member, _Exact) for member in self.inner) > 1
        super().__init__(kind, plain=all(member.plain for member in self.inner))

    def json_kinds(self) -> list[str] | None:
        return _join_kinds(member.json_kinds() for member in self.inner)

    def decode(self, value: Any, loose: bool = False) -> Any:
        """Decode the member that fits best, and among equals the first."""
        if type(value) in self._scalars:
            return value
        fits: list[tuple[tuple[int, int], Any]] = []
        problems = []
        for member in self.inner:
            if isinstance(member, _Mapping) and any(not lost and not isinstance(fit, dict) for (lost, _), fit in fits):
                continue  # a dict fits every object, but an earlier class that only adds its defaults is what was meant
            try:
                decoded = member.decode(value, loose)
            except ValueError as error:
                problems.append(error)
                continue
            if loose or not self._has_rivals:
                return decoded
            lost, altered = _misfit(value, decoded)
            if not any(misfit := (lost + member.undeclared(value), altered)):
                return decoded
            fits.append((misfit, decoded))
        if fits:
            return min(fits, key=lambda fit: fit[0])[1]
        unknown = [problem for problem in problems if isinstance(problem, UnknownArgument)]
        raise unknown[0] if unknown else ValueError("; or ".join(map(str, problems)))

    def _construct(self, value: Any) -> Any:
        members = [member for member in self.inner if not (isinstance(value, dict) and member.has_other_tag(value))]
        built = [candidate for member in members if (candidate := member._construct(value)) is not value]
        return min(built, key=lambda candidate: _misfit(value, candidate), default=value)

    def ambiguity(self, value: Any) -> Iterator[Change]:
        """Yield a change if the JSON is exactly that of several classes."""
        classes = set()
        for member in self.inner:
            with contextlib.suppress(ValueError):
                if is_record(decoded := member.decode(value)) and not any(_misfit(value, decoded)):
                    classes.add(type(decoded))
        if len(classes) > 1:
            read_as = type(self.decode(value))
            harm = Harm.ALTERED if all(are_related(read_as, other) for other in classes) else Harm.WRONG_CLASS
            summary = f"{' and '.join(sorted(kind.__name__ for kind in classes))} have the same JSON"
            yield Change(harm, summary, f"{summary}; give each a field with its own Literal")

    def accepts(self, value: Any) -> bool:
        return any(member.accepts(value) for member in self.inner)

    def compare(self, sent: Any, got: Any, extended: bool) -> Iterator[Change]:
        members = [m for m in self.inner if m.accepts(sent)] or [m for m in self.inner if m.accepts(got)] or [ANY]
        if len(members) == 1:
            yield from members[0].compare(sent, got, extended)
            return
        for member in members:
            yield from member.compare(sent, got, False)
        if extended:  # it is enough that one member names the types that need an annotation
            yield from min((list(member.compare(sent, got, True)) for member in members), key=cost)


class Arguments(Shape):
    """The parameters of a function, whose values are the members of an object. `rest` names that of `**kwargs`."""

    def __init__(self, shapes: dict[str, Shape], required: set[str], rest: str) -> None:
        super().__init__(dict, plain=all(shape.plain for shape in shapes.values()))
        self._shapes, self._required, self._rest, self.inner = shapes, required, rest, [*shapes.values()]
        self._models = {name: s.kind for name, s in shapes.items() if name != rest and _json.is_model_class(s.kind)}

    def decode(self, value: Any, loose: bool = False) -> Any:
        if value is None:
            value = {}
        elif type(value) is not dict:
            raise ValueError(f"expected a JSON object with the arguments by name, got {json.dumps(value):.80}")
        self.check_names(value)
        for name, item in value.items():
            value[name] = self.shape_for(name).decode_part(name, item, loose)
        return value

    def read(self, data: bytes) -> Any:
        if self._models:
            adapter, others = self._parser
            with contextlib.suppress(sys.modules["pydantic"].ValidationError):  # `decode` explains it
                return others.decode(adapter.validate_json(data))
        return super().read(data)

    @functools.cached_property
    def _parser(self) -> tuple[Any, Arguments]:
        """Pydantic's parser, which decodes the models in the same pass, and the shape that decodes the other arguments."""
        pydantic = sys.modules["pydantic"]
        kinds = dict.fromkeys((name for name in self._shapes if name != self._rest), Any) | self._models
        members = typing.TypedDict("members", kinds, total=False)  # type: ignore[misc]
        others = Arguments(self._shapes | dict.fromkeys(self._models, ANY), self._required, self._rest)
        return pydantic.TypeAdapter(pydantic.with_config(extra="allow")(members)), others

    def check_names(self, value: dict[str, Any]) -> None:
        if not self._rest and not value.keys() <= self._shapes.keys():
            raise UnknownArgument(min(value.keys() - self._shapes.keys()))
        if not self._required <= value.keys():
            raise ValueError(f"{', '.join(sorted(self._required - value.keys()))}: missing")

    def shape_for(self, name: str) -> Shape:
        return self._shapes.get(name) or self._shapes[self._rest]

    def compare(self, sent: Any, got: Any, extended: bool) -> Iterator[Change]:
        for name, value in sent.items():
            yield from self.shape_for(name).compare_part(name, value, got[name], extended)


ANY = Shape(Any, plain=True)


def shape_of(kind: Any) -> Shape:
    if isinstance(kind, Shape):
        return kind
    try:
        hash(kind)
    except TypeError:
        return _build(kind)
    return _cached(kind, repr(kind))


@functools.lru_cache(maxsize=1024)
def _cached(kind: Any, _text: str) -> Shape:  # the text tells apart unions that differ only in their order
    return _build(kind)


def _build(kind: Any) -> Shape:
    origin, args = typing.get_origin(kind) or kind, typing.get_args(kind)
    if origin is typing.Annotated:
        return _build_annotated(kind, shape_of(args[0]), args[1:])
    if "pydantic" in sys.modules and hasattr(origin, "__get_pydantic_core_schema__"):
        return _Validated(kind, _Model(origin, ()) if hasattr(origin, "model_fields") else _build_class(origin, args))
    if origin is typing.Final and args:
        return _Alias(args[0], newer=True)
    if inner := getattr(kind, "__supertype__", None) or getattr(kind, "__value__", None):  # NewType, or a type statement
        return _Alias(_substitute(inner, _variables(origin, args)))
    if origin in (typing.Union, types.UnionType):
        return Union(kind)
    if origin is typing.Literal:
        return _Literal(kind)
    if kind in (None, type(None), str, int, bool):
        return _Exact(kind or type(None), plain=True)
    if isinstance(kind, typing.TypeVar) and kind.__bound__:
        return _Alias(kind.__bound__, newer=True)
    return _build_class(origin, args) if isinstance(origin, type) and origin not in (Any, object) else ANY


def _build_annotated(kind: Any, inner: Shape, notes: tuple[Any, ...]) -> Shape:
    # Pydantic reads bytes as UTF-8, and their form must not depend on whether a process happens to have imported it.
    has_rules = any(type(note).__module__.startswith(("pydantic", "annotated_types")) for note in notes)
    if "pydantic" not in sys.modules or (not has_rules and _has_bytes(kind)):
        return inner
    converts = inner.plain or any(hasattr(note, "func") for note in notes)  # a validator changes values on purpose
    return _Validated(kind, ANY if converts else inner)


def _join_kinds(parts: Iterable[list[str] | None]) -> list[str] | None:
    kinds: list[str] = []
    for part in parts:
        if part is None:
            return None
        kinds += [kind for kind in part if kind not in kinds]
    return kinds


def _has_bytes(kind: Any) -> bool:
    return kind is bytes or any(map(_has_bytes, typing.get_args(kind)))


def _build_class(kind: Any, args: tuple[Any, ...]) -> Shape:
    if dataclasses.is_dataclass(kind):
        return _Record(kind, args)
    if typing.is_typeddict(kind):
        return _TypedDict(kind, args)
    if issubclass(kind, tuple) and hasattr(kind, "_fields"):
        return _NamedTuple(kind, args)
    if kind in _MAPPINGS:
        return _Mapping(kind, args)
    if kind in _COLLECTIONS or kind in _ABSTRACT_COLLECTIONS:
        return _Collection(kind, args)
    return _build_scalar(kind)


def _build_scalar(kind: Any) -> Shape:
    if issubclass(kind, enum.Enum):
        return _Converted(kind, object, kind)
    if issubclass(kind, float):
        return _Float(kind, int | float, kind, newer=kind is not float)
    if issubclass(kind, str | int):
        return _Converted(kind, str if issubclass(kind, str) else int, kind, newer=True)
    if issubclass(kind, date | time):
        is_datetime = issubclass(kind, datetime) and issubclass(datetime, kind)  # `is` fails under freezegun
        return _Converted(kind, str, _json.parse_time if is_datetime else kind.fromisoformat)
    if issubclass(kind, UUID | Decimal | PurePath):
        return _Converted(kind, str | int | float if kind is Decimal else str, lambda value: kind(str(value)))
    if kind is timedelta:
        return _Converted(kind, str | int | float, _json.parse_timedelta, newer=True)
    if kind in (bytes, bytearray):
        return _Bytes(kind, str, lambda text: kind(base64.b64decode(text, validate=True)), newer=True)
    return _Instance(kind)


def _variables(generic: Any, args: tuple[Any, ...]) -> dict[Any, Any]:
    """Return the values of the type variables of a generic class or alias, and of its bases."""
    variables = dict(zip(getattr(generic, "__parameters__", ()), args, strict=False))
    for base in getattr(generic, "__orig_bases__", ()):
        given = tuple(_substitute(arg, variables) for arg in typing.get_args(base))
        variables = _variables(typing.get_origin(base), given) | variables
    return variables


def _substitute(kind: Any, variables: dict[Any, Any]) -> Any:
    if isinstance(kind, typing.TypeVar):
        return variables.get(kind, kind)
    if variables and typing.get_origin(kind) and (parameters := getattr(kind, "__parameters__", ())):
        return kind[tuple(variables.get(parameter, parameter) for parameter in parameters)]
    return kind


def is_record(value: object) -> bool:
    return dataclasses.is_dataclass(type(value)) or hasattr(value, "model_dump")


def _field_names(kind: Any) -> Iterable[str]:
    if dataclasses.is_dataclass(kind):
        return [field.name for field in dataclasses.fields(kind) if field.init]
    return getattr(kind, "model_fields", None) or getattr(kind, "_fields", None) or ()


def _lost_numbers(sent: Any, got: Any) -> Iterator[Change]:
    """Yield each NaN and infinity that arrives as None, as it does in a model's `Any`."""
    pairs = [(sent, got)]
    for before, after in pairs:
        if after is None:
            if isinstance(before, float) and not math.isfinite(before):
                yield changed(float(before), None, False)
        elif type(after) is dict and isinstance(before, dict):
            pairs += zip(before.values(), after.values(), strict=False)
        elif type(after) is list and isinstance(before, _COLLECTIONS):
            pairs += zip(before, after, strict=False)


def _misfit(value: Any, decoded: Any) -> tuple[int, int]:
    """Return how many parts of parsed JSON its decoded value has lost, and how many it has added or altered."""
    try:
        pairs, lost, altered = [(value, _json.to_plain(decoded))], 0, 0
    except ValueError:  # a type that only Pydantic knows
        return 0, 0
    for before, after in pairs:
        if isinstance(before, list) and isinstance(after, list):
            before, after = dict(enumerate(before)), dict(enumerate(after))
        if isinstance(before, dict) and isinstance(after, dict):
            lost += len(before.keys() - after.keys())
            altered += len(after.keys() - before.keys())
            pairs.extend((item, after[key]) for key, item in before.items() if key in after)
        else:
            altered += type(before) is not type(after) or before != after
    return lost, altered


def _equal(sent: Any, got: Any) -> bool:
    if isinstance(sent, datetime | time) and isinstance(got, datetime | time):
        # A zone arrives as its offset, and == is false between zones in the hour that daylight saving time repeats.
        return bool(sent.tzinfo) == bool(got.tzinfo) and (sent == got or sent.isoformat() == got.isoformat())
    kind: Any = type(sent)
    if kind.__eq__ is object.__eq__ and kind is type(got) and not isinstance(sent, enum.Enum):
        return True  # such as a lock, which has no value to compare
    try:
        return bool(sent == got or (sent != sent and got != got))
    except ValueError, ArithmeticError:  # an array, or a signalling NaN
        return repr(sent) == repr(got)
