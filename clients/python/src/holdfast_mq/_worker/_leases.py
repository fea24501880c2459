"""Holds a worker's leases from delivery to confirmed outcome. It knows nothing of tasks, and runs on the loop of `_io`."""

import asyncio
import math
from collections import deque
from collections.abc import Callable
from typing import Protocol

from .._runtime import _clock as time
from .._runtime import _io
from .._runtime._io import log
from .._transport import _wire
from .._transport._connection import Connection
from .._transport._endings import (
    CAN_TRUNCATE,
    TRUNCATED,
    UNREAD,
    describe_job,
    describe_lost_result,
    join_success,
    log_unread,
    split_success,
)
from .._transport._endpoint import Endpoint, Handlers, Layout
from .._transport._lease import CANCELLED, LEASE_LOST, NO_HISTORY, RETURN, Cause, Delivery, Lease
from .._transport._replies import AGAIN, TOO_LARGE, Replies, Reply
from .._transport._results import NOT_STORED, too_large
from .._workflow._holds import HOLD
from .._workflow._parking import evict_worker
from ..errors import HoldfastError, InvalidError
from ._ahead import Lookahead
from ._freezes import Freezes
from ._health import Health, Obstacle
from ._pulls import Pulls

TICK = 0.1
ELECTION_TIME = 15.0  # how long a job runs without renewals while a server answers pings
STOP_TIME = 15.0  # how long a handler may take to return after it was told to stop
KEEP_TIME = 60.0  # how much longer an abandoned handler keeps its lease, if others wait for it
UNWIND_TIME = 2.0  # the same after the grace period of a shutdown
CONFIRM_TIME = 10.0  # how long a shutdown waits for the server to confirm outcomes
STALL_TIME = 25.0  # how long the connection's thread may miss its ticks
MIN_ABANDONED_LIMIT = 10

# After these causes, the ack of an abandoned handler can still finish its job. A purge arrives as a cancel.
LATE_SUCCESS_CAUSES = (Cause.CANCELLED, Cause.LOST, Cause.NOT_RENEWED)

BLOCKED = b"X-Holdfast-Blocked: true\r\n"
UNSTARTED = b"X-Holdfast-Unstarted: true\r\n"
RENEW_FIRST = "X-Holdfast-Renew-First"


class Runner(Protocol):
    """The side that runs handlers, if it can be unable to use a free slot."""

    def capacity(self) -> int:
        """Return how many more jobs it could start."""

    def check(self, now: float) -> str | None:
        """Do the work of a tick, and return the cause for which it needs a restart, if any."""


class LeaseLoop:
    """Pulls jobs for free slots and passes them to `start`, which must not block. Each needs one call of `finish`."""

    parks_handlers = True

    def __init__(
        self,
        endpoint: Endpoint,
        start: Callable[[list[Lease]], None],
        report: Callable[[Exception], None],
        *,
        concurrency: int,
        name: str | None = None,
        service: str | None = None,
        handlers: Handlers | None = None,
        runner: Runner | None = None,
        lease_ahead: bool = False,
    ) -> None:
        self.concurrency, self._runner = concurrency, runner
        self.grace_end = math.inf
        self.unfinished = False
        """Whether handlers still ran at the end of the shutdown's grace period, including abandoned ones."""
        self._connection, self._start, self._report = endpoint.connection, start, report
        name = _wire.check_text("a worker's name", name or self._connection.settings.worker_name())
        name = name.encode()[:255].decode(errors="ignore")
        self._ahead, self._may_lease_ahead = Lookahead(self._return_unstarted), lease_ahead
        self._replies = Replies(self._connection, name, self.fail, self._ahead.note_round_trip)
        self._task_of = endpoint.task_of
        self._pulls = Pulls(
            endpoint,
            lambda: endpoint.declare(service, handlers),
            name,
            self._demand,
            self._deliver,
            self._ahead.pause,
            report,
            self.fail,
            handlers.versions if handlers else {},
        )
        self._running: set[Lease] = set()  # those that use a slot
        self._held: set[Lease] = set()  # those that are renewed, until their outcome is confirmed
        self._abandoned: set[Lease] = set()  # those whose handlers did not stop, and still run
        self._kept: dict[Lease, tuple[float, bytes]] = {}  # those of them that are still held, with the time of their nak
        self._stuck, self._unconfirmed = Obstacle(endpoint.name), Obstacle(endpoint.name)
        self._renewing_since = math.inf  # the time of the first renewal since the server's last answer
        self._ticked, self._freezes = math.inf, Freezes()
        self._queue, self._was_ready = endpoint.name, True
        self._unanswered = 0
        self._finished: deque[tuple[Lease, bytes, bytes]] = deque()
        self._flush_due = False
        self._stopping = asyncio.Event()
        self._error: HoldfastError | None = None
        self._pinging: asyncio.Task[None] | None = None
        self._warned_of_history = False

    @property
    def health(self) -> Health:
        """Any thread may read it, like the other properties."""
        if self._error:
            dead: str | None = f"the worker was stopped by an error: {self._error}"
        elif self.stopping:
            return Health("the worker is stopping")
        elif self.stalled:
            dead = "the thread of the worker's connection is blocked"
        else:
            dead = self._stuck.cause
        return Health(dead or self._pulls.problem or self._unconfirmed.cause, dead)

    @property
    def stopping(self) -> bool:
        return self._stopping.is_set()

    @property
    def stuck(self) -> str | None:
        """Why handlers that do not return keep the worker from taking jobs."""
        return self._stuck.cause

    @property
    def stalled(self) -> bool:
        return time.monotonic() - self._ticked > STALL_TIME

    @property
    def idle(self) -> bool:
        return not self._running and not self._ahead.waiting and not self._unanswered

    @property
    def keeps_leases(self) -> bool:
        """Whether a shutdown would wait for abandoned handlers."""
        return bool(self._kept)

    @property
    def full(self) -> bool:
        return len(self._running) >= self.concurrency

    @property
    def abandoned(self) -> int:
        return len(self._abandoned)

    @property
    def clogged(self) -> bool:
        """Whether the abandoned handlers that are past their timeouts reach the limit by themselves."""
        now = time.monotonic()
        return sum(now >= lease.deadline for lease in self._abandoned.copy()) >= max(self.concurrency, MIN_ABANDONED_LIMIT)

    @property
    def layout(self) -> Layout | None:
        return self._pulls.layout

    async def run(self) -> None:
        """Work until `stop`, and shut down. Raise an error that waiting does not cure, such as a denied permission."""
        timer = _io.spawn(self._keep_time())
        try:
            await self._stopping.wait()
            self._ahead.return_all()
            await self._pulls.close()
            self._wake_parked()
            if self._running and 0 < (left := self.grace_end - time.monotonic()) < math.inf:
                _io.log.info("shutting down: waiting up to %.0f s for running jobs (%d)", left, len(self._running))
            await _until(lambda: not (self._running or self._kept) or time.monotonic() >= self.grace_end)
            self.unfinished = bool(self._running or self._abandoned)
            if self._running:
                _io.log.info("shutting down: returning unfinished jobs (%d) to the queue", len(self._running))
            for lease in list(self._running):
                lease.stop(Cause.SHUTDOWN)
            await _until(lambda: not self._running, UNWIND_TIME)
            self._replies.send([self._end(lease, RETURN) for lease in self._running if lease.outcome is None])
            self._release_kept(list(self._kept))
            self._wake_parked()
            await _until(lambda: not self._unanswered, 1 if self._error else CONFIRM_TIME)
            if self._unanswered:
                self._report(HoldfastError(f"{self._unanswered} outcomes were not confirmed; those jobs may run again"))
        finally:
            timer.cancel()
            self._ticked = math.inf
            self._replies.close()
        if self._error:
            raise self._error

    def stop(self, grace: float) -> None:
        """Stop pulling, and return the jobs that still run after `grace` seconds."""
        self.grace_end = min(self.grace_end, time.monotonic() + grace)
        self._stopping.set()

    def may_start(self, lease: Lease) -> bool:
        """Report whether a lease is certain to last until its first renewal. Any thread may call it.

        Otherwise other workers may have finished the job, and the next jobs of its key.
        """
        if self._freezes.since(lease.pulled):
            return False
        # A pull that leases ahead never waits, so its leases began right after it was sent.
        return not (lease.is_ahead and (layout := self.layout) and time.monotonic() - lease.pulled >= layout.ack_wait / 2)

    def finish(self, lease: Lease, body: bytes, headers: bytes = b"") -> None:
        """Record a handler's outcome, from any thread. The next `wake` sends it and frees the slot."""
        self._finished.append((lease, body, headers))

    def wake(self) -> None:
        """Have the recorded outcomes sent, from any thread."""
        if self._finished and not self._flush_due:
            self._flush_due = True
            self._connection.loop.call_soon_threadsafe(self.flush)

    async def ask(self, lease: Lease, body: bytes, headers: bytes = b"") -> bytes:
        """Send a reply for a running job, and return the server's answer."""
        answer: asyncio.Future[bytes] = self._connection.loop.create_future()
        self._replies.send([(lease.pack(body, headers), _resolve, answer)])
        if headers.startswith(HOLD.encode()):  # the waiting jobs would reach the same upstream
            self._ahead.return_all()
        return await answer

    def release(self, lease: Lease) -> None:
        """Note that a reply has suspended the job, which then needs no renewal and no outcome."""
        lease.outcome = lease.outcome or b""
        self._held.discard(lease)

    def give_back(self, leases: list[Lease]) -> None:
        """Return jobs without using an attempt, and free their slots without waiting for `finish`."""
        # The header excuses a return that arrives after the timeout. A job that was told to stop has no such excuse.
        open_ = [lease for lease in leases if lease.outcome is None]
        self._replies.send([self._end(lease, RETURN, b"" if lease.revoked else BLOCKED) for lease in open_])
        self._running.difference_update(leases)
        for lease in leases:
            lease.stop(Cause.BLOCKED)

    def fail(self, error: HoldfastError, grace: float = 0) -> None:
        """Shut down, and have `run` raise the error."""
        self._error = self._error or error
        self.stop(grace)

    @property
    def max_attempts(self) -> int:
        """The queue's limit, as in `Layout`."""
        return layout.max_attempts if (layout := self._pulls.layout) else 0

    @property
    def stores_output(self) -> bool:
        return layout.history if (layout := self._pulls.layout) else False

    @property
    def connection(self) -> Connection:
        return self._connection

    @property
    def _takes_jobs(self) -> bool:
        return not self._stopping.is_set() and not self._stuck.cause

    def _free_slots(self) -> int:
        return max(self.concurrency - len(self._running), 0) if self._takes_jobs else 0

    def _within_capacity(self, jobs: int) -> int:
        return min(jobs, self._runner.capacity()) if self._runner else jobs

    def _demand(self) -> tuple[int, bool]:
        extra = self._ahead.extra_slots(self.concurrency) if self._may_lease_ahead else 0
        if not self._takes_jobs or self._unanswered > max(4 * (self.concurrency + extra), 256):
            return 0, False
        return self._within_capacity(self._free_slots() + extra) - len(self._ahead.waiting), extra > 0

    def _deliver(self, jobs: list[Delivery], ahead: bool = False, pulled: float = -math.inf) -> None:
        if not self._replies.subject:
            self._replies.subject = jobs[0][1].rsplit(b".", 5)[0].decode() + ".many"
        now = time.monotonic()
        leases = [Lease(job, now) for job in jobs]
        for lease in leases:
            lease.pulled, lease.is_ahead = pulled, ahead
        self._ahead.note_delivery(leases[-1], self._pulls.job_size)
        if not self.may_start(leases[0]):
            self._ahead.pause()
            self._return_unstarted(leases)
        elif ahead and self._takes_jobs:
            self._ahead.add(leases)
            self._start_waiting()
        else:
            free = self._free_slots()
            self._return_unstarted(leases[free:])
            self._assign_slots(leases[:free])

    def _start_waiting(self) -> None:
        if self._ahead.waiting and (leases := self._ahead.take(self._within_capacity(self._free_slots()))):
            self._assign_slots(leases)

    def _assign_slots(self, leases: list[Lease]) -> None:
        now = time.monotonic()
        for lease in leases:
            lease.got_slot = now
        self._running.update(leases)
        self._held.update(leases)
        if last_attempts := [lease for lease in leases if RENEW_FIRST in lease.headers]:
            self._replies.send([(lease.pack(b"+WPI"), self._start_renewed, lease) for lease in last_attempts])
            leases = [lease for lease in leases if RENEW_FIRST not in lease.headers]
        self._start(leases)

    def _start_renewed(self, lease: Lease, answer: bytes) -> None:
        """Start a last attempt after its first renewal. The server repeats one whose lease expires without a renewal."""
        if not answer and lease.cause is None and lease.outcome is None:
            self._start([lease])
            return
        self._running.discard(lease)
        if lease.outcome is None:
            self._return_unstarted([lease])
        self._pulls.pull()

    def _wake_parked(self) -> None:
        """Leave the work of the parked handlers to other workers."""
        self._replies.send([self._end(lease, b"+WAKE 1") for lease in evict_worker(self)])

    def _return_unstarted(self, leases: list[Lease]) -> None:
        if leases:
            self._replies.send([self._end(lease, RETURN) for lease in leases])

    def flush(self) -> None:
        """Send the recorded outcomes, and fill the free slots."""
        self._flush_due = False
        now, replies = time.monotonic(), []
        for _ in range(len(self._finished)):
            lease, body, headers = self._finished.popleft()
            self._running.discard(lease)
            self._ahead.note_run(now - lease.got_slot)
            lease.on_stop = None
            is_late_success = False
            if lease.abandoned:
                self._abandoned.discard(lease)
                log.info("the abandoned handler of %s has returned", lease)
                is_late_success = lease.cause in LATE_SUCCESS_CAUSES and bool(split_success(body)[0])
            if is_late_success:
                self._kept.pop(lease, None)  # the ack takes the place of the nak
            elif lease in self._kept:
                self._release_kept([lease])
            if lease.outcome is None or is_late_success:
                replies.append(self._end(lease, body, headers))
        self._replies.send(replies)
        self._start_waiting()
        self._pulls.pull()

    def _end(self, lease: Lease, body: bytes, headers: bytes = b"") -> Reply:
        lease.outcome = body
        if not lease.started and body.startswith(b"+SNOOZE"):
            headers += UNSTARTED
        self._unanswered += 1
        return lease.pack(body, headers), self._ended, lease

    def _ended(self, lease: Lease, answer: bytes) -> None:
        self._unanswered -= 1
        if answer and (instead := self._correct(lease, answer)):
            self._replies.send([self._end(lease, *instead)])
        else:
            self._held.discard(lease)

    def _correct(self, lease: Lease, answer: bytes) -> tuple[bytes, bytes] | None:
        """Return the body and the headers to send in place of an outcome that the server did not accept."""
        outcome, job = lease.outcome or b"", str(lease)
        if answer in (LEASE_LOST, CANCELLED, AGAIN):  # also the answer to a repeat of an outcome that took effect
            return None
        if answer.startswith(UNREAD):
            log_unread(describe_job(lease.seq, self._task_of(lease.subject), self._queue), answer)
            return None
        bare, result = split_success(outcome)
        if answer == NO_HISTORY and result:
            if not self._warned_of_history:
                self._warned_of_history = True
                log.warning(
                    "the result of %s is dropped: its queue has no history; see `holdfast queue edit --history`", job
                )
            return bare, b""
        if answer == TOO_LARGE and result and lease.output:
            lease.output = None
            return outcome, CAN_TRUNCATE  # a large outcome has no lines, but even their empty header takes space
        if answer.startswith(TOO_LARGE) and result and not result.startswith(NOT_STORED):
            log.warning("%s %s", job, describe_lost_result(too_large(result)))
            return join_success(bare, too_large(result)), TRUNCATED
        text = f"the server answered {answer.decode(errors='replace')!r} to {outcome[:40].decode(errors='replace')!r}"
        self._report(InvalidError(f"{job}: {text}"))
        return None if outcome.startswith(b"-NAK InvalidError: the server") else (f"-NAK InvalidError: {text}".encode(), b"")

    async def _keep_time(self) -> None:
        try:
            while True:
                self._tick(time.monotonic())
                await asyncio.sleep(TICK)
        except Exception as error:
            log.exception("the worker's timer failed")
            self.fail(HoldfastError(f"leases can no longer be renewed: {error!r}"))

    def _tick(self, now: float) -> None:
        self._ticked = now
        if self._finished:
            self.flush()
        layout = self.layout
        self._freezes.tick(layout.ack_wait if layout else 0)  # the first pull may precede the next tick
        if layout:
            self._enforce_timeouts(now, layout.ack_wait)
            self._renew(now, min(layout.ack_wait / 3, 5))
            self._guard(now, layout.ack_wait)
        stuck = self._runner.check(now) if self._runner else None
        if self.abandoned >= (limit := max(self.concurrency, MIN_ABANDONED_LIMIT)):
            stuck = stuck or f"the limit of {limit} abandoned handlers that still run is reached"
        self._stuck.set(stuck)
        if not self._held:
            self._renewing_since = math.inf
        silent = now - self._renewing_since > ELECTION_TIME
        self._unconfirmed.set("the server confirms no renewals; the queue may have no leader" if silent else None)
        self._pulls.tick(now)
        ready = not self.health.unready
        if ready and not self._was_ready:
            log.info("worker of %s is ready again", self._queue)
        if layout or self._connection.unreachable or self._pulls.obstructed:  # an ordinary start is no recovery
            self._was_ready = ready

    def _enforce_timeouts(self, now: float, ack_wait: float) -> None:
        for lease in [lease for lease in self._running if now >= lease.deadline or lease.revoked]:
            if now >= lease.deadline:
                lease.stop(Cause.TIMEOUT)
            if lease.revoked:
                since, cause = lease.revoked
                # With a short ack_wait, the server would end the lease just before the nak that explains it.
                lease_ends = lease.is_near_timeout(now - max(ack_wait, STOP_TIME))
                if lease_ends or now >= since + STOP_TIME:
                    self._abandon(lease, cause, now)
        if self._kept:
            self._release_kept([lease for lease, (until, _) in self._kept.items() if now >= until])

    def _abandon(self, lease: Lease, cause: Cause, now: float) -> None:
        lease.abandoned = True
        self._running.discard(lease)
        self._abandoned.add(lease)
        kind, event = (TimeoutError, "the job timed out") if cause is Cause.TIMEOUT else (HoldfastError, cause.value)
        text = f"{event}{lease.timeout_detail}, and its handler did not stop within {STOP_TIME:.0f} s"
        self._report(kind(f"{lease}: {text}; the handler is abandoned, and its slot is free"))
        keep_time = KEEP_TIME if _is_awaited(lease, cause) else 0
        self._kept[lease] = now + keep_time, f"-NAK {kind.__name__}: {text}".encode()

    def _release_kept(self, leases: list[Lease]) -> None:
        naks = [(lease, self._kept.pop(lease)[1]) for lease in leases]
        self._replies.send([self._end(lease, nak) for lease, nak in naks if lease.outcome is None])

    def _renew(self, now: float, every: float) -> None:
        due = [
            lease
            for lease in self._held
            if lease.progress != lease.progress_sent
            or now - lease.renewal_sent >= (every if lease.renewed >= lease.renewal_sent else min(every, 1)) - TICK
        ]
        for lease in due:
            lease.renewal_sent, lease.progress_sent = now, lease.progress
            self._renewing_since = min(self._renewing_since, now)
        self._replies.send_once([(lease.pack(b"+WPI"), self._renewed, (lease, now)) for lease in due])

    def _renewed(self, renewal: tuple[Lease, float], answer: bytes) -> None:
        lease, sent = renewal
        self._renewing_since = math.inf
        if not answer:
            lease.renewed = max(lease.renewed, sent)
        elif lease.outcome is None and answer == CANCELLED:
            lease.stop(Cause.CANCELLED)
        elif lease.outcome is None and answer == LEASE_LOST:
            if lease.is_near_timeout(now := time.monotonic()) and lease.deadline - now < STOP_TIME:
                return  # the server extends the lease past its timeout, so the handler gets all of its own
            if lease.cause is None:
                self._pulls.recheck()  # ack_wait may have been lowered
            lease.stop(Cause.LOST)

    def _guard(self, now: float, ack_wait: float) -> None:
        """Stop handlers before their leases can end without renewals, but allow for an election."""
        limit = ack_wait - min(ack_wait / 3, 10)
        overdue = [(lease, lease.renewed) for lease in self._held if now - lease.renewed > limit and lease.cause is None]
        for lease, renewed in overdue:
            if now - renewed > ELECTION_TIME:
                lease.stop(Cause.NOT_RENEWED)

        async def stop_unless_reachable() -> None:
            if not await self._connection.ping(max(ack_wait / 4, 1)):
                for lease, renewed in overdue:
                    if lease.renewed == renewed:
                        lease.stop(Cause.NOT_RENEWED)

        if overdue and (self._pinging is None or self._pinging.done()):
            self._pinging = _io.spawn(stop_unless_reachable())


def _is_awaited(lease: Lease, cause: Cause) -> bool:
    """Report whether the key's next job, the failure task, an erase or a restore may wait for the end of the lease."""
    return cause is Cause.CANCELLED or (cause is Cause.TIMEOUT and "Holdfast-Key" in lease.headers)


def _resolve(future: asyncio.Future[bytes], answer: bytes) -> None:
    if not future.done():
        future.set_result(answer)


async def _until(condition: Callable[[], bool], timeout: float = math.inf) -> None:
    deadline = time.monotonic() + timeout
    while not condition() and time.monotonic() < deadline:
        await asyncio.sleep(0.01)
