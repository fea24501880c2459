"""Holds the lines of one run until the server confirms them, and decides which reply carries them.

Any thread may add lines. The coroutines run on the loop of `_io`.
"""

import _thread
import asyncio
import base64
import contextvars
import json
import os
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple, Protocol

from .._runtime import _io
from ._replies import TOO_LARGE

OUTPUT = "X-Holdfast-Output"
GAP = b'{"type":"gap"}'

INTERVAL = 0.05
MAX_RUN_BYTES = 4 << 20
MAX_PROCESS_BYTES = 64 << 20
MIN_RUN_BYTES = 64 << 10  # a run may buffer this much even if others have used up the limit of the process
MAX_FLUSH = 256 << 10  # the size of a reply that has only lines
MAX_SHARED = 64 << 10  # the size of any other reply that has lines; every server accepts such a result
RESERVE = 2048  # for a message's subject, the progress and other headers

Send = Callable[[bytes], Awaitable[bytes]]
"""Sends a reply with this header, and returns its answer."""


class Scope(Protocol):
    ended: bool


class _Line(NamedTuple):
    json: bytes
    order: int
    """Counts all lines of the run, including dropped ones."""
    droppable: bool


class _Process:
    """The state that all buffers share."""

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        self.lock = _thread.RLock()  # which gevent leaves alone, so never wait while holding it
        self.size = 0


_process = _Process()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_process.reset)


def is_accepted(answer: bytes) -> bool:
    return not answer.startswith(b"-ERR") or answer == b"-ERR no signal"


class OutputBuffer:
    def __init__(self, loop: asyncio.AbstractEventLoop, max_payload: int, flush: Send) -> None:
        self.closed = False
        self._loop, self._max_payload, self._send_flush = loop, max_payload, flush
        self._flush_room = max(self._room(MAX_FLUSH), len(GAP) + 1)
        self._numbered: list[_Line] = []  # those that may have been sent, and so must keep their numbers
        self._at = 0  # the number of the first of them
        self._queued: deque[_Line] = deque()
        self._added = self._size = 0
        self._streaming = False  # it stays set after a rejected flush, so that lines then wait for a save or the outcome
        self._flushing = asyncio.Lock()

    def accepts(self, line: bytes) -> bool:
        """Report whether a reply can hold this line."""
        return len(line) < self._flush_room

    def add(self, line: bytes, *, scope: Scope | None = None, droppable: bool = True) -> bool:
        """Return False if older lines were dropped for this one. No thread can add to a scope behind its void."""
        with _process.lock:
            if self.closed or (scope and scope.ended):
                return True
            self._queued.append(_Line(line, self._added, droppable))
            self._added += 1
            self._count(len(line) + 1)
            fits = True
            while self._queued and self._size > (MIN_RUN_BYTES if _process.size > MAX_PROCESS_BYTES else MAX_RUN_BYTES):
                self._drop_oldest()
                fits = False
            was_streaming, self._streaming = self._streaming, True
        if not was_streaming:
            self._loop.call_soon_threadsafe(lambda: _io.spawn(self._stream()), context=contextvars.Context())
        return fits

    async def carry(self, reply_size: int, keep: Sequence[str], send: Send) -> bytes:
        """Send a save or a suspension, so that the server has all earlier lines by its commit."""
        if self.closed or not self._added:
            return await send(b"")
        reply_size += 2 * len(json.dumps(keep))
        await self.make_room(reply_size)
        header, end = self._header(self._room(MAX_SHARED, reply_size), keep)
        answer = await self._send(header, end, send)
        if answer == TOO_LARGE:
            answer = await send(b"")
            if is_accepted(answer):
                self.add(GAP)  # the steps were saved, but their lines were not kept
        return answer

    def fits(self, reply_size: int) -> bool:
        return self._size <= max(self._room(MAX_SHARED, reply_size), 0)

    async def make_room(self, reply_size: int) -> None:
        """Flush until the current lines fit beside a reply. Later lines do not prolong that."""
        end = self._added
        while not self.fits(reply_size) and self._oldest() < end:
            if not await self._flush():
                self._discard()

    def finish(self, reply_size: int) -> bytes:
        """Take no more lines, and return the header for the run's outcome. Lines that do not fit become a gap."""
        with _process.lock:
            self.closed = True
            if not self.fits(reply_size):
                self._discard()
            header = self._header(self._size, ())[0] if self._added else b""
            self._discard()
            return header

    def _room(self, limit: int, used: int = 0) -> int:
        """Return how much JSON fits into a reply, as base64."""
        return (min(limit, self._max_payload) - RESERVE - used) * 3 // 4

    def _count(self, size: int) -> None:
        self._size += size
        _process.size += size

    def _oldest(self) -> int:
        with _process.lock:
            lines = self._numbered or self._queued
            return lines[0].order if lines else self._added

    def _drop_oldest(self) -> None:
        line = self._queued.popleft()
        if not line.droppable:
            self._numbered.append(line)
        elif self._numbered and self._numbered[-1].json == GAP:
            self._count(-len(line.json) - 1)
        else:
            self._numbered.append(line._replace(json=GAP))
            self._count(len(GAP) - len(line.json))

    def _discard(self) -> None:
        """Forget all lines. The server reads their skipped numbers as a gap."""
        with _process.lock:
            self._at += len(self._numbered) + len(self._queued)
            self._numbered.clear()
            self._queued.clear()
            self._count(-self._size)

    def _header(self, room: int, keep: Sequence[str]) -> tuple[bytes, int]:
        """Return the header with the oldest lines that fit, and the number that follows them."""
        lines: list[bytes] = []
        with _process.lock:
            at = self._at
            while len(lines) < len(self._numbered) or self._queued:
                if len(lines) == len(self._numbered):
                    self._numbered.append(self._queued.popleft())
                line = self._numbered[len(lines)].json
                room -= len(line) + 1
                if room < 0:
                    break
                lines.append(line)
        value = b'{"at":%d,"keep":%b,"lines":[%b]}' % (at, json.dumps(keep).encode(), b",".join(lines))
        return b"%b: %b\r\n" % (OUTPUT.encode(), base64.b64encode(value)), at + len(lines)

    async def _send(self, header: bytes, end: int, send: Send) -> bytes:
        answer = await send(header)
        with _process.lock:
            if is_accepted(answer) and end > self._at:
                self._count(-sum(len(line.json) + 1 for line in self._numbered[: end - self._at]))
                del self._numbered[: end - self._at]
                self._at = end
        return answer

    async def _flush(self) -> bool:
        """Send the oldest lines by themselves, and report whether the server has accepted them."""
        async with self._flushing:
            with _process.lock:  # an empty header after `finish` would skip the lines of the outcome
                if not self._size:
                    return True
                header, end = self._header(self._flush_room, ())
            return is_accepted(await self._send(header, end, self._send_flush))

    async def _stream(self) -> None:
        while True:
            due = self._loop.time() + INTERVAL
            if not await self._flush() or self.closed:
                return
            if self._size < self._flush_room:
                await asyncio.sleep(due - self._loop.time())
            with _process.lock:
                if not self._size:
                    self._streaming = False
                    return
