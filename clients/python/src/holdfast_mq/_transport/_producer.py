"""Stores jobs once, in coalesced messages. Its coroutines run on the loop of `_io`."""

import asyncio
import contextlib
import copy
import itertools
import math
import secrets
from collections import deque
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from .._codec._marks import MARK
from .._runtime import _clock as time
from .._runtime import _io
from ..errors import HoldfastError, InvalidError, NoQueueError, PermissionDeniedError, UnconfirmedError
from . import _wire
from ._connection import NoResponders, Unavailable, backoff, extra_time
from ._direct import PATIENCE
from ._endpoint import NO_TENANT, TENANT, Endpoint, parse_reply, try_timeout
from ._transit import NoReply
lazy from ._session import LimitLowered

MAX_IN_FLIGHT = 4  # messages per subject; further jobs gather meanwhile
DEADLINE_SPREAD = 1.0  # jobs share a message, and so a deadline, only if their own deadlines are this close
MAX_WAVE_BYTES = 8 << 20
REPEAT_WINDOW = 100.0  # the server recognizes a repeated message for two minutes
MESSAGE_TOO_LARGE = 10054
UNSET_FIELDS = "Holdfast-Unset-Fields"
"""Has a cluster that is too old for marked fields reject a message."""
NO_STREAM = 10059
NOT_STORED = "the job was not stored: "
UNSENT = "the server did not confirm an earlier job of the same call"


class Outgoing(NamedTuple):
    task: str
    headers: dict[str, str]
    payload: bytes


class Stored(NamedTuple):
    seq: int
    duplicate: bool
    queue_id: str = ""


Outcome = Stored | HoldfastError


class _Entry(NamedTuple):
    data: bytes
    started: float
    timeout: float
    outcome: asyncio.Future[Outcome]
    previous: asyncio.Future[Outcome] | None  # of the call's previous job with the same key

    def end(self, outcome: Outcome) -> None:
        if not self.outcome.done():
            self.outcome.set_result(outcome)


@dataclass
class _Lane:
    """The jobs that can share a message."""

    subject: str
    has_tenant: bool
    waiting: deque[_Entry] = field(default_factory=deque)
    senders: int = 0
    progressed: float = -math.inf
    """When the server last stored a message, or the lane last got its turn on a busy link."""
    stalled: bool = False
    """Whether a try has failed since the last stored message. Waiting behind repeats is no progress."""

    def deadline(self, entry: _Entry) -> float:
        return max(entry.started, self.progressed) + entry.timeout

    def fail_until(self, deadline: float, problem: Exception) -> None:
        error = _not_stored(problem)
        while self.waiting and self.deadline(self.waiting[0]) <= deadline:
            self.waiting.popleft().end(error)


@dataclass
class _Message:
    entries: list[_Entry]
    deadline: float
    unanswered: int = 0
    """How many tries may have stored it."""
    first_try: tuple[str, float] | None = None
    """The message's ID and the time, if its caller has sent it without getting a reply."""


class _Split(Exception):
    """A message is too large, and none of its jobs is stored."""


class Producer:
    def __init__(self, endpoint: Endpoint) -> None:
        self.endpoint = endpoint
        self._lanes: dict[tuple[str, bool], _Lane] = {}
        self._queue_exists = False
        self._needs_no_tenant = False  # set once the queue has stored a job that had NO_TENANT
        self._node_limit = MAX_WAVE_BYTES  # lowered if the node takes less than the server in front of it

    async def enqueue(self, jobs: Sequence[Outgoing], retry_for: float = 0) -> list[Outcome]:
        """Return one outcome per job. Cancelling the call drops the jobs that are not in a message yet."""
        outcomes: dict[int, Outcome] = {}
        timeout = retry_for or self.endpoint.connection.settings.timeout
        for wave in _waves(jobs):
            pending: dict[int, asyncio.Future[Outcome]] = {}
            latest: dict[tuple[str | None, str], asyncio.Future[Outcome]] = {}
            started = time.monotonic()
            try:
                for i in wave:
                    try:
                        key = _key(jobs[i].headers)
                        pending[i] = await self._add(jobs[i], started, timeout, latest.get(key) if key else None)
                        if key:
                            latest[key] = pending[i]
                    except InvalidError as error:
                        outcomes[i] = _not_stored(error)
                    except HoldfastError as error:  # the queue's layout is not known, which affects all that follow
                        outcomes.update((j, _not_stored(error)) for j in wave if j not in outcomes)
                        break
                for i, future in pending.items():
                    outcomes[i] = await future
            finally:
                for future in pending.values():
                    future.cancel()
            if any(isinstance(outcomes[i], UnconfirmedError) for i in wave):
                break
        return [outcomes.get(i) or _not_stored(Unavailable(UNSENT)) for i in range(len(jobs))]

    def enqueue_directly(self, job: Outgoing, retry_for: float = 0) -> Outcome | None:
        """Store a job from the calling thread, which blocks. Return None if it is not stored, and needs `enqueue`."""
        endpoint, connection = self.endpoint, self.endpoint.connection
        timeout, direct = retry_for or connection.settings.timeout, connection.direct
        if not direct or self._lanes or timeout < 2 * PATIENCE:
            return None
        if not (self._needs_no_tenant or endpoint.tenant_token) or not endpoint.knows_route(job.headers):
            return None
        try:
            subject, headers = endpoint.known_route(job.task, job.headers)
            data = _wire.pack(_wire.encode_headers(headers), endpoint.storable(job.payload))
        except InvalidError:
            return None
        if len(data) > min(connection.message_size, self._node_limit):
            return None
        message_id, started = _new_id(), time.monotonic()
        marked = f"{UNSET_FIELDS}: true\r\n" if MARK in data else ""
        try:
            reply = direct.request(subject, data, f"{_wire.COUNT}: 1\r\nNats-Msg-Id: {message_id}\r\n{marked}".encode())
            return None if reply is None else self._read_direct_reply(parse_reply(reply))
        except Unavailable, NoQueueError:
            return _io.call(self._repeat(subject, data, message_id, started, timeout))

    def _read_direct_reply(self, reply: dict[str, Any]) -> Stored | None:
        """Return None for a rejection, which `enqueue` then reports, or raise Unavailable if the job may be stored."""
        if error := reply.get("error") or next(iter(reply.get("errors") or ()), None):
            if isinstance(problem := self.endpoint.error(error), Unavailable):
                raise problem
            return None
        if "seqs" not in reply:
            raise Unavailable("the reply is not from a job queue")
        return Stored(reply["seqs"][0], bool(reply.get("duplicates")), reply.get("queue_id", ""))

    async def _repeat(self, subject: str, data: bytes, message_id: str, started: float, timeout: float) -> Outcome:
        """Take over a message that its caller has sent. It keeps its ID, so the server stores it once."""
        entry = _Entry(data, started, timeout, self.endpoint.connection.loop.create_future(), None)
        lane = _Lane(subject, bool(self.endpoint.tenant_token))
        try:
            await self._store(lane, _Message([entry], lane.deadline(entry), unanswered=1, first_try=(message_id, started)))
        except Exception as problem:
            return _unconfirmed(subject, problem)
        return entry.outcome.result()

    async def _add(
        self, job: Outgoing, started: float, timeout: float, previous: asyncio.Future[Outcome] | None
    ) -> asyncio.Future[Outcome]:
        subject, headers = await self.endpoint.route(job.task, job.headers)
        data = _wire.pack(_wire.encode_headers(headers), job.payload)
        entry = _Entry(data, started, timeout + extra_time(data), self.endpoint.connection.loop.create_future(), previous)
        key = subject, bool(self.endpoint.tenant_token)
        lane = self._lanes.get(key) or self._lanes.setdefault(key, _Lane(*key))
        if lane.senders < MAX_IN_FLIGHT and len(lane.waiting) % _wire.MAX_ENTRIES == 0:
            lane.senders += 1
            _io.spawn(self._drain(lane))
        lane.waiting.append(entry)
        return entry.outcome

    async def _drain(self, lane: _Lane) -> None:
        connection = self.endpoint.connection
        while await self._wait_for_turn(lane):
            room = min(connection.message_size, self._node_limit)
            entries = _take(lane.waiting, room, connection.max_payload - _wire.MESSAGE_OVERHEAD)
            if not entries:
                break  # any job that is left waits for the message of another sender
            message = _Message(entries, lane.deadline(entries[-1]))
            try:
                await self._store(lane, message)
            except _Split:
                lane.waiting.extendleft(reversed(message.entries))
            except Exception as problem:
                error = _unconfirmed(lane.subject, problem) if message.unanswered else _not_stored(problem)
                for entry in entries:
                    entry.end(error)
                lane.fail_until(time.monotonic(), problem)
        lane.senders -= 1
        if not lane.senders:
            del self._lanes[lane.subject, lane.has_tenant]

    async def _wait_for_turn(self, lane: _Lane) -> bool:
        """Wait until a message can be sent, and fail the jobs whose time ends first. Return False if none is left."""
        while lane.waiting:
            deadline = lane.deadline(lane.waiting[0])
            try:
                if await self._wait_for_link(deadline) and not lane.stalled:
                    lane.progressed = time.monotonic()
                return True
            except (Unavailable, HoldfastError) as problem:
                if isinstance(problem, Unavailable) and time.monotonic() < deadline:
                    await asyncio.sleep(backoff(0))
                else:
                    lane.fail_until(deadline, problem)
        return False

    async def _wait_for_link(self, deadline: float) -> bool:
        """Wait for a connection with room for a message. Report whether other messages had to arrive first."""
        connection = self.endpoint.connection
        await connection.ready(deadline - time.monotonic())
        if (waited := await connection.window.wait_for_room()) and not connection.connected:
            raise Unavailable(f"no connection: {connection.problem}")
        return waited

    async def _store(self, lane: _Lane, message: _Message) -> None:
        """Send jobs until each is stored or rejected."""
        for tries in itertools.count():
            message.entries = [entry for entry in message.entries if not entry.outcome.done()]
            if not message.entries or (reply := await self._send(lane, message, has_turn=not tries)) is None:
                return
            duplicates = set(reply.get("duplicates") or ())
            errors = {error["index"]: self.endpoint.error(error) for error in reply.get("errors") or ()}
            again = None
            for i, (entry, seq) in enumerate(zip(message.entries, reply["seqs"], strict=True)):
                if isinstance(error := errors.get(i), Unavailable):
                    again = error
                elif error:
                    error.not_stored = True
                    entry.end(error)
                else:
                    entry.end(Stored(seq, i in duplicates, reply.get("queue_id", "")))
            if len(errors) + len(duplicates) < len(message.entries) and not lane.has_tenant:
                self._needs_no_tenant = True
            lane.stalled = bool(again)
            if not again:
                lane.progressed = time.monotonic()
                return
            await _pause(tries, message.deadline, again)

    async def _send(self, lane: _Lane, message: _Message, *, has_turn: bool) -> dict[str, Any] | None:
        """Repeat one message until it is answered. Return None if it should not be repeated for a cancelled caller."""
        body = b"".join([entry.data for entry in message.entries])
        first_try, message.first_try = message.first_try, None
        message_id, first_sent = first_try or (_new_id(), time.monotonic())
        headers = {_wire.COUNT: str(len(message.entries)), "Nats-Msg-Id": message_id}
        if not lane.has_tenant and not self._needs_no_tenant:
            headers |= NO_TENANT
        denied, violations = None, 0
        unanswered_before = 0 if first_try else message.unanswered
        for tries in itertools.count():
            try:
                if (tries or first_try or not has_turn) and await self._wait_for_link(message.deadline):
                    message.deadline = lane.deadline(message.entries[-1])
                if message.unanswered == unanswered_before:
                    first_sent = time.monotonic()
                elif time.monotonic() - first_sent > REPEAT_WINDOW:
                    raise UnconfirmedError("a repeat after this long could store it twice")
                if all(entry.outcome.done() for entry in message.entries):
                    break
                if len(body) + _wire.MESSAGE_OVERHEAD > self.endpoint.connection.max_payload:
                    # Parts would have new IDs, so the server would not recognize them as repeats.
                    raise _Split if message.unanswered <= violations else UnconfirmedError("max_payload has been lowered")
                return await self._request(lane.subject, message, body, headers, try_timeout(tries, message.deadline))
            except Unavailable as problem:
                lane.stalled, untaken = True, isinstance(problem, NoResponders)
                violations += isinstance(problem, LimitLowered)
                if untaken and not denied:
                    denied = await self._declare(lane.subject, message.deadline, problem)
                elif isinstance(problem, NoReply) and not denied and (tries or not self._queue_exists):
                    # A subscriber to the subject suppresses "no responders", so a missing queue may also cause a timeout.
                    harmless = (NoReply, HoldfastError) if self._queue_exists else (NoReply,)
                    with contextlib.suppress(*harmless):
                        denied = await self._declare(lane.subject, min(message.deadline, time.monotonic() + 1), problem)
                # To a user who may only publish, an election looks like a missing queue until the time is up.
                await _pause(tries, message.deadline, denied if denied and untaken and not self._queue_exists else problem)
        return None

    async def _request(
        self, subject: str, message: _Message, body: bytes, headers: dict[str, str], timeout: float
    ) -> dict[str, Any]:
        if MARK in body and self.endpoint.stores_unset:
            headers = headers | {UNSET_FIELDS: "true"}
        elif MARK in body:
            body = _wire.pack(*map(self.endpoint.storable, _wire.unpack(body)))
        message.unanswered += 1
        try:
            reply = parse_reply((await self.endpoint.connection.request(subject, body, timeout, headers)).data)
        except NoResponders, PermissionDeniedError:
            message.unanswered -= 1
            raise
        if error := reply.get("error"):
            if UNSET_FIELDS in headers and UNSET_FIELDS in error.get("description", ""):
                self.endpoint.stores_unset = False
                message.unanswered -= 1
                del headers[UNSET_FIELDS]
                return await self._request(subject, message, body, headers, timeout)
            if error.get("err_code") == MESSAGE_TOO_LARGE and len(message.entries) > 1:
                self._node_limit = min(self._node_limit, len(body) // 2)
                raise _Split
            if error.get("err_code") == NO_STREAM:  # a moment later, the subjects of a deleted queue have no responders
                message.unanswered -= 1
                self._queue_exists = False
                raise NoResponders("the queue has just been deleted")
            if isinstance(problem := self.endpoint.error(error), HoldfastError):
                message.unanswered -= 1
            raise problem
        if "seqs" not in reply:
            raise NoQueueError(f"the stream that takes {subject} is not a job queue; see `holdfast queue add --help`")
        self._queue_exists = True
        self.endpoint.adopt_name(reply.get("stream", ""))
        return reply

    async def _declare(self, subject: str, deadline: float, problem: Unavailable) -> NoQueueError | None:
        """Create the queue. Return an error if this user may not."""
        name = self.endpoint.name
        try:
            layout = await self.endpoint.declare(deadline=deadline)
        except UnconfirmedError:
            raise problem from None
        except PermissionDeniedError as error:
            # A queue without a leader has no responders either, and only the denied request could tell the difference.
            cause = f"no queue answers on {subject}: {name} is missing or unavailable"
            remedy = f"check /readyz on the nodes, and if the queue is missing, run `holdfast queue add {name}`"
            return NoQueueError(f"{cause}; {remedy}. Declaring it failed: {error}")
        if not any(_wire.matches(pattern, subject) for pattern in layout.subjects):
            if subject.count(".") < (self.endpoint.tenant_token or 0):
                raise NoQueueError(f"{name} does not take {subject}: give the job a tenant")
            subjects = ",".join([*layout.subjects, f"{name.lower()}.>"])
            raise NoQueueError(f"{name} does not take {subject}: run `holdfast queue edit {name} --subjects '{subjects}'`")
        return None


def _new_id() -> str:
    return secrets.token_urlsafe(16)


async def _pause(tries: int, deadline: float, problem: Exception) -> None:
    await asyncio.sleep(min(backoff(tries), deadline - time.monotonic()))
    if time.monotonic() >= deadline:
        raise problem


def _unconfirmed(subject: str, problem: Exception) -> HoldfastError:
    return _failure(problem, f"the server did not confirm a job on {subject} ({problem}); it may be stored", False)


def _not_stored(problem: Exception) -> HoldfastError:
    return _failure(problem, f"{NOT_STORED}{problem}", True)


def _failure(problem: Exception, text: str, not_stored: bool) -> HoldfastError:
    error = copy.copy(problem) if isinstance(problem, HoldfastError) else UnconfirmedError()
    error.args, error.not_stored = (text,), not_stored
    return error


def _take(waiting: deque[_Entry], room: int, limit: int) -> list[_Entry]:
    """Remove and return the jobs of the next message: those that fit `room`, or one that fits `limit`."""
    entries: list[_Entry] = []
    taken: set[asyncio.Future[Outcome]] = set()
    while waiting and len(entries) < _wire.MAX_ENTRIES:
        data, started, timeout, _, previous = waiting[0]
        size = len(data)
        if size > limit:
            waiting.popleft().end(InvalidError(f"the job has {size} bytes, but the server's max_payload allows {limit}"))
        elif entries and (size > room or started > entries[0].started + DEADLINE_SPREAD or timeout != entries[0].timeout):
            break
        elif previous and previous not in taken and not previous.done():
            break  # the server keeps a key in order only within one message
        elif previous and previous.done() and not previous.cancelled() and isinstance(previous.result(), UnconfirmedError):
            waiting.popleft().end(_not_stored(Unavailable(UNSENT)))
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
