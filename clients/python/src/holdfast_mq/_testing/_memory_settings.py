"""The settings of the test client's queues. It enforces no limit of a service."""

from __future__ import annotations

from typing import Any


class MemorySettings:
    def __init__(self) -> None:
        self._values: dict[tuple[str, str], object] = {}
        """By queue and key."""

    def has_large_results(self, queue: str) -> bool:
        return self._values.get((queue, "holdfast.large_results")) != "false"

    def apply(self, queue: str, request: dict[str, Any]) -> None:
        """Store the settings of a CONFIGURE request."""
        for key, value in request.get("queue", {}).items():
            self._values[queue, key] = value
