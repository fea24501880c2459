"""HOLDFAST_COMPAT, which restores behaviours of release 0.4.0."""

from __future__ import annotations

import functools
import os
from typing import Literal, get_args

from ..errors import InvalidError

# One variable serves a whole deployment, so the names of the other libraries are valid too.
Name = Literal[
    "abandon",
    "celery-dead-letters",
    "celery-keys",
    "context",
    "event-loop",
    "handles",
    "large-integers",
    "nats-variables",
    "outages",
    "span-names",
    "supervisor",
    "values",
]
_NAMES: frozenset[str] = frozenset(get_args(Name))


def restores(name: Name) -> bool:
    """Report whether the variable restores the behaviour with this name."""
    return name in selected()


def selected() -> frozenset[str]:
    """Return the names that the variable selects, or raise `InvalidError` if it has an unknown one."""
    return _parse(os.environ.get("HOLDFAST_COMPAT", ""))


@functools.cache
def _parse(value: str) -> frozenset[str]:
    words = {word.strip().lower() for word in value.split(",")} - {""}
    releases = words & {"0.4", "0.4.0"}
    unknown = words - releases - _NAMES
    if unknown:
        raise InvalidError(
            f"HOLDFAST_COMPAT has the unknown name {min(unknown)!r}; "
            f"use 0.4, or any of these, separated by commas: {', '.join(sorted(_NAMES))}"
        )
    return _NAMES if releases else frozenset(words)
