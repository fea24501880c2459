"""The options that only workflows have."""

from dataclasses import dataclass
from typing import Literal

from ..errors import InvalidError

MAX_VERSION = 1_000_000
_CHOICES = {
    "children": ["cancel", "keep"],
    "on_unread": ["restart"],
    "suspend": ["always"],
    "on_replace": ["finish", "cancel"],
}


@dataclass(frozen=True)
class WorkflowOptions:
    version: int | None = None
    children: Literal["cancel", "keep"] | None = None
    on_unread: Literal["restart"] | None = None
    suspend: Literal["always"] | None = None
    on_replace: Literal["finish", "cancel"] | None = None

    def __post_init__(self) -> None:
        if self.version is not None and (type(self.version) is not int or not 0 <= self.version <= MAX_VERSION):
            raise InvalidError(f"version must be a whole number from 0 to {MAX_VERSION}, not {self.version!r}")
        for option, values in _CHOICES.items():
            if (value := getattr(self, option)) is not None and value not in values:
                raise InvalidError(f"{option} must be {', '.join(map(repr, values))} or None, not {value!r}")
