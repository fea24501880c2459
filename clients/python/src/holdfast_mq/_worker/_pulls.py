"""Keeps pulls open for a worker's free slots. It runs on the loop of `_io`."""

import asyncio
import contextlib
import functools
import itertools
import json
import math
import os
import secrets
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field

from nats.aio.msg import Msg
from nats.aio.subscription import Subscription

from .._runtime import _clock as time
from .._runtime import _io
from .._transport import _wire
from .._transport._connection import Connection, Unavailable, finishes, publish_denied, status
from .._transport._endpoint import COMPACT, Endpoint, Layout
from .._transport._lease import Delivery
from ..errors import HoldfastError, PermissionDeniedError, UnconfirmedError
from ._health import Obstacle

EXPIRY = 10.0  # its status is an idle worker's evidence that the queue has a leader
RECOVERY_EXPIRY = 1.0
EXPIRY_MARGIN = 2.0
FAILOVER_TIME = 5.0  # pulls may fail for this long without failing readiness
DECLARE_TIME = 15.0
MAX_BYTES = 2 << 20  # leases run during a download, and the answers to renewals wait behind it
NO_JOBS_AHEAD = "404 No Messages"


@functools.cache
def _process_number(pid: int) -> int:
    """Return the number that tells the server which jobs of different queues a crash ends together."""
    return secrets.randbits(52) + pid


@dataclass
class _Pull:
    left: int
    sent: float
    deadline: float
    ahead: bool


@dataclass
class Pulls:
    endpoint: Endpoint
    declare: Callable[[], Awaitable[Layout]]
    worker: str
    demand: Callable[[], tuple[int, bool]]
    """Returns how many jobs the worker takes, and whether some of them would wait for a slot."""
    deliver: Callable[[list[Delivery], bool, float], None]
    """Gets jobs, whether they may wait for a slot, and the time of their pull if that is known."""
    declined: Callable[[], None]
    """Called when the server has no more jobs that may wait."""
    report: Callable[[Exception], None]
    fail: Callable[[HoldfastError], None]
    versions: Mapping[str, int] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.layout: Layout | None = None
        self._connection: Connection = self.endpoint.connection
        self._open: dict[str, _Pull] = {}
        self._process = _process_number(os.getpid())
        self._tokens = itertools.count()
        self._inbox = self._subject = ""
        self._subscription: Subscription | None = None
        self._generation = -1
        self._first_created = ""
        self._declared = False
        self._resume = 0.0
        self._attaching: asyncio.Task[None] | None = None
        self._attach_started = self._answered = self._delivered = 0.0
        self._failing_since = math.inf
        self.job_size = 0
        """The mean of the last delivery."""
        self._max_bytes = MAX_BYTES
        self._obstacle = Obstacle(self.endpoint.name)
        self._closed = False
        self._connection.on_denied.add(self._denied)

    @property
    def attached(self) -> bool:
        """Whether the consumer is believed to exist, and its jobs can arrive."""
        connection = self._connection
        return self._declared and not self._closed and self._generation == connection.generation and connection.connected

    @property
    def problem(self) -> str | None:
        """Why no jobs can arrive. Any thread may read it."""
        if not self._connection.connected:
            return f"no connection: {self._connection.problem}"
        if self._generation != self._connection.generation:
            return self._obstacle.cause or f"the queue {self.endpoint.name} is not declared yet"
        return self._obstacle.cause

    @property
    def obstructed(self) -> bool:
        return self._obstacle.cause is not None

    def recheck(self, pause: float = 0) -> None:
        """Declare the queue again before the next pull, since it may have been deleted or edited."""
        self._declared = False
        self._resume = max(self._resume, time.monotonic() + pause)

    def tick(self, now: float) -> None:
        for inbox, pull in list(self._open.items()):
            if now > pull.deadline and self._connection.caught_up(pull.deadline):
                del self._open[inbox]
                if self._answered <= pull.sent and self.attached:
                    self._note_silence()
                self.recheck()
        if not self._connection.connected:
            self._failing_since = math.inf
        elif now - self._failing_since > FAILOVER_TIME and not self.obstructed:
            self._note_silence()
        if self.attached:
            self.pull()
            if not self._open:  # the worker is busy
                self._note_recovery()
        elif self._attaching and not self._attaching.done():
            if now - self._attach_started > DECLARE_TIME and self._connection.connected and not self._obstacle.cause:
                self._note_silence()
        elif not self._closed and now >= self._resume:
            self._attach_started, self._attaching = now, _io.spawn(self._attach())

    def pull(self) -> None:
        """Ask for more jobs once that would at least double the number that is asked for."""
        layout = self.layout
        while layout and self.attached:
            asked = sum([pull.left for pull in self._open.values()])
            wanted, ahead = self.demand()
            batch = wanted - asked
            if batch <= 0 or batch < asked:
                return
            if ahead and not all([pull.ahead for pull in self._open.values()]):
                return  # the jobs of an ordinary pull must find free slots
            now, expiry = time.monotonic(), RECOVERY_EXPIRY if self.obstructed or self._failing_since < math.inf else EXPIRY
            batch, expiry = min(batch, layout.max_batch or batch), min(expiry, layout.max_expires or expiry)
            inbox = f"{self._inbox}.{next(self._tokens)}"
            self._open[inbox] = _Pull(batch, now, now + expiry + EXPIRY_MARGIN, ahead)
            request = {
                "batch": batch,
                "expires": int(expiry * 1e9),
                "holdfast_coalesce": True,
                "holdfast_worker": self.worker,
                "holdfast_process": self._process,
                "holdfast_renews_first": True,
            }
            if ahead:
                request["holdfast_ahead"] = True
            if layout.max_attempts:
                request["holdfast_max_attempts"] = layout.max_attempts
            if layout.workflows:
                request["holdfast_workflows"] = True
            if self.versions:
                request["holdfast_versions"] = dict(self.versions)
            # A limit costs a status message per pull, so a backlog of small jobs goes without.
            if self._max_bytes and batch > 1 and (now - self._delivered > 1 or batch * self.job_size > MAX_BYTES // 4):
                request["max_bytes"] = self._max_bytes
            _io.spawn(self._publish(json.dumps(request, separators=COMPACT).encode(), inbox))

    async def close(self) -> None:
        """Stop pulling, and deliver the jobs that were on their way."""
        self._closed = True
        self._connection.on_denied.discard(self._denied)
        if self._attaching:
            self._attaching.cancel()
        if self._subscription and self._generation == self._connection.generation:
            await finishes(self._connection.unsubscribe(self._subscription), 2)

    def _warn_of_lost_setup(self, layout: Layout) -> None:
        """The worker sets nothing up again, because a schedule would keep a restore from replacing the empty queue."""
        self._first_created = self._first_created or layout.queue_created
        if not self.layout:
            return
        times = self._first_created, self.layout.queue_created, layout.queue_created
        if loss := self.endpoint.setup.describe_loss(*times, new_consumer=layout.new_consumer):
            _io.log.warning("queue %s: %s", self.endpoint.name, loss)

    async def _attach(self) -> None:
        try:
            layout = await self.declare()
            self._warn_of_lost_setup(layout)
            if self._generation != self._connection.generation:
                self._open.clear()
                # The server recognizes the worker by its inbox, so that stays the same.
                generation, self._inbox = self._connection.generation, self._inbox or self._connection.new_inbox()
                self._subscription = await self._connection.subscribe(f"{self._inbox}.*", self._receive)
                self._generation = generation
        except (Unavailable, UnconfirmedError) as error:
            state = "is not available" if self._connection.unreachable else "may have no leader"
            self._report_once(UnconfirmedError(f"the queue {self.endpoint.name} {state}; retrying: {error}"))
            self.recheck(0.5)
        except HoldfastError as error:
            final = self._connection.connected and isinstance(error, PermissionDeniedError)
            if self.layout and not final:  # the credentials and the queue worked before, and may again
                self._report_once(error)
                self.recheck(1)
            else:
                self.fail(error)
        else:
            self.layout, self._declared = layout, True
            self._subject = f"{self.endpoint.api}.CONSUMER.MSG.NEXT.{self.endpoint.name}.{layout.consumer}"
            self.pull()

    def _note_recovery(self) -> None:
        self._failing_since = math.inf
        self._obstacle.set(None)

    def _note_silence(self) -> None:
        self._obstacle.set(f"pulls of the queue {self.endpoint.name} are unanswered; it may have no leader")

    def _report_once(self, error: HoldfastError) -> None:
        self._obstacle.set(str(error), lambda: self.report(error))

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
            self._ended(message, problem)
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
        self._answered = self._delivered = time.monotonic()
        self.job_size = (len(message.data) + len((message.headers or {}).get("Holdfast-Checkpoint", ""))) // len(jobs)
        self._note_recovery()
        self.deliver(jobs, bool(pull and pull.ahead), pull.sent if pull else -math.inf)
        self.pull()

    def _ended(self, message: Msg, problem: str) -> None:
        self._open.pop(message.subject, None)
        if problem in (NO_JOBS_AHEAD, "408 Request Timeout", "409 Batch Completed", "409 Message Size Exceeds MaxBytes"):
            if problem == NO_JOBS_AHEAD:
                self.declined()
            if problem.endswith("MaxBytes") and (message.headers or {}).get("Nats-Pending-Bytes") == str(self._max_bytes):
                self._max_bytes *= 2  # a single job is larger
            self._answered = time.monotonic()
            self._note_recovery()
        elif problem.startswith("409 Exceeded MaxRequestMaxBytes"):
            self._max_bytes = 0
        elif problem.startswith(("503", "408", "409 Consumer Deleted", "409 Server Shutdown")):
            self._failing_since = min(self._failing_since, time.monotonic())
            self.recheck(0.2)
        elif problem != "409 Leadership Change":
            self._report_once(HoldfastError(f"the queue {self.endpoint.name} rejected a pull; retrying: {problem}"))
            self.recheck(2)
        self.pull()
