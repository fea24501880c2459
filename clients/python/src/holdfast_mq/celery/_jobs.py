"""Finds the job of a task from its ID alone. Its coroutines run on the loop of `_io`.

An ID names neither a queue nor a tenant. The search tries the queue to which this process has sent the task, then the queues
that the application names, and then the other queues of the account. It leaves out what the user may not request.
"""

import asyncio
import contextlib
from collections import OrderedDict
from collections.abc import Iterable
from datetime import UTC, datetime
from typing import Any, NamedTuple

from .. import _codec
from .._runtime import _clock as time
from .._runtime import _io
from .._transport import _wire
from .._transport._connection import Connection, Unavailable
from .._transport._endpoint import Endpoint, parse_reply
from ..errors import NoQueueError, PermissionDeniedError, RejectedError, UnconfirmedError, UnknownJobError
from . import _messages

MAX_REMEMBERED = 10_000  # tasks whose queue and tenant a process keeps
MAX_OTHER_QUEUES = 100  # an account with more is not searched
NAMES_TIME = 1.0  # how long the names of the account's queues are kept
DENIED_TIME = 60.0  # how long a denied request is not repeated, because the server logs each denial
PARALLEL_TASKS = 32

_ENDED = ("done", "dead", "cancelled")
NO_JOB = (NoQueueError, UnknownJobError, RejectedError)  # the last is the reply of a stream that is no queue with history


class Scope(NamedTuple):
    """The queues of an application."""

    prefix: str
    queues: frozenset[str]
    """The job queues that it is known to use."""


class Job(NamedTuple):
    queue: str
    info: dict[str, Any]

    @property
    def has_ended(self) -> bool:
        return self.info["state"] in _ENDED


class Location(NamedTuple):
    queue: str
    tenant: str | None = None
    seq: int = 0
    awaited_at: datetime | None = None
    """When the job was last known to be unfinished, if its task will store a result."""


class Jobs:
    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._locations: OrderedDict[tuple[str, str], Location] = OrderedDict()
        self._denied: dict[tuple[str, str], tuple[float, str]] = {}
        self._names: tuple[float, asyncio.Task[set[str]]] | None = None

    def remember(self, prefix: str, alias: str, location: Location, *, awaited: bool) -> None:
        self._locations[prefix, alias] = location._replace(awaited_at=datetime.now(UTC)) if awaited else location
        if len(self._locations) > MAX_REMEMBERED:
            self._locations.popitem(last=False)

    async def request(self, queue: str, verb: str, body: dict[str, Any], api: str = "JOB") -> dict[str, Any]:
        until, denial = self._denied.get((queue, verb), (0, ""))
        if time.monotonic() < until:
            raise PermissionDeniedError(denial)
        try:
            return await Endpoint(self._connection, queue).request(verb, body, api=api)
        except PermissionDeniedError as error:
            if self._connection.connected:  # and not a rejected login
                self._denied[queue, verb] = time.monotonic() + DENIED_TIME, str(error)
            raise

    async def was_stored(self, queue: str, task_id: str, since: datetime) -> bool:
        """Report whether a queue has got a job of this task since a time on the server's clock."""
        try:
            infos = await self._infos(Location(queue), _messages.alias_of(task_id))
        except PermissionDeniedError as error:
            _io.warn_once(f"a chord's callback may be sent twice: {error}")
            return False
        return any(_codec.parse_time(info["published"]) >= since for info in infos)

    async def find_failed(self, scope: Scope, task_ids: list[str]) -> dict[str, Job]:
        """Return the jobs of those tasks that are dead or cancelled, and that no worker runs any more."""
        jobs: list[Job | None] = []
        for start in range(0, len(task_ids), PARALLEL_TASKS):
            jobs += await asyncio.gather(*(self._failed(scope, id_) for id_ in task_ids[start : start + PARALLEL_TASKS]))
        return {task_id: job for task_id, job in zip(task_ids, jobs, strict=True) if job}

    async def _failed(self, scope: Scope, task_id: str) -> Job | None:
        alias = _messages.alias_of(task_id)
        known = self._locations.get((scope.prefix, alias))
        try:
            jobs = await self.find(scope, task_id)
            if known and known.awaited_at and await self._was_purged(known, alias, jobs):
                self._locations[scope.prefix, alias] = known
                return Job(known.queue, {"seq": known.seq, "state": "cancelled", "ended": known.awaited_at.isoformat()})
        except PermissionDeniedError as error:
            _io.warn_once(f"a task whose job is dead or cancelled stays PENDING: {error}")
            return None
        if not jobs or not all(job.has_ended for job in jobs):
            return None
        job = max(jobs, key=lambda job: _messages.end_of(job.info))
        if job.info["state"] == "done" or job.info.get("reason") == "replaced" or await self._still_runs(job):
            return None
        return job

    async def _was_purged(self, known: Location, alias: str, jobs: list[Job]) -> bool:
        """Report whether a job has gone without a record, as in a purge of its whole queue."""
        if any(not job.has_ended or (job.queue == known.queue and job.info["seq"] >= known.seq) for job in jobs):
            return False
        try:
            info = await self.request(known.queue, "INFO", _by_id(alias, known.tenant))
        except UnknownJobError, NoQueueError:
            return True
        except RejectedError:  # without history, no job leaves a record
            return False
        return bool(info["seq"] < known.seq)

    async def _still_runs(self, job: Job) -> bool:
        """A cancel does not stop a running task, which then stores its result."""
        if job.info["state"] == "cancelled" and job.info.get("attempts"):
            with contextlib.suppress(PermissionDeniedError):
                workers = (await self.request(job.queue, "WORKERS", {}))["workers"]
                return any(lease["seq"] == job.info["seq"] for worker in workers for lease in worker.get("jobs") or ())
        return False

    async def find(self, scope: Scope, task_id: str) -> list[Job]:
        """Return a task's latest job in each queue, up to the first stage of the search that finds an unfinished one."""
        alias = _messages.alias_of(task_id)
        location = self._locations.get((scope.prefix, alias))
        first = {location.queue} if location else set()
        jobs: list[Job] = []
        denials: list[PermissionDeniedError] = []

        async def search(queue: str) -> None:
            is_own = queue in scope.queues or queue in first
            try:
                infos = await self._infos(location if location and queue in first else Location(queue), alias)
            except PermissionDeniedError as error:
                denials.extend([error] if is_own else [])
                return
            for info in infos:
                if is_own or _messages.was_sent_with(info, scope.prefix):
                    jobs.append(job := Job(queue, info))
                    was_awaited = bool(location and location.awaited_at)
                    awaited = not job.has_ended and (was_awaited or _messages.will_have_result(info))
                    self.remember(scope.prefix, alias, Location(queue, info.get("tenant"), info["seq"]), awaited=awaited)

        async def finds_unfinished(queues: Iterable[str]) -> bool:
            await asyncio.gather(*map(search, queues))
            return not all(job.has_ended for job in jobs)

        if not await finds_unfinished(first) and not await finds_unfinished(scope.queues - first):
            await finds_unfinished(await self.other_queues(scope) - first)
        if denials and not jobs:
            denial = min(denials, key=str)
            if len(denials) == len(scope.queues | first):
                raise denial
            _io.warn_once(f"a queue is not searched for the jobs of tasks: {denial}")
        return jobs

    async def _infos(self, location: Location, alias: str) -> list[dict[str, Any]]:
        queue, tenant, seq, _ = location
        try:
            return [await self.request(queue, "INFO", _by_id(alias, tenant))]
        except UnknownJobError:
            seqs = await self._seqs_of_tenants(queue, alias)
        except NoQueueError, RejectedError:  # without history, only the sequence names a job
            seqs = [seq] if seq else []
        infos = []
        for seq in seqs:
            with contextlib.suppress(*NO_JOB):
                infos.append(await self.request(queue, "INFO", {"seq": seq}))
        return [info for info in infos if info.get("id") == alias]

    async def _seqs_of_tenants(self, queue: str, alias: str) -> list[int]:
        with contextlib.suppress(PermissionDeniedError, *NO_JOB):
            return [job["seq"] for job in (await self.request(queue, "LIST", {"view": "id", "id": alias})).get("jobs") or ()]
        return []

    async def other_queues(self, scope: Scope) -> set[str]:
        """Return the streams that may be further queues of the application."""
        if not self._names or time.monotonic() > self._names[0]:
            self._names = time.monotonic() + NAMES_TIME, _io.spawn(self._stream_names())
        names = await asyncio.shield(self._names[1])
        companions = {f"{name}_{kind}" for name in names for kind in ("DEAD", "HISTORY")}
        start = _wire.queue_for(scope.prefix) if scope.prefix else ""
        others = {name for name in names - companions - scope.queues if name.startswith(start) and name == name.upper()}
        return others if len(others) <= MAX_OTHER_QUEUES else set()

    async def _stream_names(self) -> set[str]:
        """Return the first page, which is larger than the bound of a search."""
        subject = f"{self._connection.settings.api_prefix()}.STREAM.NAMES"
        try:
            return set(parse_reply((await self._connection.request(subject, b"{}", 2)).data).get("streams") or ())
        except PermissionDeniedError:
            self._names = self._names and (time.monotonic() + DENIED_TIME, self._names[1])
            return set()
        except Unavailable as problem:
            raise UnconfirmedError(f"no answer to {subject} ({problem})") from None


def _by_id(alias: str, tenant: str | None) -> dict[str, str]:
    return {"id": alias} | ({"tenant": tenant} if tenant else {})
