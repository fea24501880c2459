"""Notices that the process has stood still for so long that leases may have ended without its knowledge."""

import math

from .._runtime import _clock as time

MIN_FREEZE = 1.0  # a shorter pause is an ordinary stall, however short the leases are


class Freezes:
    """One thread calls `tick` several times a second. Any thread may call `since`."""

    def __init__(self) -> None:
        self._limit = math.inf
        self._ticked = time.monotonic(), time.wall()
        self._thawed = -math.inf

    def tick(self, ack_wait: float) -> None:
        if self._is_overdue():
            self._thawed = time.monotonic()
        self._ticked, self._limit = (time.monotonic(), time.wall()), max(ack_wait / 2, MIN_FREEZE)

    def since(self, moment: float) -> bool:
        """Report whether the process was frozen after a monotonic time."""
        return self._is_overdue() or moment < self._thawed

    def _is_overdue(self) -> bool:
        """Only the wall clock runs while the host is suspended."""
        monotonic, wall = self._ticked
        return time.monotonic() - monotonic > self._limit or time.wall() - wall > self._limit
