"""Sends a worker's replies in coalesced messages. It runs on the loop of `_io`."""

import asyncio
import re
from collections import deque
from collections.abc import Callable, Sequence
from typing import Any

from .._runtime import _clock as time
from .._runtime import _io
from ..errors import HoldfastError, InvalidError
from . import _wire
from ._connection import Connection, Unavailable, backoff
from ._window import SMALL_MESSAGE

MAX_IN_FLIGHT = 2  # further replies gather meanwhile
AGAIN = b"-ERR again"
TOO_LARGE = b"-ERR too large"
# A busy server may need up to 16 s for a large page of a journal or of results, and quick repeats keep it busy.
_PAGE_REQUEST, _REQUEST_SIZE = re.compile(rb"\+(READ|RESULTS) "), 300

Reply = tuple[bytes, Callable[[Any, bytes], None], Any]
"""The packed fields of a reply, the function that gets its answer, and that function's first argument."""


class Replies:
    """The replies to one consumer. `timed` gets the round trip of each message."""

    def __init__(
        self, connection: Connection, worker: str, fail: Callable[[HoldfastError], None], timed: Callable[[float], None]
    ) -> None:
        self.subject = ""
        self._connection, self._worker, self._fail, self._timed = connection, worker, fail, timed
        self._waiting: deque[Reply] = deque()
        self._senders = 0
        self._closed = False

    def send(self, replies: Sequence[Reply]) -> None:
        """Repeat each reply until it is answered."""
        self._waiting.extend(replies)
        if self._waiting and self._senders < MAX_IN_FLIGHT:
            self._senders += 1
            _io.spawn(self._drain())

    def send_once(self, replies: Sequence[Reply]) -> None:
        """Send replies now, also while others wait for their answers. Renewals use it."""
        waiting = deque(replies)
        while waiting:
            _io.spawn(self._exchange(self._take(waiting), 10))

    def close(self) -> None:
        """Stop repeating, and give the remaining replies the answer AGAIN."""
        self._closed = True

    async def _drain(self) -> None:
        failures = 0
        while self._waiting:
            replies = self._take(self._waiting)
            if self._closed:
                for _, answered, argument in replies:
                    answered(argument, AGAIN)
                continue
            if sum([len(reply[0]) for reply in replies]) > SMALL_MESSAGE:
                await self._connection.window.wait_for_room()
            reads_page = failures and any(_PAGE_REQUEST.search(reply[0][-_REQUEST_SIZE:]) for reply in replies)
            again = await self._exchange(replies, 2 ** min(1 + failures, 4) if reads_page else min(2 + failures, 5))
            self._waiting.extendleft(reversed(again))
            if again and len(again) == len(replies):
                await asyncio.sleep(backoff(failures))
                failures += 1
            else:
                failures = 0
        self._senders -= 1

    def _take(self, waiting: deque[Reply]) -> list[Reply]:
        room, limit = self._connection.message_size, self._connection.max_payload - _wire.MESSAGE_OVERHEAD
        replies: list[Reply] = []
        if len(waiting) <= _wire.MAX_ENTRIES and sum([len(reply[0]) for reply in waiting]) <= min(room, limit):
            replies.extend(waiting)
            waiting.clear()
        while waiting and len(replies) < _wire.MAX_ENTRIES:
            size = len(waiting[0][0])
            if size > limit:
                _, answered, argument = waiting.popleft()
                answered(argument, TOO_LARGE)
            elif replies and size > room:
                break
            else:
                replies.append(waiting.popleft())
                room -= size
        return replies

    async def _exchange(self, replies: list[Reply], timeout: float) -> list[Reply]:
        """Send one message, and return the replies whose outcome is not known."""
        if not replies:
            return replies
        headers = {_wire.COUNT: str(len(replies)), "Holdfast-Worker": self._worker}
        sent = time.monotonic()
        try:
            message = await self._connection.request(self.subject, b"".join([r[0] for r in replies]), timeout, headers)
        except Unavailable, InvalidError:  # the latter if max_payload has just been lowered
            return replies
        except HoldfastError as error:
            self._fail(error)
            return replies
        self._timed(time.monotonic() - sent)
        coalesced = message.headers and _wire.COUNT in message.headers
        answers = _wire.unpack(message.data) if coalesced else [message.data or AGAIN] * len(replies)
        again = []
        for reply, answer in zip(replies, answers, strict=True):
            if answer == AGAIN:
                again.append(reply)
            else:
                reply[1](reply[2], answer)
        return again
