"""The two kinds of queues that a channel consumes. The loop of `_io` fills them, and kombu's thread empties them."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import functools
import math
from collections import deque
from collections.abc import Callable

from nats.aio.msg import Msg
from nats.aio.subscription import Subscription

from .. import _io
from .._connection import Connection, Unavailable, finishes
from .._endpoint import Endpoint
from .._io import log
from .._leases import RETURN, Lease, LeaseLoop
from . import _messages
from ._messages import Fields

MAX_BUFFERED = 100_000

Delivery = tuple[Fields, Callable[[bytes], None]]
"""A message, and the function that takes its outcome."""


class Feed:
    """The leased jobs of a job queue. Each lease is renewed until it has an outcome."""

    def __init__(self, endpoint: Endpoint, wake: Callable[[], None]) -> None:
        self.held: set[Lease] = set()
        self._name, self._wake = endpoint.name, wake
        self._waiting: deque[Lease] = deque()
        self.leases = LeaseLoop(endpoint, self._receive, self._report, concurrency=0)
        self.ended = _io.submit(self.leases.run())
        self.ended.add_done_callback(lambda _: wake())

    def take(self) -> Delivery | None:
        if self.ended.done():
            self.ended.result()  # raises an error such as a denied permission
        while self._waiting:
            lease = self._waiting.popleft()
            if lease.cause:
                self._finish(lease, RETURN)
                continue
            try:
                return _messages.from_job(lease), functools.partial(self._finish, lease)
            except ValueError as error:
                log.error("job %d (%s) becomes a dead letter: %s", lease.seq, lease.subject, error)
                self._finish(lease, f"+TERM {error}".encode())
        return None

    def cancel(self) -> None:
        """Stop pulling. The jobs that were taken keep their leases."""

        async def stop() -> None:
            self.leases.stop(math.inf)
            while self._waiting:
                self._finish(self._waiting.popleft(), RETURN)

        _io.call(stop())

    def close(self) -> None:
        """Return the jobs that have no outcome, and wait for the server's confirmation."""
        _io.loop().call_soon_threadsafe(self.leases.stop, 0)
        concurrent.futures.wait([self.ended])

    def _receive(self, leases: list[Lease]) -> None:
        self.held.update(leases)
        self._waiting.extend(leases)
        self._wake()

    def _finish(self, lease: Lease, outcome: bytes) -> None:
        if lease.cause:
            log.warning("job %d (%s): %s", lease.seq, lease.subject, lease.cause.value)
        self.held.discard(lease)
        self.leases.finish(lease, outcome)
        self.leases.wake()

    def _report(self, error: Exception) -> None:
        log.error("consumer of %s: %s", self._name, error)


class Mailbox:
    """A temporary queue in this process, for remote control, events, broadcasts and replies. Nothing is stored."""

    def __init__(self, connection: Connection, name: str, *, auto_delete: bool) -> None:
        self.name, self.auto_delete = name, auto_delete
        self.consumers: dict[str, Callable[[], None]] = {}
        """The function that wakes each consumer, by its tag."""
        self.waiting: deque[bytes] = deque(maxlen=MAX_BUFFERED)
        self._connection = connection
        self._subjects: dict[str, Subscription | None] = {}
        self._generation = connection.generation
        self._subscribing = asyncio.Lock()
        self._warned = False

    def take(self) -> Delivery | None:
        while True:
            try:
                payload = self.waiting.popleft()
                return _messages.decode(payload), functools.partial(self._finish, payload)
            except IndexError:
                return None
            except ValueError as error:
                log.warning("a message for %s is dropped: %s", self.name, error)

    async def bind(self, subject: str) -> None:
        self._subjects.setdefault(subject, None)
        await self.subscribe()

    async def subscribe(self) -> None:
        """Make the subscriptions that the current connection lacks."""
        async with self._subscribing:
            if self._generation != self._connection.generation:
                self._generation, self._subjects = self._connection.generation, dict.fromkeys(self._subjects)
            with contextlib.suppress(Unavailable):  # the next connect repeats the call
                for subject in [subject for subject, subscription in self._subjects.items() if not subscription]:
                    self._subjects[subject] = await self._connection.subscribe(subject, self._receive)

    async def unbind(self, subject: str | None = None) -> None:
        """End one subscription, or all."""
        for name in [subject] if subject else list(self._subjects):
            if subscription := self._subjects.pop(name, None):
                await finishes(subscription.unsubscribe(), 1)

    async def _receive(self, message: Msg) -> None:
        if len(self.waiting) == MAX_BUFFERED and not self._warned:
            self._warned = True
            log.warning("%s has %d unread messages, and drops the oldest", self.name, MAX_BUFFERED)
        self.waiting.append(message.data)
        self._wake()

    def _finish(self, payload: bytes, outcome: bytes) -> None:
        if not outcome.startswith((b"+ACK", b"+TERM")):
            self.waiting.appendleft(payload)
            self._wake()

    def _wake(self) -> None:
        for wake in list(self.consumers.values()):
            wake()
