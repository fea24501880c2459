"""Reads the fields of an exception, and tells the application's exceptions from those of its dependencies."""

import contextlib
import functools
import inspect
import sys
import traceback
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .. import _codec
from .._codec._redaction import OMITTED, FieldOptions, Redaction, Trust
from ..errors import HoldfastError, PermanentError, RetryAfter
from ._journal import dump

_STATUS_NAMES = ("status", "status_code", "code", "sqlstate")  # of an object that is not JSON, such as a response
_NEUTRAL_PACKAGES = ("builtins", "holdfast_mq", "typing", "abc")  # their classes add no secrets to a subclass
_JOB_ERRORS = (PermanentError, RetryAfter, HoldfastError)  # a package that extends one is the application's
_MAX_PATHS_IN_WARNING = 10


@dataclass(frozen=True)
class ErrorFields:
    """Converts exceptions to their stored fields, for one task."""

    options: FieldOptions
    module: str
    """The handler's. Its package is the application's, even if it is installed like a dependency."""
    warn_once: Callable[[str, str], None]

    def of(self, error: BaseException, room: int) -> dict[str, Any]:
        """Return an exception's public attributes, as far as they are JSON, safe to store and fit."""
        names = [name for name in vars(error) if not name.startswith("_")]
        fields: dict[str, tuple[Trust, Any]] = {}
        for name in names + self.options.kept_below(""):
            trust = self._trust(error, name)
            fields[name] = trust, self._read(error, name, name, _STATUS_NAMES if trust == "dependency" else ())
        return self._store(type(error).__name__, fields, room)

    def relay(self, error: BaseException, saved: Mapping[str, Any], room: int) -> dict[str, Any]:
        """Return the fields of a failed step or child for the job's own error. An earlier release may have saved them."""
        return self._store(type(error).__name__, {name: ("application", _to_data(v)) for name, v in saved.items()}, room)

    def _trust(self, error: BaseException, name: str) -> Trust:
        kind = type(error)
        if kind.__module__ == "builtins":  # the code that has raised it has also set its attributes
            frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
            foreign = bool(frames) and self._is_dependency(frames[-1].f_globals.get("__name__", ""))
        else:  # the application's subclass of a dependency's exception has attributes of both
            own = {_package(base) for base in kind.__mro__ if issubclass(base, _JOB_ERRORS)}
            bases = [base for base in kind.__mro__ if _package(base) not in own and self._is_dependency(base.__module__)]
            foreign = kind in bases or any(name in _attribute_names(base) for base in bases)
        return "dependency" if foreign else "application"

    def _is_dependency(self, module: str) -> bool:
        package = module.partition(".")[0]
        return package not in (*_NEUTRAL_PACKAGES, self.module.partition(".")[0], "__main__") and _is_installed(module)

    def _read(self, owner: object, name: str, path: str, fallback_names: tuple[str, ...] = ()) -> Any:
        """Return an attribute as JSON. If it is not JSON, return those of its own attributes that are wanted."""
        try:
            value = (
                owner[name] if isinstance(owner, Mapping) and not isinstance(owner, BaseException) else getattr(owner, name)
            )
        except Exception:
            return OMITTED
        if (data := _to_data(value)) is not OMITTED:
            return data
        names = [*fallback_names, *self.options.kept_below(path + ".")]
        members = {name: self._read(value, name, f"{path}.{name}") for name in names}
        return {name: member for name, member in members.items() if member is not OMITTED} or OMITTED

    def _store(self, kind: str, fields: Mapping[str, tuple[Trust, Any]], room: int) -> dict[str, Any]:
        redaction, stored = Redaction(self.options), {}
        for name, (trust, data) in fields.items():
            with contextlib.suppress(RecursionError):
                if data is OMITTED or (value := redaction.field(trust, name, data)) is OMITTED:
                    continue
                if (size := len(dump({name: value}))) > room:
                    self.warn_once(f"{kind} {name}", f"the field {name} of {kind} is not stored, because it is too large")
                    continue
                stored[name] = value
                room -= size - 1
        if paths := sorted(redaction.omitted):
            roots = sorted({path.partition(".")[0] for path in paths})
            listed = ", ".join(paths[:_MAX_PATHS_IN_WARNING]) + ", ..." * (len(paths) > _MAX_PATHS_IN_WARNING)
            problem = f"fields of {kind} are not stored, because they may hold secrets: {listed}"
            self.warn_once(f"{kind} {roots}", f"{problem}; to store one, name it in the client's option keep_error_fields")
        return stored


def _to_data(value: object) -> Any:
    try:
        return _codec.loads(_codec.encode({"value": value}))["value"]
    except Exception:
        return OMITTED


def _package(kind: type) -> str:
    return kind.__module__.partition(".")[0]


def _attribute_names(kind: type) -> set[str]:
    """Return the names that a class declares, or that its own methods mention."""
    codes = [member.__code__ for member in vars(kind).values() if inspect.isfunction(member)]
    return {name for code in codes for name in code.co_names} | vars(kind).keys()


@functools.lru_cache(maxsize=1024)
def _is_installed(module: str) -> bool:
    """Report whether a module belongs to the standard library or to an installed distribution, or has no known file."""
    if not (file := getattr(sys.modules.get(module), "__file__", None)):
        return True
    path = Path(file)
    if not {"site-packages", "dist-packages"}.isdisjoint(path.parts):
        return True
    # `pip install --target` puts distributions beside the application.
    depth = module.count(".") + (path.stem == "__init__")
    with contextlib.suppress(OSError, IndexError, ValueError):
        root = path.parents[depth]
        entry = f"\n{path.relative_to(root).as_posix()},"
        in_standard_library = root in (Path(contextlib.__file__).parent, Path(contextlib.__file__).parent / "lib-dynload")
        return in_standard_library or any(entry in "\n" + record.read_text() for record in root.glob("*.dist-info/RECORD"))
    return True
