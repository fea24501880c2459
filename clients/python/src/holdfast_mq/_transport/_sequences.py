"""The sequences that a client has given to the application, which are therefore known not to be IDs."""

from __future__ import annotations

from bisect import bisect_left, bisect_right

from .._runtime import _io

MAX_RANGES = 20_000


class Sequences:
    def __init__(self) -> None:
        self._bounds: list[int] = []  # of each range in rising order, its first number and the one after its last

    def add(self, seq: int) -> int:
        """Remember a sequence, and return it. The older half of the ranges is forgotten when there are too many."""
        bounds = self._bounds
        with _io.lock():
            if bounds and bounds[-1] == seq:
                bounds[-1] = seq + 1
                return seq
            if len(bounds) >= 2 * MAX_RANGES:
                del bounds[:MAX_RANGES]
            start, end = bisect_left(bounds, seq), bisect_right(bounds, seq + 1)
            bounds[start:end] = ([] if start % 2 else [seq]) + ([] if end % 2 else [seq + 1])
        return seq

    def __contains__(self, seq: int | None) -> bool:
        with _io.lock():
            return seq is not None and bisect_right(self._bounds, seq) % 2 == 1
