"""The holds in the test client's server."""

from .._transport._wire import milliseconds

MAX_HOLD = 3_600_000


class MemoryHolds:
    def __init__(self) -> None:
        self._ends: dict[str, dict[str | None, int]] = {}  # virtual times by queue and tenant, which is None for all

    def add(self, queue: str, tenant: str, header: str, now: int) -> None:
        """Apply the header of a job's reply."""
        scope, span = header.split(" ")
        ends = self._ends.setdefault(queue, {})
        held = None if scope == "queue" else tenant
        ends[held] = max(ends.get(held, 0), now + min(milliseconds(span), MAX_HOLD))

    def until(self, queue: str, tenant: str) -> int:
        ends = self._ends.get(queue, {})
        return max(ends.get(None, 0), ends.get(tenant, 0))

    def lift(self, queue: str) -> None:
        self._ends.pop(queue, None)
