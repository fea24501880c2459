"""Reads and controls stored jobs."""

import asyncio
import base64
import contextlib
import math
import numbers
import secrets
from collections.abc import AsyncGenerator, Generator, Iterable
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Generic, TypeVar, cast

from . import _codec
from ._codec import Reader
from ._codec._changes import Guard
from ._follow import Follower
from ._runtime import _clock as time
from ._runtime import _io
from ._transcript import OutputEvent
from ._transport._endpoint import Endpoint
from ._transport._origin import ANY_QUEUE, Origin
from ._transport._producer import Stored
from ._transport._redrive import redrive_job, request_fields
from ._transport._results import cause_of_loss, failure, lost_result, result_of
from ._transport._waits import POLL, Waits
from ._transport._wire import Duration, duration, seconds
from ._worker._handler import calling_job
from ._workflow._journal import Journal
from .errors import (
    InvalidError,
    UnconfirmedError,
    UnknownJobError,
)
lazy from ._client import Queue

R_co = TypeVar("R_co", covariant=True)
ANY_TENANT: Any = ...
"""The default of a handle's `tenant`. None differs from it, because that is usually a missing value."""
_NO_WORKER = ("no_worker", "no_consumer")


@dataclass(frozen=True)
class Omitted:
    """Stands in an `Info` for a value that was too large for the server to keep or to report."""

    size: int
    """The length of its JSON in bytes."""


@dataclass(frozen=True)
class LimitWait:
    """The limit for which a job waits."""

    name: str
    value: str
    bound: str
    """What keeps the job from starting: paused, hold, max_running or rate."""
    setting: str | None = None
    """The value of the last two."""


@dataclass(frozen=True)
class Info:
    """The state of a job."""

    seq: int
    id: str | None
    subject: str
    state: str
    """One of blocked, waiting, delayed, ready and running; after the job's end, done, dead or cancelled."""
    args: Any
    """The arguments as plain JSON, or `Omitted`. Lists, and jobs that are done or cancelled, have only up to 4 KiB."""
    result: Any
    steps: dict[str, Any]
    """The steps of a workflow that are done, by name, with their values or `Omitted`."""
    priority: int
    tenant: str | None
    key: str | None
    attempts: int
    max_attempts: int | None
    errors: list[str]
    """Those of the last failed attempts, oldest first."""
    progress: str | None
    reason: str | None
    """Why the job died or was cancelled."""
    held_by: str | None
    """Why the job is not running, such as time, key, signal, hold, limit or no_worker."""
    waiting_for_signal: str | None
    worker: str | None
    published: datetime | None
    due: datetime | None
    """When a delayed or held job may run."""
    started: datetime | None
    ended: datetime | None
    unread: dict[str, int] = field(default_factory=dict)
    """How many messages of each topic the job has not received."""
    task: str = field(default="", compare=False)
    scheduled_at: datetime | None = None
    """The time of the schedule's firing that has enqueued the job."""
    steps_truncated: bool = False
    """Whether the record of a job that has ended lacks some of its steps."""
    result_error: str | None = None
    """Why the result of a job that is done was not stored. `result` is then None."""
    labels: dict[str, str] = field(default_factory=dict)
    limit: LimitWait | None = None
    """It is set if `held_by` is "limit"."""

    def __setstate__(self, state: dict[str, Any]) -> None:
        vars(self).update({"unread": {}, "labels": {}} | state)  # older pickles lack them


def _lacks_data(reply: dict[str, Any]) -> bool:
    return bool(len(base64.b64decode(reply.get("data") or "")) < reply.get("size", 0))


def to_info(reply: dict[str, Any], endpoint: Endpoint | None = None) -> Info:
    def value(name: str) -> Any:
        data = base64.b64decode(reply.get(name) or "")
        if name == "data" and _lacks_data(reply):
            return Omitted(reply["size"])
        try:
            return _codec.loads(data)
        except ValueError:
            return data.decode(errors="replace")

    steps = {}
    with contextlib.suppress(TypeError, KeyError):  # another kind of worker may write any checkpoint
        steps = {step["name"]: step.get("value") for step in value("checkpoint")["steps"]}
    if "journal" in reply:
        journal = Journal()
        with contextlib.suppress(ValueError, TypeError, KeyError):
            journal.read(reply["journal"].get("lines", "").encode())
            steps |= journal.values(Omitted)
    plain = ("id", "tenant", "key", "max_attempts", "progress", "reason", "held_by", "waiting_for_signal", "worker")
    optional: dict[str, Any] = {name: reply.get(name) for name in plain}
    for name in ("published", "due", "started", "ended", "scheduled_at"):
        optional[name] = _codec.parse_time(reply[name]) if name in reply else None
    if "held_until" in reply:
        optional["due"] = _codec.parse_time(reply["held_until"])
    if limit := reply.get("limit"):
        optional["limit"] = LimitWait(limit["name"], limit.get("value", ""), limit["bound"], limit.get("setting"))
    return Info(
        seq=reply["seq"],
        subject=reply["subject"],
        task=endpoint.task_of(reply["subject"]) if endpoint else reply["subject"].partition(".")[2],
        state=reply["state"],
        args=value("data"),
        result=None if cause_of_loss(base64.b64decode(reply.get("result") or "")) else value("result"),
        result_error=lost_result(reply),
        steps=steps,
        steps_truncated=bool(reply.get("checkpoint_truncated") or reply.get("journal", {}).get("omitted")),
        unread=reply.get("unread") or {},
        labels=reply.get("labels") or {},
        priority=reply.get("priority", 0),
        attempts=reply.get("attempts", 0),
        errors=[error.get("text") or error["reason"] for error in reply.get("errors") or ()],
        **optional,
    )


class Handle(Generic[R_co]):  # noqa: UP046 (the variance is part of the API)
    """A stored job, which it follows through redrives. `Task.enqueue`, `Task.handle` and `Queue.handle` return one."""

    __slots__ = ("_guard", "_origin", "_queue", "_read", "_seq", "_tenant", "_tenant_checked", "duplicate", "id")
    _step_remedy = "return the job's number, as in lambda: task.enqueue(...).seq"  # for a step that returns a handle

    def __init__(
        self, queue: Queue, read: Reader, job: str | int, tenant: str | None = ANY_TENANT, *, guard: Guard | None = None
    ) -> None:
        self._queue, self._read = queue, read
        self._tenant = None if tenant is ANY_TENANT else "" if tenant is None else str(tenant)
        self._guard = guard or queue._guard
        self._seq = job if isinstance(job, int) else None
        self.id = None if isinstance(job, int) else job
        """The ID that this handle was made from, if any."""
        self._tenant_checked = False
        self.duplicate = False
        """Whether the enqueue stored nothing, because this job had its ID or unique name already."""
        self._origin = ANY_QUEUE

    def _bind(self, stored: Stored) -> None:
        """Tie the handle to the job of an enqueue."""
        self.duplicate = stored.duplicate
        self._origin = Origin(stored.queue_id, stored.seq)

    def __repr__(self) -> str:
        return f"<Handle {self._queue.name} {self._seq or self.id!r}>"

    @property
    def seq(self) -> int | None:
        """The job's number in its queue. It is None in a handle that was made from an ID."""
        return self._seq

    @seq.setter
    def seq(self, seq: int | None) -> None:
        self._seq, self._origin, self._tenant_checked = seq, ANY_QUEUE, False

    @seq.deleter
    def seq(self) -> None:  # unittest.mock deletes an attribute before it restores it
        del self._seq

    def result(self, timeout: Duration | None = None) -> R_co:
        """Wait until the job has ended, also through outages, and return its result.

        Raises JobDeadError, JobCancelledError, ResultLostError or UnknownJobError, or TimeoutError after `timeout`.
        In a handler it raises RejectedError if the job needs the slot that the handler holds under a `Queue.limit`.
        """
        return cast(R_co, result_of(_io.call(self._ended(timeout, calling_job(self._queue.name))), self._read))

    async def aresult(self, timeout: Duration | None = None) -> R_co:
        """Like `result`, for asyncio."""
        return cast(R_co, result_of(await _io.acall(self._ended(timeout, calling_job(self._queue.name))), self._read))

    def follow(
        self, *, topics: Iterable[str] | None = None, after: int = 0, timeout: Duration | None = None
    ) -> Generator[OutputEvent]:
        """Iterate over the job's output and log, stored and live, through retries and outages.

        The last event is the end, also for a job that has failed. Pass the events to a `Transcript`, which drops the lines
        of failed tries. `after` is the position of the last event that you have.

        Raises UnknownJobError, or TimeoutError if the job has not ended within `timeout`.
        """
        return Follower(self._queue._endpoint, self._request, topics, after, timeout).events()

    def afollow(
        self, *, topics: Iterable[str] | None = None, after: int = 0, timeout: Duration | None = None
    ) -> AsyncGenerator[OutputEvent]:
        """Like `follow`, for `async for`."""
        return Follower(self._queue._endpoint, self._request, topics, after, timeout).aevents()

    def info(self) -> Info:
        """Return the job's current state."""
        return to_info(_io.call(self._info()), self._queue._endpoint)

    async def ainfo(self) -> Info:
        """Like `info`, for asyncio."""
        return to_info(await _io.acall(self._info()), self._queue._endpoint)

    def cancel(self) -> None:
        """Cancel the job and its descendants. A running handler is told to stop within seconds."""
        _io.call(self._request("CANCEL", children=True))

    async def acancel(self) -> None:
        """Like `cancel`, for asyncio."""
        await _io.acall(self._request("CANCEL", children=True))

    def erase(self) -> None:
        """Remove the job in any state, with its dead letter, its records and its output, and run no failure task.

        Its children and a failure job that it already has are jobs of their own. It also succeeds if the job is unknown. It
        needs the permission for JOB.ERASE.
        """
        with contextlib.suppress(UnknownJobError):
            _io.call(self._request("ERASE"))

    async def aerase(self) -> None:
        """Like `erase`, for asyncio."""
        with contextlib.suppress(UnknownJobError):
            await _io.acall(self._request("ERASE"))

    def run_now(self, *, wait: str | None = None) -> None:
        """End the job's delay, backoff or earliest sleep. A workflow that waits without a deadline renews its waits.

        An ask or a wait for a signal or a message times out only if `wait` has its name. If that wait is over, the call
        raises RejectedError.
        """
        _io.call(self._request_run(wait))

    async def arun_now(self, *, wait: str | None = None) -> None:
        """Like `run_now`, for asyncio."""
        await _io.acall(self._request_run(wait))

    def redrive(
        self, *, retry_failed: bool = False, restart: bool = False, replay: bool = False, relatives: bool = True
    ) -> None:
        """Give the dead job new attempts. It keeps its ID and its saved steps, and this handle follows it.

        The relatives that it needs come back too: its dead children and dependencies, and the children that its death has
        cancelled. Redriving one of those afterwards does nothing. What stays undone, such as a dead parent, is logged as a
        warning. The job itself stays dead, with a warning, if its cancelled children cannot continue.

        With `relatives=False`, its dead children and dependencies stay dead.

        `retry_failed` tries the step that a workflow died of again, even if other calls began after its failure. Of a map,
        only the dead children run again. Do not set it if those calls have undone earlier work. `restart` then
        runs every step again. `replay` keeps the failure, for code that now catches it. Without one of them, such a job
        is not redriven.

        Raises RejectedError if the job is not dead, its dead letter is gone, its failure was handled, or another job has
        its ID or unique name.
        """
        _io.call(self._redrive(request_fields(retry_failed, restart, replay, relatives)))

    async def aredrive(
        self, *, retry_failed: bool = False, restart: bool = False, replay: bool = False, relatives: bool = True
    ) -> None:
        """Like `redrive`, for asyncio."""
        await _io.acall(self._redrive(request_fields(retry_failed, restart, replay, relatives)))

    def signal(self, name: str, value: object = True) -> bool:
        """Give the job a value for `Job.wait_for`, before or during that wait. Return False if the name has one already."""
        return not _io.call(self._request("SIGNAL", name=name, value=self._encode("signal", name, value))).get("duplicate")

    async def asignal(self, name: str, value: object = True) -> bool:
        """Like `signal`, for asyncio."""
        reply = await _io.acall(self._request("SIGNAL", name=name, value=self._encode("signal", name, value)))
        return not reply.get("duplicate")

    def send(self, topic: str, value: object, *, id: str | None = None) -> bool:
        """Send a workflow a message for `Job.receive`. Return False, and send nothing, if it has had one with this ID."""
        return _io.call(self._send(topic, self._encode("message to", topic, value), id))

    async def asend(self, topic: str, value: object, *, id: str | None = None) -> bool:
        """Like `send`, for asyncio."""
        return await _io.acall(self._send(topic, self._encode("message to", topic, value), id))

    def _encode(self, kind: str, name: str, value: object) -> str:
        what = f"the value of the {kind} {name!r}"
        try:
            return base64.b64encode(_codec.encode_signal(value, self._guard, what)).decode()
        except ValueError as error:
            raise InvalidError(f"{what} is not JSON that restores it: {error}") from None

    async def _redrive(self, fields: dict[str, bool]) -> None:
        await redrive_job(self._queue._endpoint, await self._request("INFO"), fields)

    async def _send(self, topic: str, value: str, id: str | None) -> bool:
        message_id = secrets.token_hex(12) if id is None else str(id)
        reply = await self._request("SIGNAL", topic=topic, value=value, message_id=message_id)
        return id is None or not reply.get("duplicate")  # only a retry repeats a random ID

    async def _info(self) -> dict[str, Any]:
        """Return the job's info with all lines of its journal, and with all of its arguments that the server has."""
        job = await self._info_with_journal()
        if _lacks_data(job) and job["state"] not in ("done", "cancelled"):
            whole = await self._request("INFO", data=True)
            job |= {"data": whole.get("data"), "size": whole["size"]}
        return await self._queue._endpoint.with_result(job)

    async def _info_with_journal(self) -> dict[str, Any]:
        job = await self._request("INFO")
        if job.get("tenant") in job["subject"].split("."):  # the task's name depends on where the tenant is
            await self._queue._endpoint.learn_tenant_token()
        pages, start = [], 0
        while "journal" in job:
            job = await self._request("INFO", journal_from=start)
            page = job.get("journal", {})
            pages.append(page.get("lines", ""))
            if not (start := page.get("next", 0)):
                return job | {"journal": page | {"lines": "".join(pages)}}
        return job

    async def _request(self, verb: str, hold: float = 0, caller: int = 0, /, **fields: object) -> dict[str, Any]:
        job: dict[str, object] = {"id": self.id} if self._seq is None else {"seq": self._seq, "follow": True}
        if self._seq is None and self._tenant:
            job["tenant"] = self._tenant
        try:
            if self._must_check_tenant:
                await self._check_tenant(job)
            return await self._queue._endpoint.request(verb, job | fields, hold, origin=self._origin, caller=caller)
        except UnknownJobError as error:
            hint = "a job that has ended is known only while the queue's history has its record"
            if self._must_check_tenant:  # the text must not reveal whether another tenant has the job
                owner = f"of the tenant {self._tenant!r}" if self._tenant else "without a tenant"
                raise UnknownJobError(f"{self._queue.name} has no job {self._seq} {owner}; {hint}") from None
            raise UnknownJobError(f"{self._queue.name} has no job {self._seq or self.id!r} ({error}); {hint}") from None

    async def _request_run(self, wait: str | None) -> None:
        await (self._request("RUN") if wait is None else self._request("RUN", wait_name=wait))

    @property
    def _must_check_tenant(self) -> bool:
        """The server looks for an ID only within a tenant, but for a sequence in the whole queue."""
        return self._seq is not None and self._tenant is not None and not self._tenant_checked

    async def _check_tenant(self, job: dict[str, object]) -> None:
        found = await self._queue._endpoint.request("INFO", job)
        if (found.get("tenant") or "") != self._tenant:
            raise UnknownJobError
        self._origin, self._tenant_checked = Origin.of(found), True

    async def _ended(self, timeout: Duration | None, caller: int) -> dict[str, Any]:
        """Return the info of the job once it is done."""
        deadline = math.inf if timeout is None else time.monotonic() + seconds(timeout)
        waits = self._queue._endpoint.waits
        job = await self._wait_shared(waits, deadline, caller) if waits.should_share else {}
        if "state" not in job:
            waits.alone += 1
            try:
                job = await self._wait_alone(deadline, caller)
            finally:
                waits.alone -= 1
        if job["state"] != "done":
            raise failure(job)
        job = await self._with_result(job, deadline)
        if "result" not in job and not (endpoint := self._queue._endpoint).has_history:
            try:  # a result of None looks like one that was dropped, but then the job has no record either
                await self._request("INFO")
            except UnknownJobError:
                remedy = f"run `holdfast queue edit {endpoint.name} --history`"
                raise UnknownJobError(f"job {job['seq']} is done, but its queue keeps no results; {remedy}") from None
            endpoint.has_history = True
        return job

    async def _with_result(self, job: dict[str, Any], deadline: float) -> dict[str, Any]:
        while job.get("result_size"):
            left = None if deadline == math.inf else max(deadline - time.monotonic(), 0) + 1
            try:
                job = await asyncio.wait_for(self._queue._endpoint.with_result(job), left)
            except TimeoutError, UnconfirmedError:
                if time.monotonic() >= deadline:
                    raise TimeoutError(f"job {job['seq']} of {self._queue.name} is done, but its result is late") from None
        return job

    async def _wait_shared(self, waits: Waits, deadline: float, caller: int) -> dict[str, Any]:
        queue_id, seq = self._origin.queue_id, self._seq
        if seq is None or self._must_check_tenant or caller:
            try:
                limit = None if deadline == math.inf else deadline - time.monotonic()
                queue_id, seq = Origin.of(await asyncio.wait_for(self._request("INFO", 0, caller), limit))
            except TimeoutError, UnconfirmedError:
                return {}
        return await waits.share(seq, deadline - time.monotonic(), queue_id)

    async def _wait_alone(self, deadline: float, caller: int) -> dict[str, Any]:
        job: dict[str, Any] = {}
        warned = False
        while job.get("state") not in ("done", "dead", "cancelled"):
            left = max(deadline - time.monotonic(), 0)
            hold = min(POLL, left)
            with contextlib.suppress(UnconfirmedError, asyncio.TimeoutError):
                request = self._request("INFO", hold, caller, **({"wait": duration(hold)} if hold > 0.001 else {}))
                job = await asyncio.wait_for(request, None if deadline == math.inf else left + 1)
            if time.monotonic() >= deadline and job.get("state") not in ("done", "dead", "cancelled"):
                raise TimeoutError(self._unfinished(job))
            if not warned and job.get("held_by") in _NO_WORKER:
                warned = True
                _io.log.warning("%s", self._unfinished(job))
        return job

    def _unfinished(self, job: dict[str, Any]) -> str:
        """Say what a job waits for."""
        text = f"job {self._seq or self.id!r} of {self._queue.name} has not ended; it is {job.get('state', 'not reachable')}"
        held_by, errors = job.get("held_by"), job.get("errors")
        if held_by in _NO_WORKER:
            text += ", but no worker takes it: start one, or check the queue's name"
        elif quota := job.get("quota"):
            text += f", and waits for a full quota: {quota}"
        elif limit := job.get("limit"):
            text += f", and waits for the limit {limit['name']} ({limit['bound']})"
        elif put_off := job.get("put_off"):
            text += f", and is put off: {put_off}"
        elif signal := job.get("waiting_for_signal"):
            text += f", and waits for the signal {signal!r}"
        elif waits := job.get("waits"):
            text += ", and waits in " + ", ".join(repr(wait["name"]) for wait in waits[:5])
        elif held_by == "time":
            text += f" until {job['due']}" if "due" in job else ""
            if not (errors or job.get("sleeping")):
                text += f", by its options, a snooze, or a worker that has no task for {job['subject']}"
        elif held_by:
            text += f" (held by: {held_by})"
        if errors:
            last = errors[-1].get("text") or errors[-1]["reason"]
            text += "; its last error was " + last.partition("\n")[0]
        return text


class UniqueHandle(Handle[R_co]):
    """Refers to the job that holds a unique name when the handle is first used."""

    __slots__ = ("_name",)

    def __init__(self, queue: Queue, read: Reader, guard: Guard, task: str, unique: str, tenant: str | None) -> None:
        super().__init__(queue, read, unique, tenant, guard=guard)
        self.id, self._name = None, {"unique": unique, "task": task, "tenant": self._tenant or ""}

    async def _request(self, verb: str, hold: float = 0, caller: int = 0, /, **fields: object) -> dict[str, Any]:
        if self._seq is None:
            self._origin = Origin.of(await self._queue._endpoint.request("INFO", self._name))
            self._seq, self._tenant_checked = self._origin.seq, True
        return await super()._request(verb, hold, caller, **fields)


def reference(job: object, id: object, seq: int | None) -> str | int:
    """Return the job that the arguments of `handle` name: an ID as text, or a number."""
    given = [value for value in (job, id, seq) if value is not None]
    if len(given) != 1 or isinstance(given[0], bool) or not isinstance(seq, int | None):
        raise InvalidError(f'name one job, as in handle(id="order-17") or handle(seq=17), not {given!r}')
    if seq is not None:
        return seq
    if isinstance(job, numbers.Number):
        raise InvalidError(f"{job} may be an ID or a sequence; write handle(id={job}) or handle(seq={job})")
    return str(given[0])
