"""Converts between Python values and plain JSON, guided by type annotations.

The sender of a value decodes its own JSON and compares the two, and its task's `Guard` decides about the changes.
"""

import contextlib
import dataclasses
import functools
import inspect
import types
import typing
from annotationlib import Format
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Iterator, Mapping
from typing import Any

from . import _generics, _unset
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
        return shape.decode(loads(data), True)
    if data.endswith(PLAIN):
        return loads(data)
    if data.endswith(UNCHECKED):
        return shape.rebuild(loads(data))
    try:
        return shape.decode(loads(data))
    except UnknownArgument:
        raise
    except Exception as error:
        if not guard.is_strict():
            with contextlib.suppress(Exception):
                value = shape.decode(loads(data), True)
                guard.warn(what, [_stays_plain(str(error))])
                return value
        raise


def encode_arguments(shape: Shape, guard: Guard, named: dict[str, Any]) -> tuple[bytes, str]:
    """Return arguments as JSON, or raise ValueError, so that the producer fails instead of making a dead letter.

    The second result is that of `Guard.check_input`.
    """
    data, extended = _dump_set_fields(shape, named)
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
    data, extended = _dump_set_fields(shape, value)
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
    data = encode_work(shape, guard, what, value)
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
        got = shape.rebuild(loads(data))
        has_content = to_plain(got) == to_plain(value)
        has_classes = all(change.harm <= Harm.LOST for change in shape.compare(value, got, False))
    except Exception:
        return False
    return _generics.class_of(got) is _generics.class_of(value) and has_content and has_classes


def encode_signal(value: object, guard: Guard | None = None, what: str = "a signal") -> bytes:
    """Return a value as JSON for a reader whose annotation is not known.

    The reader may need unset fields to tell the members of a union apart, so they are marked instead of omitted.
    """
    data, extended = _dump(value)
    if (sparse := _dump_set_fields(ANY, value)[0]) != data:
        data = _unset.mark(loads(data), loads(sparse))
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
    if (sparse := _unset.without_marked(data)) != data and _restores(shape, sparse, data):
        data = sparse
    return shape.decode(loads(data)) if exact and not data.endswith(LOOSE) else read(shape, guard, what, data)


def _dump_set_fields(shape: Shape, value: object) -> tuple[bytes, bool]:
    """Like `_dump`, without the unset fields of models, unless the reader needs them, as to choose from a union."""
    for keeps_literals in (False, True):
        omitter = _unset.Omitter(keeps_literals=keeps_literals)
        data, extended = _dump(value, omitter)
        if not omitter.has_omitted or _reads_alike(shape, data, _dump(value)[0]):
            return data, extended
    return _dump(value)


def _reads_alike(shape: Shape, sparse: bytes, whole: bytes) -> bool:
    """Report whether the JSON without unset fields gives a value, and the same one as the whole JSON does, if any."""
    try:
        got = shape.decode(loads(sparse))
    except Exception:
        return False
    try:
        wanted = shape.decode(loads(whole))
    except Exception:
        return True
    return not list(shape.compare(wanted, got, False))


def _restores(shape: Shape, sparse: bytes, whole: bytes) -> bool:
    """Like `_reads_alike`, but also for the parts that stay plain JSON, where no class would restore a field."""
    try:
        restored = to_plain(shape.decode(loads(sparse))) == to_plain(shape.decode(loads(whole)))
    except Exception:
        restored = True  # `_reads_alike` decides
    return restored and _reads_alike(shape, sparse, whole)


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
    got = shape.decode(loads(data), loose)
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
        yield from _compare_readable(shape_of(type(value)), value, _dump(value)[0], False, loose)
    if dataclasses.is_dataclass(value):
        value = [getattr(value, field.name) for field in dataclasses.fields(value) if field.init]
    if isinstance(value, Mapping | list | tuple | set | frozenset | deque):
        for item in value.values() if isinstance(value, Mapping) else value:
            yield from _compare_records(item, loose)
