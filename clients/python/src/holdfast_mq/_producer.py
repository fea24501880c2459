"""Stores jobs once, in coalesced messages. It runs on the loop of `_io`."""

from __future__ import annotations

import asyncio
import itertools
import secrets
import time
from collections import deque
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from . import _endpoint, _io, _wire
from ._connection import NoResponders, Unavailable, backoff
from ._endpoint import TENANT, Endpoint, parse_reply, try_timeout
from .errors import HoldfastError, InvalidError, NoQueueError, PermissionDeniedError, UnconfirmedError

MAX_IN_FLIGHT = 4  # messages per subject; further jobs gather meanwhile
DEADLINE_SPREAD = 1.0  # jobs share a message, and so a deadline, only if their own deadlines are this close
MAX_WAVE_BYTES = 8 << 20
UNSENT = "the job was not sent, because the server did not confirm an earlier job of the same call"


class Outgoing(NamedTuple):
    task: str
    headers: dict[str, str]
    payload: bytes


class Stored(NamedTuple):
    seq: int
    duplicate: bool


Outcome = Stored | HoldfastError


class _Entry(NamedTuple):
    data: bytes
    deadline: float
    outcome: asyncio.Future[Outcome]
    previous: asyncio.Future[Outcome] | None  # of the call's previous job with the same key

    def end(self, outcome: Outcome) -> None:
        if not self.outcome.done():
            self.outcome.set_result(outcome)


@dataclass
class _Lane:
    waiting: deque[_Entry] = field(default_factory=deque)
    senders: int = 0


class Producer:
    def __init__(self, endpoint: Endpoint) -> None:
        self.endpoint = endpoint
        self._lanes: dict[str, _Lane] = {}
        self._queue_exists = False

    async def enqueue(self, jobs: Sequence[Outgoing], retry_for: float = 0) -> list[Outcome]:
        """Return one outcome per job. Cancelling the call drops the jobs that are not in a message yet."""
        outcomes: dict[int, Outcome] = {}
        for wave in _waves(jobs):
            pending: dict[int, asyncio.Future[Outcome]] = {}
            latest: dict[tuple[str | None, str], asyncio.Future[Outcome]] = {}
            deadline = time.monotonic() + (retry_for or _endpoint.RETRY_FOR)
            try:
                for i in wave:
                    try:
                        key = _key(jobs[i].headers)
                        pending[i] = await self._add(jobs[i], deadline, latest.get(key) if key else None)
                        if key:
                            latest[key] = pending[i]
                    except InvalidError as error:
                        outcomes[i] = error
                    except HoldfastError as error:  # the queue's layout is not known, which affects all that follow
                        outcomes.update((j, error) for j in wave if j not in outcomes)
                        break
                for i, future in pending.items():
                    outcomes[i] = await future
            finally:
                for future in pending.values():
                    future.cancel()
            if any(isinstance(outcomes[i], UnconfirmedError) for i in wave):
                break
        return [outcomes.get(i) or UnconfirmedError(UNSENT) for i in range(len(jobs))]

    async def _add(
        self, job: Outgoing, deadline: float, previous: asyncio.Future[Outcome] | None
    ) -> asyncio.Future[Outcome]:
        subject, headers = await self.endpoint.route(job.task, job.headers)
        data = _wire.pack(_wire.encode_headers(headers), job.payload)
        entry = _Entry(data, deadline, self.endpoint.connection.loop.create_future(), previous)
        lane = self._lanes.get(subject) or self._lanes.setdefault(subject, _Lane())
        if lane.senders < MAX_IN_FLIGHT and len(lane.waiting) % _wire.MAX_ENTRIES == 0:
            lane.senders += 1
            _io.spawn(self._drain(subject, lane))
        lane.waiting.append(entry)
        return entry.outcome

    async def _drain(self, subject: str, lane: _Lane) -> None:
        connection = self.endpoint.connection
        while lane.waiting:
            first = lane.waiting[0]
            try:
                await connection.ready(first.deadline - time.monotonic())
            except (Unavailable, HoldfastError) as error:
                if isinstance(error, Unavailable) and time.monotonic() < first.deadline:
                    await asyncio.sleep(backoff(0))
                    continue
                while lane.waiting and lane.waiting[0].deadline <= first.deadline:
                    lane.waiting.popleft().end(error if isinstance(error, HoldfastError) else _unconfirmed(subject, error))
                continue
            entries = _take(lane.waiting, connection.max_payload - _wire.MESSAGE_OVERHEAD)
            if not entries:
                break  # any job that is left waits for the message of another sender
            try:
                await self._store(subject, entries)
            except Exception as error:
                for entry in entries:
                    entry.end(error if isinstance(error, HoldfastError) else _unconfirmed(subject, error))
        lane.senders -= 1
        if not lane.senders:
            del self._lanes[subject]

    async def _store(self, subject: str, entries: list[_Entry]) -> None:
        """Send jobs until each is stored or rejected."""
        for tries in itertools.count():
            entries = [entry for entry in entries if not entry.outcome.done()]
            if not entries or (reply := await self._send(subject, entries)) is None:
                return
            duplicates = set(reply.get("duplicates") or ())
            errors = {error["index"]: self.endpoint.error(error) for error in reply.get("errors") or ()}
            again = None
            for i, (entry, seq) in enumerate(zip(entries, reply["seqs"], strict=True)):
                if isinstance(error := errors.get(i), Unavailable):
                    again = error
                else:
                    entry.end(error or Stored(seq, i in duplicates))
            if again:
                await _pause(tries, entries[-1].deadline, again)

    async def _send(self, subject: str, entries: list[_Entry]) -> dict[str, Any] | None:
        """Repeat one message until it is answered. Return None if it should not be repeated for a cancelled caller."""
        connection, deadline = self.endpoint.connection, entries[-1].deadline
        body = b"".join([entry.data for entry in entries])
        headers = {_wire.COUNT: str(len(entries)), "Nats-Msg-Id": secrets.token_urlsafe(16)}
        denied = None
        for tries in itertools.count():
            try:
                await connection.ready(deadline - time.monotonic())
                if all(entry.outcome.done() for entry in entries):
                    break
                reply = parse_reply((await connection.request(subject, body, try_timeout(tries, deadline), headers)).data)
                if "error" in reply:
                    raise self.endpoint.error(reply["error"])
                if "seqs" not in reply:
                    raise NoQueueError(
                        f"the stream that takes {subject} is not a job queue; see `holdfast queue add --help`"
                    )
                self._queue_exists = True
                return reply
            except Unavailable as problem:
                # A subscriber to the subject suppresses "no responders", so a missing queue may also cause a timeout.
                untaken = isinstance(problem, NoResponders)
                if not denied and (untaken or (not self._queue_exists and tries == 1)):
                    denied = await self._declare(subject, deadline, problem)
                # To a user who may only publish, an election looks like a missing queue until the time is up.
                await _pause(tries, deadline, denied if denied and untaken and not self._queue_exists else problem)
        return None

    async def _declare(self, subject: str, deadline: float, problem: Unavailable) -> NoQueueError | None:
        """Create the queue. Return an error if this user may not."""
        name = self.endpoint.name
        try:
            layout = await self.endpoint.declare(deadline=deadline)
        except UnconfirmedError:
            raise problem from None
        except PermissionDeniedError as error:
            remedy = f"create the queue with `holdfast queue add {name}`"
            return NoQueueError(f"no queue takes {subject}: {remedy}. Declaring it failed: {error}")
        if not any(_wire.matches(pattern, subject) for pattern in layout.subjects):
            if subject.count(".") < (self.endpoint.tenant_token or 0):
                raise NoQueueError(f"{name} does not take {subject}: give the job a tenant")
            subjects = ",".join([*layout.subjects, f"{name.lower()}.>"])
            raise NoQueueError(f"{name} does not take {subject}: run `holdfast queue edit {name} --subjects '{subjects}'`")
        return None


async def _pause(tries: int, deadline: float, problem: Exception) -> None:
    await asyncio.sleep(min(backoff(tries), deadline - time.monotonic()))
    if time.monotonic() >= deadline:
        raise problem


def _unconfirmed(subject: str, problem: Exception) -> UnconfirmedError:
    return UnconfirmedError(f"the server did not confirm a job on {subject} ({problem}); it may be stored")


def _take(waiting: deque[_Entry], limit: int) -> list[_Entry]:
    """Remove and return the jobs of the next message."""
    entries: list[_Entry] = []
    taken: set[asyncio.Future[Outcome]] = set()
    room = limit
    while waiting and len(entries) < _wire.MAX_ENTRIES:
        size, previous = len(waiting[0].data), waiting[0].previous
        if size > limit:
            waiting.popleft().end(InvalidError(f"the job has {size} bytes, but the server's max_payload allows {limit}"))
        elif entries and (size > room or waiting[0].deadline > entries[0].deadline + DEADLINE_SPREAD):
            break
        elif previous and previous not in taken and not previous.done():
            break  # the server keeps a key in order only within one message
        elif previous and previous.done() and not previous.cancelled() and isinstance(previous.result(), UnconfirmedError):
            waiting.popleft().end(UnconfirmedError(UNSENT))
        else:
            entries.append(waiting.popleft())
            taken.add(entries[-1].outcome)
            room -= size
    return entries


def _key(headers: dict[str, str]) -> tuple[str | None, str] | None:
    return (headers.get(TENANT), headers["Holdfast-Key"]) if "Holdfast-Key" in headers else None


def _waves(jobs: Sequence[Outgoing]) -> Iterator[range]:
    """Split a call into parts that are stored one after the other, each within a time limit of its own.

    A part ends when it is large, or before a job that must follow one that may travel in another subject's message.
    """
    start = size = 0
    tasks: dict[tuple[str | None, str], str] = {}
    batches: set[str] = set()
    for i, (task, headers, payload) in enumerate(jobs):
        key, after = _key(headers), headers.get("Holdfast-After")
        follows = (key and tasks.get(key, task) != task) or (after and not batches.isdisjoint(after.split(",")))
        if follows or size > MAX_WAVE_BYTES or i - start == MAX_IN_FLIGHT * _wire.MAX_ENTRIES:
            yield range(start, i)
            start, size, tasks, batches = i, 0, {}, set()
        size += len(payload)
        if key:
            tasks[key] = task
        if joined := headers.get("Holdfast-Batch"):
            batches.update(joined.split(","))
    yield range(start, len(jobs))
