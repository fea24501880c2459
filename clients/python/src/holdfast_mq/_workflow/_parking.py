"""Keeps the handlers that seemed busy when their jobs were suspended, so that they can finish their work without a slot."""

import asyncio
import contextlib
import os
from collections.abc import Callable

from .._runtime import _io
from .._transport._lease import Lease
from ._channel import Channel
from ._journal_link import JournalLink

PARK_TIME = 60.0
MAX_PARKED = 100

_spots: dict[tuple[object, int], Spot] = {}  # by queue and job


class Spot:
    """The place of one handler. It is made on the handler's loop, and any thread may end it."""

    def __init__(self, link: JournalLink) -> None:
        self.link, self._loop, self._ended = link, asyncio.get_running_loop(), asyncio.Event()
        self.has_slot = True

    async def wait(self, free_slot: Callable[[], None]) -> None:
        """Wait until `end`, or for at most PARK_TIME. The handler keeps its slot if too many others have freed theirs."""
        with _io.lock():
            self.has_slot = sum(not spot.has_slot for spot in _spots.values()) >= MAX_PARKED
            _spots[self.link.key] = self
        if not self.has_slot:
            free_slot()
        timer = _io.call_later(self._loop, PARK_TIME, self._ended.set)
        try:
            await self._ended.wait()
        finally:
            timer.cancel()
            with _io.lock():
                if _spots.get(self.link.key) is self:
                    del _spots[self.link.key]

    def end(self) -> None:
        with contextlib.suppress(RuntimeError):  # the application has closed its loop
            self._loop.call_soon_threadsafe(self._ended.set)


def evict_job(link: JournalLink) -> None:
    """End the parking of an earlier run of this job."""
    if spot := _spots.get(link.key):
        spot.end()


def evict_worker(channel: Channel) -> list[Lease]:
    """End the parking of a worker's handlers, and return their leases."""
    with _io.lock():
        spots = [_spots.pop(key) for key, spot in list(_spots.items()) if spot.link.channel is channel]
    for spot in spots:
        spot.end()
    return [spot.link.lease for spot in spots]


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_spots.clear)
