"""The ways in which a value can change on its way through JSON, and which of them its sender accepts."""

import enum
import reprlib
from collections import deque
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from .._runtime._io import log
from . import _json

_MAX_NAMED = 3


class Harm(enum.IntEnum):
    ALTERED = 0
    """The value travels, with a warning."""
    LOST = 1
    """Its content is lost. Only finished work, which is a result or a step's value, still travels."""
    WRONG_CLASS = 2
    """It arrives as an unrelated class."""
    NO_JSON = 3
    """It has no JSON form that its annotation restores."""


class Change(NamedTuple):
    harm: Harm
    summary: str
    """For logs, so it quotes no value."""
    detail: str = ""
    """Replaces the summary in an error."""
    path: str = ""
    is_subclass: bool = False
    falsifies: bool = False
    """The receiver would get less, or another value. New input is rejected for that, but a replay is not."""

    def within(self, name: object) -> Change:
        return self._replace(path=f"{name}: {self.path}")

    def __str__(self) -> str:
        return self.path + (self.detail or self.summary)


def changed(sent: Any, got: Any, extended: bool) -> Change:
    """Describe a value that arrives as another. See `Shape.compare` for `extended`."""
    if hasattr(sent, "get_secret_value"):
        return Change(Harm.LOST, f"a {type(sent).__name__} would arrive as asterisks; {_json.SECRET_REMEDY}")
    harm = Harm.ALTERED
    is_base = type(sent) is not type(got) and isinstance(sent, type(got)) and not _is_plain(got)
    falsifies = is_base or (type(sent) in _json.SCALARS and type(got) in _json.SCALARS and sent != got)
    if extended and not is_base and without_json(sent):
        harm = Harm.NO_JSON
    elif not (_is_plain(sent) or _is_plain(got) or are_related(type(sent), type(got))):
        harm = Harm.WRONG_CLASS
    if type(sent) is type(got) or got is None:
        remedy = "check the annotation, and the class's validators, aliases and excluded fields"
        detail = f"{reprlib.repr(sent)} would arrive as {reprlib.repr(got)}; {remedy}"
        return Change(harm, f"the {type(sent).__name__} would arrive with another value", detail, falsifies=falsifies)
    summary = f"a value of the type {type(sent).__name__} would arrive as {type(got).__name__}"
    remedy = "convert it, or annotate its exact type. The members of a union must differ in JSON, as classes do by a field"
    return Change(harm, summary, f"{summary}; {remedy} with a Literal", falsifies=falsifies)


def without_json(value: object) -> Change | None:
    """Describe a value that has no JSON form unless an annotation restores it."""
    try:
        _json.encode(value)
    except ValueError as error:
        return Change(Harm.NO_JSON, f"{error}, unless the annotation names that type")
    return None


def cost(changes: Sequence[Change]) -> tuple[int, int]:
    """Return a key by which the less harmful of two readings of a value sorts first."""
    return max((change.harm for change in changes), default=Harm.ALTERED), len(changes)


def are_related(one: type, other: type) -> bool:
    return issubclass(one, other) or issubclass(other, one)


def _is_plain(value: object) -> bool:
    is_collection = isinstance(value, dict | list | tuple | set | frozenset | deque) and not hasattr(value, "_fields")
    return is_collection or type(value) in _json.SCALARS


class Guard:
    """Accepts or rejects the changed values of one task, and warns of the first that it accepts."""

    def __init__(self, owner: str = "a task", is_strict: Callable[[], bool] = lambda: False) -> None:
        self._owner, self.is_strict = owner, is_strict
        self._warned = False

    def check(self, what: str, changes: Sequence[Change], tolerated: Harm = Harm.ALTERED) -> None:
        """Raise ValueError if a change does more harm than is tolerated."""
        if not changes:
            return
        if self.is_strict():
            raise ValueError(str(changes[0]))
        worst = max(changes, key=lambda change: change.harm)
        if worst.harm > tolerated:
            raise ValueError(str(worst))
        self.warn(what, changes)

    def check_input(self, what: str, changes: Sequence[Change]) -> str:
        """Like `check`, but return the problem for which the value must not be sent as new input, if it has one."""
        falsified = next((change for change in changes if change.falsifies), None)
        if falsified and not self.is_strict() and all(change.harm is Harm.ALTERED for change in changes):
            return str(falsified)
        self.check(what, changes)
        return ""

    def warn(self, what: str, changes: Sequence[Change]) -> None:
        if self._warned:
            return
        self._warned = True
        paths = {change.summary: change.path for change in reversed(changes)}  # the items of a list repeat a summary
        summaries = list(dict.fromkeys(change.summary for change in changes))
        named = "; ".join(paths[summary] + summary for summary in summaries[:_MAX_NAMED])
        more = f"; and {len(summaries) - _MAX_NAMED} more" if len(summaries) > _MAX_NAMED else ""
        advice = "It is accepted, and further changes are not logged. Annotate a type that restores the value"
        log.warning("%s: JSON changes %s (%s%s). %s", self._owner, what, named, more, advice)
