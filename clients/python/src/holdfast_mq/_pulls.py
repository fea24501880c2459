"""Keeps pulls open for a worker's free slots. It runs on the loop of `_io`."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from nats.aio.msg import Msg
from nats.aio.subscription import Subscription

from . import _io, _wire
from ._connection import Connection, Unavailable, finishes, publish_denied, status
from ._endpoint import Endpoint, Layout
from .errors import HoldfastError, UnconfirmedError

EXPIRY = 30.0
EXPIRY_MARGIN = 2.0

Delivery = tuple[str, bytes, dict[str, str], bytes]
"""A job's subject, ack subject, headers and payload."""


@dataclass
class _Pull:
    left: int
    deadline: float


@dataclass
class Pulls:
    endpoint: Endpoint
    declare: Callable[[], Awaitable[Layout]]
    worker: str
    free_slots: Callable[[], int]
    deliver: Callable[[list[Delivery]], None]
    report: Callable[[Exception], None]
    fail: Callable[[HoldfastError], None]

    def __post_init__(self) -> None:
        self.layout: Layout | None = None
        self._connection: Connection = self.endpoint.connection
        self._open: dict[str, _Pull] = {}
        self._tokens = itertools.count()
        self._inbox = self._subject = ""
        self._subscription: Subscription | None = None
        self._generation = -1
        self._declared = False
        self._resume = 0.0
        self._attaching: asyncio.Task[None] | None = None
        self._closed = False
        self._connection.on_denied.add(self._denied)

    @property
    def attached(self) -> bool:
        """Whether the consumer is believed to exist, and its jobs can arrive."""
        connection = self._connection
        return self._declared and not self._closed and self._generation == connection.generation and connection.connected

    def recheck(self, pause: float = 0) -> None:
        """Declare the queue again before the next pull, since it may have been deleted or edited."""
        self._declared = False
        self._resume = max(self._resume, time.monotonic() + pause)

    def tick(self, now: float) -> None:
        for inbox in [inbox for inbox, pull in self._open.items() if now > pull.deadline]:
            del self._open[inbox]
            self.recheck()
        if self.attached:
            self.pull()
        elif not self._closed and now >= self._resume and (self._attaching is None or self._attaching.done()):
            self._attaching = _io.spawn(self._attach())

    def pull(self) -> None:
        """Ask for more jobs once that would at least double the number that is asked for."""
        layout = self.layout
        while layout and self.attached:
            asked = sum([pull.left for pull in self._open.values()])
            batch = self.free_slots() - asked
            if batch <= 0 or batch < asked:
                return
            batch, expiry = min(batch, layout.max_batch or batch), min(EXPIRY, layout.max_expires or EXPIRY)
            inbox = f"{self._inbox}.{next(self._tokens)}"
            self._open[inbox] = _Pull(batch, time.monotonic() + expiry + EXPIRY_MARGIN)
            request = {
                "batch": batch,
                "expires": int(expiry * 1e9),
                "holdfast_coalesce": True,
                "holdfast_worker": self.worker,
            }
            _io.spawn(self._publish(json.dumps(request).encode(), inbox))

    async def close(self) -> None:
        """Stop pulling, and deliver the jobs that were on their way."""
        self._closed = True
        self._connection.on_denied.discard(self._denied)
        if self._attaching:
            self._attaching.cancel()
        if self._subscription and self._generation == self._connection.generation:
            await finishes(self._connection.unsubscribe(self._subscription), 2)

    async def _attach(self) -> None:
        try:
            layout = await self.declare()
            if self._generation != self._connection.generation:
                self._open.clear()
                generation, self._inbox = self._connection.generation, self._connection.new_inbox()
                self._subscription = await self._connection.subscribe(f"{self._inbox}.*", self._receive)
                self._generation = generation
        except (Unavailable, UnconfirmedError) as error:
            self.report(UnconfirmedError(f"the queue {self.endpoint.name} is not available; retrying: {error}"))
            self.recheck(0.5)
        except HoldfastError as error:
            if self.layout and not self._connection.connected:  # the credentials worked before, and may again
                self.report(error)
                self.recheck(5)
            else:
                self.fail(error)
        else:
            self.layout, self._declared = layout, True
            self._subject = f"$JS.API.CONSUMER.MSG.NEXT.{self.endpoint.name}.{layout.consumer}"
            self.pull()

    async def _publish(self, request: bytes, inbox: str) -> None:
        with contextlib.suppress(Unavailable):  # the reconnect ends all pulls
            await self._connection.publish(self._subject, request, inbox)

    def _denied(self, lowered: str) -> None:
        if lowered == self._subject.lower():
            self.fail(publish_denied(self._subject))

    async def _receive(self, message: Msg) -> None:
        if message.reply:
            jobs = [(message.subject, message.reply.encode(), message.headers or {}, message.data)]
        elif problem := status(message):
            self._ended(message.subject, problem)
            return
        else:
            fields = iter(_wire.unpack(message.data))
            jobs = [
                (subject.decode(errors="replace"), ack, _wire.decode_headers(headers), payload)
                for subject, ack, headers, payload in zip(fields, fields, fields, fields, strict=True)
            ]
        # An ordinary delivery has the job's subject, not the inbox, so it counts against the oldest pull.
        inbox = next(iter(self._open), "") if message.reply else message.subject
        if pull := self._open.get(inbox):
            pull.left -= len(jobs)
            if pull.left <= 0:
                del self._open[inbox]
        self.deliver(jobs)
        self.pull()

    def _ended(self, inbox: str, problem: str) -> None:
        self._open.pop(inbox, None)
        if problem in ("408 Request Timeout", "409 Leadership Change"):
            self.pull()
        elif problem.startswith(("503", "408", "409 Consumer Deleted", "409 Server Shutdown")):
            self.recheck(0.2)
        else:
            self.report(HoldfastError(f"the queue {self.endpoint.name} rejected a pull; retrying: {problem}"))
            self.recheck(2)
