"""The two kinds of queues that a channel consumes. The loop of `_io` fills them, and kombu's thread empties them."""

import asyncio
import concurrent.futures
import contextlib
import math
from collections import deque
from collections.abc import Callable
from typing import NamedTuple, Protocol

from nats.aio.msg import Msg
from nats.aio.subscription import Subscription

from .._runtime import _io
from .._runtime._io import log
from .._transport._connection import Connection, Unavailable, finishes
from .._transport._endpoint import Endpoint, Handlers
from .._transport._lease import RETURN, Cause, Lease
from .._worker import _collisions
from .._worker._leases import CONFIRM_TIME, LeaseLoop
from . import _in_place, _messages, _retries
from ._messages import Fields
from ._prefetch import Prefetch, Share

MAX_BUFFERED = 100_000
CANCELLED_OUTCOME = b"X-Holdfast-Outcome: cancelled\r\n"

_STARTED = "started without acks_late"
_NOT_REPEATED = b"WorkerLostError: the worker was lost or stopped during the task; set task_acks_late to run it again"


class Receipt(Protocol):
    def finish(self, outcome: bytes, headers: bytes = b"") -> None:
        """Take the outcome of a message, from any thread."""


Delivery = tuple[Fields, Receipt]


class JobReceipt:
    def __init__(self, feed: Feed, lease: Lease) -> None:
        self._feed, self._lease, self._finished = feed, lease, False
        self._keeps_retry = self.has_returned = False
        lease.started = True  # from here on, Celery may start it at any time

    @property
    def cancelled(self) -> bool:
        return self._lease.cause is Cause.CANCELLED

    def place(self, *, acks_late: bool) -> _retries.Place | None:
        """Return None if the job ends as soon as its task starts."""
        if not acks_late and not self._feed.has_history:
            return None
        self._keeps_retry = self._feed.has_history and "Holdfast-Key" in self._lease.headers
        entries = _in_place.entries_of(self._lease) if self._keeps_retry else None
        cluster = self._feed.leases.connection.settings.url or ""
        return _retries.Place(cluster, self._lease.ack.decode(), self._feed.name, entries)

    def forbid_rerun(self) -> bool:
        """Mark the job as started, in place of an early acknowledgement. Return False if the job needs a real one."""
        if self._finished or not self._feed.has_history:
            return False
        self._lease.progress = self._lease.progress_sent = _STARTED
        _io.loop().call_soon_threadsafe(self._send_mark)
        return True

    def finish(self, outcome: bytes, headers: bytes = b"") -> None:
        if self._finished:
            return
        self._finished = True
        if self._keeps_retry and outcome.startswith((b"+ACK", b"+TERM")) and headers != CANCELLED_OUTCOME:
            self._feed.finish_or_restart(self._lease, (outcome, headers), has_returned=self.has_returned)
            return
        if self._lease.progress:
            self._lease.progress = self._lease.progress_sent = ""
        self._feed.finish(self._lease, outcome, headers)

    def _send_mark(self) -> None:
        if not self._finished:
            _io.spawn(self._feed.leases.ask(self._lease, b"+WPI"))


class Feed:
    """The leased jobs of a job queue. Each lease is renewed until it has an outcome."""

    def __init__(self, endpoint: Endpoint, prefetch: Prefetch, wake: Callable[[], None]) -> None:
        self.name, self._prefetch, self._wake = endpoint.name, prefetch, wake
        self._waiting: deque[Lease] = deque()
        self._held: set[Lease] = set()
        self._release_due = False
        self._finishing: set[concurrent.futures.Future[None]] = set()
        handlers = Handlers({})  # the server then delivers jobs with a journal too
        self.leases = LeaseLoop(
            endpoint, self._receive, self._report, concurrency=prefetch.limit, handlers=handlers, runner=self
        )
        self._share = Share(self.leases.flush)
        self.ended = _io.submit(self._run())
        self.ended.add_done_callback(lambda _: wake())

    @property
    def has_history(self) -> bool:
        return bool(self.leases.layout and self.leases.layout.history)

    def capacity(self) -> int:
        return self._share.wanted

    def check(self, now: float) -> None:
        self.leases.concurrency = self._prefetch.limit
        if self._prefetch.shares[:1] == [self._share]:  # one queue's timer is enough
            self._prefetch.distribute()

    def take(self) -> Delivery | None:
        if self.ended.done():
            self.ended.result()  # raises an error such as a denied permission
        while self._waiting:
            lease = self._waiting.popleft()
            if lease.cause:
                self.finish(lease, RETURN)
            elif lease.headers.get("Holdfast-Progress") == _STARTED:
                self.finish(lease, b"+TERM " + _NOT_REPEATED)
            else:
                try:
                    return _messages.from_job(lease), JobReceipt(self, lease)
                except ValueError as error:
                    self.finish(lease, self._reject_foreign(lease, error))
        return None

    def finish(self, lease: Lease, outcome: bytes, headers: bytes = b"") -> None:
        if lease.cause:
            log.warning("%s: %s", lease, lease.cause.value)
        self.leases.finish(lease, outcome, headers)
        self._held.discard(lease)
        if not self._release_due:
            self._release_due = True
            _io.loop().call_soon_threadsafe(self._release)

    def finish_or_restart(self, lease: Lease, outcome: _in_place.Outcome, *, has_returned: bool) -> None:
        async def finish() -> None:
            self.finish(lease, *await _in_place.after_run(self.leases, lease, outcome, has_returned=has_returned))

        self._finishing.add(future := _io.submit(finish()))
        future.add_done_callback(self._finishing.discard)

    def cancel(self) -> None:
        """Stop pulling. The jobs that were taken keep their leases."""

        async def stop() -> None:
            self.leases.stop(math.inf)
            self._prefetch.shares.remove(self._share)
            while self._waiting:
                self.finish(self._waiting.popleft(), RETURN)

        _io.call(stop())

    def close(self) -> None:
        """Return the jobs that have no outcome, and wait for the server's confirmation."""
        concurrent.futures.wait(self._finishing.copy(), CONFIRM_TIME)
        for lease in self._held.copy():
            self.finish(lease, b"+TERM " + _NOT_REPEATED if lease.progress else RETURN)
        _io.loop().call_soon_threadsafe(self.leases.stop, 0)
        concurrent.futures.wait([self.ended])

    async def _run(self) -> None:
        self._prefetch.shares.append(self._share)
        await self.leases.run()

    def _receive(self, leases: list[Lease]) -> None:
        if not leases:
            return
        taken = self._prefetch.admit(self._share, len(leases), backlog=int(leases[-1].ack.rpartition(b".")[2]))
        self._held.update(leases[:taken])
        for lease in leases[:taken]:
            if _in_place.JOURNAL in lease.headers:
                _io.spawn(self._resume(lease))
            else:
                self._waiting.append(lease)
        for lease in leases[taken:]:
            self.finish(lease, RETURN)
        self._wake()

    async def _resume(self, lease: Lease) -> None:
        outcome = await _in_place.before_run(self.leases, lease)
        if outcome or self.leases.stopping:
            self.finish(lease, outcome or RETURN)
        else:
            self._waiting.append(lease)
            self._wake()

    def _release(self) -> None:
        self._release_due = False
        self._share.held = len(self._held)
        self._prefetch.distribute()
        self.leases.flush()

    def _reject_foreign(self, lease: Lease, error: ValueError) -> bytes:
        if _collisions.is_library_job(lease.payload):
            return _collisions.put_off(self.name)
        log.error("%s becomes a dead letter: %s", lease, error)
        return f"+TERM {error}".encode()

    def _report(self, error: Exception) -> None:
        log.error("consumer of %s: %s", self.name, error)


class _MailReceipt(NamedTuple):
    mailbox: Mailbox
    payload: bytes

    def finish(self, outcome: bytes, headers: bytes = b"") -> None:
        if not outcome.startswith((b"+ACK", b"+TERM")):
            self.mailbox.put_back(self.payload)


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
                return _messages.decode(payload), _MailReceipt(self, payload)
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

    def put_back(self, payload: bytes) -> None:
        self.waiting.appendleft(payload)
        self._wake()

    def _wake(self) -> None:
        for wake in list(self.consumers.values()):
            wake()
