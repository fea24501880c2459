"""Converts between Python values and plain JSON, guided by type annotations.

The sender of a value decodes its own JSON and compares the two, and its task's `Guard` decides about the changes.
"""

import contextlib
import dataclasses
import functools
import inspect
import json
import types
import typing
from annotationlib import Format
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Iterator, Mapping
from typing import Any

from . import _defaults, _exact, _generics, _json, _marks, _unset
from ._changes import Change, Guard, Harm, cost
from ._json import Simplify, simplify, to_plain
from ._json import encode as encode
from ._json import loads as loads
from ._json import parse_time as parse_time
from ._shapes import ANY, Shape, Union, is_record, shape_of
from ._shapes import UnknownArgument as UnknownArgument

Reader = Callable[[bytes], Any]

LOOSE = b" \t "
"""Follows JSON that must be decoded with `loose`, such as text that would pass for base64. Other readers see whitespace."""

UNCHECKED = b"\t  \t"
"""Follows the JSON of a step's value that its own annotation rejects, so that it is read with `Shape.rebuild`."""
PLAIN = b"\t   \t"
"""Like `UNCHECKED`, for a value that is plain JSON, although its annotation names a class."""

_MASK = b'"**********"'  # Pydantic's JSON for a secret

# Annotations are evaluated when they are read, which would fail for a class that is defined later.
signature_of = functools.partial(inspect.signature, annotation_format=Format.FORWARDREF)


def resolve(annotation: Any, function: Any, fallback: dict[str, Any] | None = None) -> Any:
    """Evaluate an annotation of a function, which is text under `from __future__ import annotations`."""
    if annotation is inspect.Parameter.empty:
        return Any
    if isinstance(annotation, type):
        return annotation
    scope = {**(fallback or {}), **getattr(inspect.unwrap(function), "__globals__", {})}
    holder = types.SimpleNamespace(__annotations__={"it": annotation})
    return typing.get_type_hints(holder, scope, include_extras=True)["it"]


def return_type(function: Any) -> Any:
    """Return the type that a callable is annotated to return, or Any."""
    args: tuple[Any, ...] = ()
    kwargs: dict[str, Any] = {}
    while isinstance(function, functools.partial):
        function, args, kwargs = function.func, function.args + args, function.keywords | kwargs
    if isinstance(function, type):
        return function
    if any(map(_is_class, [*args, *kwargs.values()])) and (kind := _specialized_return_type(function, args, kwargs)):
        return kind
    return _declared_return_type(function)


def _declared_return_type(function: Any) -> Any:
    try:
        kind = resolve(_return_annotation(function), function)
    except AttributeError, KeyError, NameError:
        return Any
    return (Any, *typing.get_args(kind))[-1] if typing.get_origin(kind) in (Awaitable, Coroutine) else kind


def _is_class(value: object) -> bool:
    return isinstance(value, type) or typing.get_origin(value) is not None


def _specialized_return_type(function: Any, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
    """Return the type that the first fitting overload returns for the classes among the arguments, if it is generic."""
    if inspect.ismethod(function):
        function, args = function.__func__, (function.__self__, *args)
    if not inspect.isfunction(function):
        return None
    candidates: list[Callable[..., Any]] = [*typing.get_overloads(function), function]
    for candidate in candidates:
        with contextlib.suppress(AttributeError, NameError, TypeError):  # it does not fit, or cannot be evaluated
            signature = signature_of(candidate)
            classes = {
                variable: value
                for name, value in signature.bind(*args, **kwargs).arguments.items()
                if _is_class(value)
                for variable in _generics.class_variables(resolve(signature.parameters[name].annotation, candidate))
            }
            if kind := _generics.specialize(_declared_return_type(candidate), classes):
                return kind
    return None


def _return_annotation(function: Any) -> Any:
    try:
        return function.__annotations__["return"]
    except NameError:  # which may concern only a parameter
        return signature_of(function).return_annotation


def decoder(kind: Any) -> Callable[[Any], Any]:
    """Return a function that converts parsed JSON to the type, or raises ValueError."""
    return shape_of(kind).decode


def read(shape: Shape, guard: Guard, what: str, data: bytes) -> Any:
    """Return the value of stored JSON, or raise ValueError if not even a loose reading fits."""
    if data.endswith(LOOSE):
        return _decode(shape, data, loose=True)
    if data.endswith(PLAIN):
        return loads(data)
    if data.endswith(UNCHECKED):
        return _rebuild(shape, data)
    try:
        return _decode(shape, data)
    except UnknownArgument:
        raise
    except Exception as error:
        if not guard.is_strict():
            with contextlib.suppress(Exception):
                value = _decode(shape, data, loose=True)
                guard.warn(what, [_stays_plain(str(error))])
                return value
        raise


def _decode(shape: Shape, data: bytes, loose: bool = False) -> Any:
    if loose:
        return _defaults.restore(lambda text: shape.decode(loads(text), True), data)
    return _defaults.restore(shape.read, data, shape)


def _rebuild(shape: Shape, data: bytes) -> Any:
    return _defaults.restore(lambda text: shape.rebuild(loads(text)), data)


def encode_arguments(shape: Shape, guard: Guard, named: dict[str, Any]) -> tuple[bytes, str]:
    """Return arguments as JSON, or raise ValueError, so that the producer fails instead of making a dead letter.

    The second result is that of `Guard.check_input`.
    """
    if exact := _exact.encode(shape, named):
        return exact, ""
    data, extended = _dump_marked(shape, named)
    changes = _secrets(named, data)
    try:
        changes += _compare(shape, named, data, extended)
    except Exception as error:
        loose = None if extended or isinstance(error, UnknownArgument) else _compare_loosely(shape, named, data)
        if loose is None:
            raise
        changes += [_stays_plain(str(error)), *loose]
    else:
        if changes and not extended:
            data, changes = _choose_reading(data, changes, _compare_loosely(shape, named, data))
    return data, guard.check_input("the arguments", changes)


def encode_work(shape: Shape, guard: Guard, what: str, value: object, *, subclasses: bool = False) -> bytes:
    """Return a result or a step's value as JSON, or raise ValueError.

    With `subclasses`, even a strict guard lets an instance arrive as the base class that its reader was promised.
    """
    return _exact.encode(shape, value) or _encode_compared(shape, guard, what, value, subclasses)


def _encode_compared(shape: Shape, guard: Guard, what: str, value: object, subclasses: bool) -> bytes:
    data, extended = _dump_marked(shape, value)
    changes = _secrets(value, data)
    if extended or not shape.plain:
        changes += _compare_readable(shape, value, data, extended)
    if subclasses and changes and changes[0].is_subclass:
        guard.warn(what, changes)
        return data
    if changes and not extended:
        data, changes = _choose_reading(data, changes, _compare_loosely(shape, value, data))
    guard.check(what, changes, Harm.LOST)
    return data


def encode_step(shape: Shape, guard: Guard, what: str, value: object) -> bytes:
    """Like `encode_work`, but it returns only JSON that `read` accepts. Otherwise a misfit would pass for a bad deploy."""
    if exact := _exact.encode(shape, value):
        return exact
    data = _encode_compared(shape, guard, what, value, False)
    try:
        if shape is not ANY:
            read(shape, guard, what, data)
        return data
    except Exception as error:
        problem = f"it does not fit its annotation: {error}"
    mark = UNCHECKED if _is_rebuilt(shape, value, data) else PLAIN if _is_rebuilt(ANY, value, data) else None
    if mark is None or guard.is_strict():
        raise ValueError(problem)
    guard.warn(what, [Change(Harm.ALTERED, "it does not fit its annotation, so it is restored without validation")])
    return data + mark


def _is_rebuilt(shape: Shape, value: object, data: bytes) -> bool:
    """Report whether `Shape.rebuild` gives a value's class and content back."""
    try:
        got = _rebuild(shape, data)
        has_content = to_plain(got) == to_plain(value)
        has_classes = all(change.harm <= Harm.LOST for change in shape.compare(value, got, False))
    except Exception:
        return False
    return _generics.class_of(got) is _generics.class_of(value) and has_content and has_classes


def encode_signal(value: object, guard: Guard | None = None, what: str = "a signal") -> bytes:
    """Return a value as JSON for a reader whose annotation is not known."""
    if is_record(value) and (exact := _exact.encode(shape_of(type(value)), value)):
        return exact
    with contextlib.suppress(ValueError):  # plain JSON has no record to compare
        return encode(value, json.JSONEncoder().default)
    data, extended = _dump_marked(ANY, value)
    changes = list(_compare_records(value))
    if changes and not extended:
        data, changes = _choose_reading(data, changes, list(_compare_records(value, loose=True)))
    if problem := (guard or Guard()).check_input(what, changes):
        raise ValueError(problem)
    return data


def read_signal(kind: Any, guard: Guard, what: str, data: bytes, *, exact: bool) -> Any:
    """Return the value of a signal or message. With `exact`, only its sender can ask for a loose reading."""
    if isinstance(shape := shape_of(kind), Union):
        guard.check(what, list(shape.ambiguity(loads(data))))  # which the sender could not check
    if _marks.is_marked(data) and _needs_unset_fields(shape, data):
        return _defaults.mark_unset(shape.read(data), data)
    return _decode(shape, data) if exact and not data.endswith(LOOSE) else read(shape, guard, what, data)


def _needs_unset_fields(shape: Shape, data: bytes) -> bool:
    """Report whether JSON without its unset fields gives other classes, as it can for a union."""
    try:
        got = shape.read(_marks.without_marked(data))
        if _json.encode_natively(got) == data.replace(_marks.MARK, b""):
            return False
        return any(
            change.harm is Harm.WRONG_CLASS or change.is_subclass for change in shape.compare(shape.read(data), got, False)
        )
    except Exception:
        return False


def _dump_marked(shape: Shape, value: object) -> tuple[bytes, bool]:
    """Like `_dump`, but mark the unset fields of models, unless the reader needs them, as to choose from a union."""
    for keeps_literals in (False, True):
        omitter = _unset.Omitter(keeps_literals=keeps_literals)
        sparse, extended = _dump(value, omitter)
        if not omitter.has_omitted:
            return sparse, extended
        whole = _dump(value, _unset.Omitter(keeps_literals=False, only_hidden=True))[0]
        if _reads_alike(shape, value, sparse, whole):
            return _marks.mark(loads(whole), loads(sparse)), extended
    return whole, extended


def _reads_alike(shape: Shape, value: object, sparse: bytes, whole: bytes) -> bool:
    """Report whether the JSON without unset fields gives the value, or the same one as the whole JSON does, if any."""
    try:
        got = shape.read(sparse)
    except Exception:
        return False
    try:
        if not list(shape.compare(shape.read(whole), got, False)):
            return True
    except Exception:
        return True
    with contextlib.suppress(Exception):  # a validator may change a default that it is given
        return to_plain(got) == to_plain(value) and not list(shape.compare(value, got, False))
    return False


def _dump(value: object, simplify: Simplify = simplify) -> tuple[bytes, bool]:
    """Return a value as JSON, and the argument `extended` of `Shape.compare`."""
    try:
        return encode(value, simplify), False
    except ValueError:
        try:
            return encode(to_plain(value, simplify)), True
        except RecursionError:
            raise ValueError("the value contains itself, or is nested too deeply") from None


def _compare(shape: Shape, value: object, data: bytes, extended: bool, loose: bool = False) -> list[Change]:
    """Decode a value's JSON, and return how the value has changed. It raises only the errors of decoding."""
    got = _decode(shape, data, loose)
    changes: list[Change] = []
    if extended or not shape.plain:
        try:
            changes.extend(shape.compare(value, got, extended))
        except Exception as error:  # of the application's __eq__, for example
            summary = f"the comparison of the value with its copy has raised {type(error).__name__}"
            changes.append(Change(Harm.NO_JSON if extended else Harm.ALTERED, summary, f"{summary}: {error}"))
    return changes


def _compare_readable(shape: Shape, value: object, data: bytes, extended: bool, loose: bool = False) -> list[Change]:
    try:
        return _compare(shape, value, data, extended, loose)
    except Exception:  # a reader gets this error instead of a wrong value, so work that is done need not fail
        return list(ANY.compare(value, None, extended))


def _compare_loosely(shape: Shape, value: object, data: bytes) -> list[Change] | None:
    try:
        return _secrets(value, data) + _compare(shape, value, data, False, loose=True)
    except Exception:
        return None


def _choose_reading(data: bytes, changes: list[Change], loose: list[Change] | None) -> tuple[bytes, list[Change]]:
    """Mark the JSON as loose if that reading is possible, and changes the value less."""
    if loose is None or cost(loose) >= cost(changes):
        return data, changes
    avoided = next((change for change in changes if change not in loose), changes[0])
    summary = "the annotation would change the value, so it stays plain JSON"
    first = Change(Harm.ALTERED, summary, avoided.detail or avoided.summary, avoided.path)
    return data + LOOSE, [first, *loose]


def _stays_plain(problem: str) -> Change:
    without_value = problem.partition("\n")[0].partition(", got ")[0]
    return Change(Harm.ALTERED, f"{without_value}; the value stays plain JSON", problem)


def _secrets(value: object, data: bytes) -> list[Change]:
    """Return the changes to a value that has a secret, which is lost also where no annotation names its model."""
    if _MASK not in data:
        return []
    return [change._replace(harm=min(change.harm, Harm.LOST), is_subclass=False) for change in _compare_records(value)]


def _compare_records(value: Any, loose: bool = False) -> Iterator[Change]:
    """Yield the changes to the dataclasses and models in a value, if each is read as its own class."""
    if is_record(value):
        yield from _compare_readable(shape_of(type(value)), value, _dump_marked(ANY, value)[0], False, loose)
    if dataclasses.is_dataclass(value):
        value = [getattr(value, field.name) for field in dataclasses.fields(value) if field.init]
    if isinstance(value, Mapping | list | tuple | set | frozenset | deque):
        for item in value.values() if isinstance(value, Mapping) else value:
            yield from _compare_records(item, loose)
