"""Follows the requests on one socket, and tells a slow link from a dead one. It runs on the loop of `_io`.

A request has *arrived* when the server has answered it, a later request or a later ping. Its timeout starts only then,
so a request that is still on its way is never repeated.
"""

import asyncio
import math
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from ._window import Window

TICK = 0.1
IDLE_TIME = 3.0  # without a received byte, before a ping
MIN_SILENCE, MAX_SILENCE = 2.0, 5.0  # after a ping, before the socket is given up; a request's timeout chooses between them
WINDOW_TIME = 2.0  # further silence that each full window of bytes in flight explains
MAX_UPLOAD_TIME = 9.0


class Unavailable(Exception):
    """A request got no answer, and may be repeated."""


class NoReply(Unavailable):
    """A request timed out."""


@dataclass(slots=True)
class Request:
    subject: str
    size: int
    timeout: float
    answer: asyncio.Future[Any]
    written: float = 0
    ahead: int = 0
    arrived: float | None = None

    def fail(self, error: Exception) -> None:
        if not self.answer.done():
            self.answer.set_exception(error)


class Transit:
    """`send_ping` must write a ping behind all earlier messages. `give_up` gets the cause when the socket is dead."""

    def __init__(self, window: Window, send_ping: Callable[[], None], give_up: Callable[[str], None]) -> None:
        self._window, self._send_ping, self._give_up = window, send_ping, give_up
        self._loop = asyncio.get_running_loop()
        self.last_received = self._ticked = self._loop.time()
        """When the socket last read a byte, also in the middle of a message. Its reader sets it."""
        self.max_upload_time = MAX_UPLOAD_TIME
        self.interrupted_upload = False
        """Whether the socket was given up although a slow upload could explain its silence."""
        self._in_flight: deque[Request] = deque()
        self._ping: tuple[float, Request | None] | None = None  # its time, and the last request before it
        self._ponged = -math.inf  # the time of the last ping that was answered
        self._overdue: list[tuple[float, Request]] = []
        self._silence = 0.0
        self._idle, self._closed = True, False
        self._timer = self._loop.call_later(IDLE_TIME, self._tick)

    def close(self) -> None:
        self._closed = True
        self._timer.cancel()
        self._in_flight.clear()

    def written(self, request: Request) -> None:
        request.written, request.ahead = self._loop.time(), self._window.add(request.size)
        self._in_flight.append(request)
        self._watch()

    def arrived(self, last: Request) -> None:
        """Note that the server has read a request, and so all before it."""
        now = self._loop.time()
        while last.arrived is None and self._in_flight:
            request = self._in_flight.popleft()
            request.arrived = now
            self._window.remove(request.size, request.ahead, now - request.written)
            if not request.answer.done():
                self._start_timeout(request)

    def caught_up(self, moment: float) -> bool:
        """Report whether all that the server had sent by a moment has been read. If that is not known, find out."""
        if self._ponged < moment and not self._ping and not self._closed:
            self._ping, self._silence = (self._loop.time(), self._in_flight[-1] if self._in_flight else None), 0
            self._send_ping()
            self._watch()
        return self._ponged >= moment

    def pong(self) -> None:
        assert self._ping
        (self._ponged, last), self._ping = self._ping, None
        if last:
            self.arrived(last)
        overdue, self._overdue = self._overdue, []
        for due, request in overdue:
            self._expire(request, due)

    def _start_timeout(self, request: Request) -> None:
        timer = self._loop.call_later(request.timeout, lambda: self._expire(request, self._loop.time()))
        request.answer.add_done_callback(lambda _: timer.cancel())

    def _expire(self, request: Request, due: float) -> None:
        if self.caught_up(due):  # otherwise the answer may be behind a slow download
            request.fail(NoReply("no reply"))
        else:
            self._overdue.append((due, request))

    def _watch(self) -> None:
        if self._idle:
            self._timer.cancel()
            self._idle, self._ticked, self._timer = False, self._loop.time(), self._loop.call_later(TICK, self._tick)

    def _tick(self) -> None:
        now, self._idle = self._loop.time(), False
        # A late tick counts little, because this process may have been suspended or busy, and have read nothing yet.
        self._silence = min(self._silence + min(now - self._ticked, 3 * TICK), now - self.last_received)
        self._ticked = now
        if self._ping:
            self._check_silence()
        elif now - self.last_received >= IDLE_TIME or (self._in_flight and now - self._in_flight[0].written >= TICK / 2):
            self.caught_up(now)
        if not self._closed:
            self._idle = not self._ping and not self._in_flight
            pause = max(self.last_received + IDLE_TIME - now, TICK) if self._idle else TICK
            self._timer = self._loop.call_later(pause, self._tick)

    def _check_silence(self) -> None:
        upload_time = WINDOW_TIME * self._window.in_flight / self._window.size
        unexplained = self._silence - min(upload_time, self.max_upload_time)
        waiting = [*self._in_flight, *(request for _, request in self._overdue)]
        if unexplained >= max(min([MAX_SILENCE, *(request.timeout for request in waiting)]), MIN_SILENCE):
            self.interrupted_upload = upload_time > self.max_upload_time
            self._give_up(f"the server has not answered a ping for {self._silence:.0f} s")
        for request in waiting:  # a timeout below MIN_SILENCE is the rest of its caller's time, so no repeat follows
            if request.timeout <= min(unexplained, self._ticked - request.written):
                request.fail(NoReply("no reply"))
