"""Saves the changes that a step makes to an agent's context, and repeats them when the step replays."""

import contextlib
import dataclasses
from collections import deque
from typing import Any

from .._codec._json import to_plain
from .._codec._shapes import is_record
from ..errors import PermanentError
from ._values import pack, unpack

_WHOLE = ""  # the only field of a context that is a list or a set
_NOT_JSON = object()


class Changes:
    """Numbers the changes of one run of a job.

    A change holds a field's whole value. A replay reaches the steps inside a tool later than the first run did, so the
    numbers keep an old value from replacing a newer one.
    """

    def __init__(self) -> None:
        self._last = 0
        self._numbers: dict[tuple[int, object], int] = {}

    def since(self, before: dict[Any, Any], context: object, step: str) -> list[Any]:
        """Return the changes of the context since `snapshot` returned `before`."""
        after, fields = snapshot(context), _fields(context)
        changes: dict[Any, Any] = dict.fromkeys(before.keys() - after.keys())
        for name, plain in after.items():
            if name in before and (plain == before[name] or before[name] is _NOT_JSON):
                continue
            if plain is _NOT_JSON and before.get(name) is None:  # such as a connection that is opened on demand
                continue
            try:
                changes[name] = pack(fields[name])
            except ValueError as error:
                problem = f"the step {step!r} has changed {name or 'the items'!r} of the agent's context, but {error}"
                raise PermanentError(f"{problem}; use JSON, or a dataclass or model at the top of a module") from None
        self._last += 1
        self._numbers.update({(id(context), name): self._last for name in changes})
        return [[self._last, pack(name), value] for name, value in changes.items()]

    def restore(self, changes: list[Any], context: object) -> None:
        for number, packed_name, packed in changes:
            name = unpack(packed_name)
            self._last = max(self._last, number)
            if number > self._numbers.get((id(context), name), 0):
                self._numbers[id(context), name] = number
                _restore_field(context, name, packed)


def snapshot(context: object) -> dict[Any, Any]:
    fields = dict.fromkeys(values := _fields(context), _NOT_JSON)
    for name, value in values.items():
        with contextlib.suppress(Exception):
            fields[name] = to_plain(value)
    return fields


def _fields(context: object) -> dict[Any, Any]:
    if isinstance(context, dict):
        return dict(context)
    if isinstance(context, list | set | deque):
        return {_WHOLE: context}
    if dataclasses.is_dataclass(context):  # it may have slots
        return {field.name: getattr(context, field.name, None) for field in dataclasses.fields(context)}
    return {name: value for name, value in getattr(context, "__dict__", {}).items() if not name.startswith("_")}


def _restore_field(context: object, name: Any, packed: list[Any] | None) -> None:
    if packed is None:
        (context if isinstance(context, dict) else vars(context)).pop(name, None)
        return
    value = unpack(packed)
    if _refill(_fields(context).get(name), value):
        return
    if isinstance(context, dict):
        context[name] = value
    else:
        object.__setattr__(context, name, value)


def _refill(old: Any, new: Any) -> bool:
    """Change a collection or a record in place if possible, because the handler may refer to it too."""
    if not isinstance(old, type(new)):
        return False
    if isinstance(new, list | deque):
        old.clear()
        old.extend(new)
    elif isinstance(new, dict | set):
        old.clear()
        old.update(new)
    elif is_record(new) and not _is_frozen(new):
        for name, value in _fields(new).items():
            if not _refill(getattr(old, name, None), value):
                setattr(old, name, value)
    else:
        return False
    return True


def _is_frozen(record: Any) -> bool:
    """Others may share a frozen record, and rely on its value."""
    if dataclasses.is_dataclass(record):
        return bool(record.__dataclass_params__.frozen)  # type: ignore[union-attr]
    return not hasattr(record, "model_config") or bool(record.model_config.get("frozen"))
