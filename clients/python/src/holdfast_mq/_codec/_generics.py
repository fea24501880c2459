"""Finds the return type of a generic function from the classes among its arguments, as in `parse(format=Invoice)`."""

import types
import typing
from collections.abc import Iterator
from typing import Any


def class_variables(annotation: Any) -> Iterator[Any]:
    """Yield each type variable `T` for which the annotation accepts `type[T]`."""
    origin, args = typing.get_origin(annotation), typing.get_args(annotation)
    if origin is type and args and isinstance(args[0], typing.TypeVar):
        yield args[0]
    elif origin in (typing.Union, types.UnionType):
        for member in args:
            yield from class_variables(member)


def class_of(value: object) -> type:
    """Return the class of a value, without the arguments that make a generic model a class of its own."""
    return getattr(type(value), "__pydantic_generic_metadata__", {}).get("origin") or type(value)


def specialize(kind: Any, classes: dict[Any, Any]) -> Any:
    """Return a generic type with classes for its variables, or None if it has none of those variables."""
    if isinstance(kind, typing.TypeVar):
        return classes.get(kind)
    of_model: Any = getattr(kind, "__pydantic_generic_metadata__", {}).get("parameters")
    parameters: Any = of_model or getattr(kind, "__parameters__", ())
    if not any(parameter in classes for parameter in parameters):
        return None
    return kind[tuple(classes.get(parameter, parameter) for parameter in parameters)]
