"""Lets a worker whose handlers are much shorter than a commit lease more jobs than it has slots.

The server decides which jobs may wait in a worker, and protects their attempts until their first renewal. It all runs on the
loop of `_io`, so a busy handler does not keep the waiting jobs from other workers.
"""

import asyncio
import math
from collections import deque
from collections.abc import Callable

from .._runtime import _clock as time
from .._transport._lease import Lease

MAX_FACTOR = 8  # times its slots is the most jobs that wait in a worker
MAX_BYTES = 8 << 20
WAIT_TRIPS = 4  # round trips, before a waiting job goes back, but within these bounds:
MIN_WAIT, MAX_WAIT = 0.02, 0.25
PAUSE_TRIPS = 100  # round trips without leasing ahead, after the server has declined or jobs have gone back
MEMORY = 1.0  # how long a delivery is evidence of a backlog
WEIGHT = 1 / 8  # of a sample in a moving average


class Lookahead:
    """`give_back` must return jobs to their queue."""

    def __init__(self, give_back: Callable[[list[Lease]], None]) -> None:
        self.waiting: deque[Lease] = deque()
        """The jobs that have no slot yet, oldest first. They are not renewed."""
        self._give_back = give_back
        self._slot_time = self._round_trip = 0.0
        self._backlog = self._job_size = 0
        self._delivered = self._paused_until = -math.inf
        self._timer: asyncio.TimerHandle | None = None

    def extra_slots(self, slots: int) -> int:
        """Return how many jobs to lease ahead: as many as the slots finish within half a round trip."""
        now = time.monotonic()
        if not self._slot_time or now < self._paused_until or now - self._delivered > MEMORY:
            return 0
        extra = slots * int(min(self._round_trip / 2 / self._slot_time, MAX_FACTOR))
        return min(extra, MAX_BYTES // max(self._job_size, 1)) if self._backlog >= slots + extra else 0

    def note_run(self, slot_time: float) -> None:
        """Note how long a job has used its slot. That includes its wait for the interpreter lock or the event loop."""
        self._slot_time += (slot_time - self._slot_time) * WEIGHT

    def note_round_trip(self, took: float) -> None:
        self._round_trip += (min(took, MAX_WAIT) - self._round_trip) * WEIGHT

    def note_delivery(self, last: Lease, job_size: int) -> None:
        self._backlog, self._job_size, self._delivered = last.backlog, job_size, last.received

    def add(self, leases: list[Lease]) -> None:
        self.waiting.extend(leases)
        self._watch()

    def take(self, count: int) -> list[Lease]:
        """Remove and return up to so many of the oldest jobs."""
        self._return_if_late()  # the timer may be overdue, and after a long stall so may the leases
        return [self.waiting.popleft() for _ in range(min(count, len(self.waiting)))]

    def pause(self) -> None:
        self._paused_until = time.monotonic() + PAUSE_TRIPS * self._round_trip

    def return_all(self) -> None:
        self.pause()
        leases = list(self.waiting)
        self.waiting.clear()
        self._give_back(leases)

    def _time_left(self) -> float:
        patience = min(max(WAIT_TRIPS * self._round_trip, MIN_WAIT), MAX_WAIT)
        return self.waiting[0].received + patience - time.monotonic()

    def _return_if_late(self) -> None:
        if self.waiting and self._time_left() <= 0:
            self.return_all()

    def _watch(self) -> None:
        if self.waiting and not self._timer:
            self._timer = asyncio.get_running_loop().call_later(self._time_left(), self._check)

    def _check(self) -> None:
        self._timer = None
        self._return_if_late()
        self._watch()
