"""Shares a channel's prefetch limit among its queues. It runs on the loop of `_io`.

Queues with a backlog take turns at the free slots. Each other queue keeps a pull open for one job. If that job arrives when
no slot is free, it is returned without using an attempt, and its queue then waits for a turn.
"""

from collections.abc import Callable
from dataclasses import dataclass

from .._runtime import _clock as time

MAX_PREFETCH = 1000  # for a consumer without a limit
TURN_TIME = 0.15  # after which a backlog counts as taken by other workers


@dataclass(eq=False)
class Share:
    """The slots of one queue."""

    pull: Callable[[], None]
    held: int = 0
    wanted: int = 0
    backlog: int = 0
    turn_end: float = 0
    """Until then, the wanted slots are reserved."""


class Prefetch:
    def __init__(self) -> None:
        self.limit = MAX_PREFETCH
        self.shares: list[Share] = []
        """In the order of their next turns."""

    @property
    def free(self) -> int:
        return max(self.limit - sum([share.held for share in self.shares]), 0)

    def admit(self, share: Share, count: int, backlog: int) -> int:
        """Return how many of a queue's delivered jobs have a slot."""
        taken = min(count, self.free)
        share.held += taken
        share.wanted, share.backlog = max(share.wanted - count, 0), backlog + count - taken
        if not share.wanted or not backlog:
            share.turn_end = 0
        if taken and share in self.shares:
            self.shares.remove(share)
            self.shares.append(share)
        self.distribute()
        return taken

    def distribute(self) -> None:
        now, free = time.monotonic(), self.free
        spare = free - sum([share.wanted for share in self.shares if share.turn_end > now])
        for share in self.shares:
            if len(self.shares) == 1:
                share.wanted = free
            elif share.turn_end > now:
                continue
            elif share.turn_end or not share.backlog:
                share.wanted, share.backlog, share.turn_end = min(free, 1), 0, 0
            else:
                share.wanted = max(min(spare, share.backlog), 0)
                share.turn_end, spare = now + TURN_TIME if share.wanted else 0, spare - share.wanted
            share.pull()
