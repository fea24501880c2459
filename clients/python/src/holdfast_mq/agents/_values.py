"""Saves values that have no annotation, such as those of an agent's context, together with their classes."""

import functools
import math
import sys
from collections import deque
from typing import Any

from .._codec import decoder, encode, loads
from .._codec._json import to_plain

_COLLECTIONS: dict[str, Any] = {"list": list, "tuple": tuple, "set": set, "frozenset": frozenset, "deque": deque}


def pack(value: object) -> list[Any]:
    """Return JSON from which `unpack` builds an equal value, or raise ValueError."""
    if _is_json(value):
        return ["json", value]
    if isinstance(value, dict):
        return ["dict", [[pack(key), pack(item)] for key, item in value.items()]]
    kind = type(value)
    if kind in _COLLECTIONS.values():
        return [kind.__name__, [pack(item) for item in value]]  # type: ignore[attr-defined]
    problem = f"JSON does not restore a {kind.__qualname__}"
    try:
        packed = ["object", loads(encode(to_plain(value))), kind.__module__, kind.__qualname__]
        restored = unpack(packed)
        is_restored = type(restored) is kind and (restored == value or repr(restored) == repr(value))
    except Exception as error:
        raise ValueError(problem) from error
    if not is_restored:
        raise ValueError(problem)
    return packed


def unpack(packed: list[Any]) -> Any:
    """An object stays plain JSON if its class is gone. Saved data never chooses a module to import."""
    tag, content, *place = packed
    if tag == "json":
        return content
    if tag == "dict":
        return {unpack(key): unpack(item) for key, item in content}
    if tag in _COLLECTIONS:
        return _COLLECTIONS[tag](map(unpack, content))
    module, name = place
    kind = functools.reduce(lambda owner, part: getattr(owner, part, None), name.split("."), sys.modules.get(module))
    return decoder(kind)(content) if isinstance(kind, type) else content


def _is_json(value: Any) -> bool:
    kind = type(value)
    if kind is list:
        return all(map(_is_json, value))
    if kind is dict:
        return all(type(key) is str and _is_json(item) for key, item in value.items())
    return value is None or kind in (str, int, bool) or (kind is float and math.isfinite(value))
