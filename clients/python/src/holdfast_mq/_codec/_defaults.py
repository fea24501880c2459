"""Keeps the values of the unset fields of Pydantic models, which JSON omits, so that a deploy does not change a replay."""

import contextlib
import functools
from collections.abc import Iterator
from typing import Any

from .._runtime._secrets import Mask
from . import _json
from ._redaction import names_credential
from ._shapes import shape_of
from ._unset import Omitter, is_model, parts

type Defaults = dict[str, dict[str, Any]]
"""The JSON of each default, by the names of its class and its field."""

_OMITTER = Omitter(keeps_literals=False)


def collect(value: object) -> Defaults:
    """Return the defaults that a value uses, without secrets, and without those that have no JSON form."""
    found: Defaults = {}
    classes: dict[str, type] = {}
    ambiguous = set()
    for model in _models(value):
        kind = type(model)
        if classes.setdefault(kind.__name__, kind) is not kind:
            ambiguous.add(kind.__name__)
        fields = found.setdefault(kind.__name__, {})
        for name, field in kind.model_fields.items():
            if name in model.model_fields_set or name in fields or field.exclude or not _OMITTER.is_restored(model, name):
                continue
            if not _has_secret(name, default := getattr(model, name, None)):
                with contextlib.suppress(ValueError):
                    fields[name] = _to_json(default)
    return {name: fields for name, fields in found.items() if fields and name not in ambiguous}


def restore(value: object, defaults: Defaults) -> None:
    """Give the unset fields in a decoded value their stored defaults, or raise ValueError if one no longer fits."""
    for model in _models(value) if defaults else ():
        kind = type(model)
        for name, stored in defaults.get(kind.__name__, {}).items():
            if name not in kind.model_fields or name in model.model_fields_set or _equals(getattr(model, name), stored):
                continue
            try:
                vars(model)[name] = shape_of(kind.model_fields[name].annotation).decode(stored)
            except ValueError as error:
                if stored is not None:  # a field that can no longer be None has no other value than its new default
                    raise ValueError(f"the earlier default of {kind.__name__}.{name} no longer fits: {error}") from None


def _to_json(value: object) -> Any:
    return _json.loads(_json.encode(_json.to_plain(value)))


def _equals(default: object, stored: Any) -> bool:
    if isinstance(default, set | frozenset) and isinstance(stored, list):  # its order differs between processes
        return sorted(map(_json.encode, _to_json(default))) == sorted(map(_json.encode, stored))
    try:
        return bool(_to_json(default) == stored)
    except ValueError:
        return False


def _models(value: Any) -> Iterator[Any]:
    """Yield the models in a value. A model that is itself a default may be shared with its class, so it is left out."""
    unset: set[str] = set()
    if is_model(value):
        yield value
        unset = type(value).model_fields.keys() - value.model_fields_set
    for name, part in parts(value):
        if type(part) not in _json.SCALARS and name not in unset:
            yield from _models(part)


def _has_secret(name: str, value: Any) -> bool:
    if isinstance(value, str) or hasattr(value, "unicode_string"):  # or a URL of Pydantic
        return bool(value) and _is_secret_text(name, str(value))
    if hasattr(value, "get_secret_value"):
        return True
    return any(_has_secret(key if isinstance(key, str) else name, part) for key, part in parts(value))


@functools.lru_cache(maxsize=1024)
def _is_secret_text(name: str, text: str) -> bool:
    return names_credential(name) or Mask()(text) != text
