"""Lets the waits for many jobs of a queue share requests. Everything runs on the loop of `_io`."""

import asyncio
import math
from collections.abc import Awaitable, Callable
from typing import Any

from .._runtime import _io
from ..errors import HoldfastError, UnconfirmedError
from ._origin import Origin
from ._wire import duration

POLL = 5.0  # the longest wait of one request, and so the delay after a leader fails without a word
MAX_ALONE = 16  # how many waits have a request of their own
JOBS_PER_REQUEST = 256
MANY_REQUESTS, LINGER = 64, 0.01  # with this many open requests, the next one collects waits for that time

Wait = tuple[int, "asyncio.Future[dict[str, Any]]"]


class Waits:
    def __init__(self, request: Callable[..., Awaitable[dict[str, Any]]]) -> None:
        self.alone = 0
        """The number of waits that have a request of their own."""
        self._request = request
        self._requests = 0
        self._unsent: dict[str, list[Wait]] = {}  # by queue ID

    @property
    def should_share(self) -> bool:
        return self.alone >= MAX_ALONE

    async def share(self, seq: int, timeout: float, queue_id: str = "") -> dict[str, Any]:
        """Return how a job has ended. Return `{}` after the timeout, or if the caller must send its own request."""
        loop = asyncio.get_running_loop()
        future: asyncio.Future[dict[str, Any]] = loop.create_future()
        timer = loop.call_later(timeout, _settle, future, {}) if timeout < math.inf else None
        self._add(queue_id, [(seq, future)])
        try:
            return await future
        finally:
            if timer:
                timer.cancel()

    def _add(self, queue_id: str, waits: list[Wait]) -> None:
        if not waits:
            return
        if not self._unsent:
            asyncio.get_running_loop().call_later(0 if self._requests < MANY_REQUESTS else LINGER, self._flush)
        self._unsent.setdefault(queue_id, []).extend(waits)

    def _flush(self) -> None:
        unsent, self._unsent = self._unsent, {}
        for queue_id, waits in unsent.items():
            for start in range(0, len(waits), JOBS_PER_REQUEST):
                self._requests += 1
                _io.spawn(self._ask(queue_id, waits[start : start + JOBS_PER_REQUEST]))

    async def _ask(self, queue_id: str, waits: list[Wait]) -> None:
        seqs = list(dict(waits))
        try:
            reply = await self._request(
                "INFO", {"seqs": seqs, "wait": duration(POLL)}, POLL, origin=Origin(queue_id, max(seqs))
            )
            ended = {outcome["for"]: outcome | {"queue_id": queue_id} for outcome in reply["outcomes"]}
        except UnconfirmedError:
            ended = {}
        except Exception as error:  # each caller gets it from a request of its own
            ended = {seq: {} for seq in seqs}
            if type(error) is HoldfastError:  # the client is closed, and such a request would connect it again
                for _, future in waits:
                    if not future.done():
                        future.set_exception(HoldfastError(*error.args))
        self._requests -= 1
        for seq, future in waits:
            if seq in ended:
                _settle(future, ended[seq])
        self._add(queue_id, [wait for wait in waits if not wait[1].done()])


def _settle(future: asyncio.Future[dict[str, Any]], outcome: dict[str, Any]) -> None:
    if not future.done():
        future.set_result(outcome)
