"""Bounds the bytes that are on their way to the server, so that a renewal or a ping never waits long behind them."""

import asyncio

MIN_SIZE = 64 << 10
MAX_SIZE = 16 << 20
SMALL_MESSAGE = 4 << 10  # it says nothing about the link's rate, and delays no other message
TARGET_DELAY = 0.5


class Window:
    """Its size follows the bytes that the link carries in TARGET_DELAY."""

    def __init__(self) -> None:
        self._turn, self._freed = asyncio.Lock(), asyncio.Event()
        self._waiting = 0
        self.reset()

    def reset(self, round_trip: float = 0) -> None:
        """Forget the messages and the rate of the previous connection."""
        self.size, self.in_flight = MIN_SIZE, 0
        self._target = TARGET_DELAY + 2 * min(round_trip, 1)
        self._freed.set()

    @property
    def message_size(self) -> int:
        """The size up to which entries are coalesced."""
        return self.size // 2

    async def wait_for_room(self) -> bool:
        """Wait in line, and report whether there was one. The caller must send its message without yielding to the loop."""
        if not self._waiting and self.in_flight <= self.message_size:
            return False
        self._waiting += 1
        try:
            async with self._turn:
                while self.in_flight > self.message_size:
                    self._freed.clear()
                    await self._freed.wait()
        finally:
            self._waiting -= 1
        return True

    def add(self, size: int) -> int:
        """Count a message that is written, and return the bytes in flight."""
        self.in_flight += size
        return self.in_flight

    def remove(self, size: int, ahead: int, elapsed: float) -> None:
        """Count the arrival of a message, for which `add` returned `ahead`."""
        self.in_flight -= size
        self._freed.set()
        if ahead > SMALL_MESSAGE:
            fit = int(ahead * self._target / max(elapsed, 1e-6))
            new = max(self.size, min(fit, 8 * ahead)) if elapsed <= self._target else min(self.size, fit)
            self.size = min(max(new, MIN_SIZE), MAX_SIZE)
