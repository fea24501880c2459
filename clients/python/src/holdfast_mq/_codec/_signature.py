"""The arguments and the result of a task's function, as JSON."""

import functools
import inspect
from collections.abc import Callable
from typing import Any

from .. import _codec
from ..errors import InvalidError
from ._changes import Guard
from ._shapes import ANY, Arguments, Shape, shape_of


class Signature:
    """Maps a function's parameters to the members of a JSON object."""

    def __init__(
        self, function: Callable[..., Any], discard_result: bool = False, guard: Guard | None = None, takes_job: bool = False
    ) -> None:
        self.function, self.discard_result, self.guard = function, discard_result, guard or Guard()
        self.is_async = inspect.iscoroutinefunction(function)
        signature = _codec.signature_of(function)
        parameters = list(signature.parameters.values())
        self.takes_job = takes_job
        self._signature = signature.replace(parameters=parameters[self.takes_job :])
        self._rest = next((p.name for p in parameters if p.kind is p.VAR_KEYWORD), "")
        self._required = set()
        for parameter in self._signature.parameters.values():
            if parameter.kind in (parameter.POSITIONAL_ONLY, parameter.VAR_POSITIONAL):
                raise InvalidError(f"arguments are stored by name, so {parameter} of {function} cannot be positional-only")
            if parameter.default is parameter.empty and parameter.name != self._rest:
                self._required.add(parameter.name)

    @functools.cached_property
    def _arguments(self) -> Arguments:  # built late, because annotations may name later classes
        shapes = {name: self._shape(p.annotation) for name, p in self._signature.parameters.items()}
        return Arguments(shapes, self._required, self._rest)

    @functools.cached_property
    def read_result(self) -> _codec.Reader:
        shape = ANY if self.discard_result else self._shape(self._signature.return_annotation)
        return functools.partial(_codec.read, shape, self.guard, "the result")

    @functools.cached_property
    def encode_result(self) -> Callable[[object], bytes]:
        try:
            shape = self._shape(self._signature.return_annotation)
        except TypeError, AttributeError:  # only a reader of the result needs its annotation
            shape = ANY
        return functools.partial(_codec.encode_work, shape, self.guard, "the result", subclasses=True)

    def _shape(self, annotation: object) -> Shape:
        try:
            return shape_of(_codec.resolve(annotation, self.function))
        except NameError as error:
            raise TypeError(
                f"the annotations of {self.function} must be defined in its module at run time: {error}"
            ) from None

    def accepts_arguments_of(self, other: Signature) -> bool:
        names = other._signature.parameters.keys()
        return self._required <= other._required and (bool(self._rest) or names <= self._signature.parameters.keys())

    def encode(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> tuple[bytes, str]:
        """See `encode_arguments`."""
        try:
            named = self._signature.bind(*args, **kwargs).arguments if args else kwargs
        except TypeError as error:
            raise ValueError(str(error)) from None
        if args and self._rest:
            named.update(named.pop(self._rest, {}))
        encoded = _codec.encode_arguments(self._arguments, self.guard, named)
        _ = self.read_result  # fail for a bad annotation before the job is stored
        return encoded

    def decode(self, payload: bytes) -> dict[str, Any]:
        return _codec.read(self._arguments, self.guard, "the arguments", payload)  # type: ignore[no-any-return]
