"""The calls with which an application manages a queue."""

import abc
import uuid
from collections.abc import AsyncIterator, Iterator, Mapping
from dataclasses import dataclass, fields
from datetime import datetime
from typing import Any, Literal, NamedTuple, TypedDict, Unpack

from . import _codec
from ._ask import AnswerOutcome, Ask, answer_request, asks_of, send_answer
from ._codec._changes import Guard
from ._handle import Info, to_info
from ._runtime import _io
from ._task import Task
from ._transport._endpoint import Endpoint
from ._transport._labels import check_labels
from ._transport._redrive import log_warnings, request_fields
from ._transport._wire import Duration, retention
from ._worker._handler import calling_job
from .errors import InvalidError, NoQueueError

Json = dict[str, Any]
StoredState = Literal["blocked", "waiting", "delayed", "ready", "running", "dead"]
State = Literal[StoredState, "done", "cancelled"]
LONG = 60.0  # how long a request may take that changes many jobs
PAGE = 256
MAX_STOPPING = 1024  # the running jobs for which a cancel by label can wait
_OMITTED: Any = sentinel("_OMITTED", repr="...")


class QueueSettings(TypedDict, total=False):
    rate: str | None
    """How many jobs may start per period, such as "10/s" or "500/5m"."""
    max_running: int | None
    """How many jobs may run at once, on all workers together."""
    tenant_rate: str | None
    tenant_max_running: int | None
    burst: int | None
    """How many jobs may start at once under `rate`. The default is 1."""
    tenant_burst: int | None
    tenant_max_jobs: int | None
    """How many jobs of a tenant the queue stores, unless that has a limit of its own."""
    history: Duration
    """How long the records and results of ended jobs are kept."""
    history_max_records: int | None
    """How many records are kept, however young they are. Unless it is set, 1,000,000 for each day of `history`."""
    service: str
    """Each service counts towards the limits separately. With this, one service gets its own, which the queue's leave."""


@dataclass(frozen=True)
class Counts:
    """The number of jobs in each state, and whether the queue is paused."""

    blocked: int = 0
    waiting: int = 0
    delayed: int = 0
    ready: int = 0
    running: int = 0
    dead: int = 0
    paused: bool = False


@dataclass(frozen=True)
class ScheduleInfo:
    """A stored schedule."""

    name: str
    task: str
    pattern: str
    time_zone: str | None
    paused: bool
    next: list[datetime]
    """The next firings, up to three."""
    tenant: str | None = None
    """The tenant of its jobs, if they have one."""


class Redriven(NamedTuple):
    redriven: int
    skipped: int


class Management(abc.ABC):
    """A part of `Queue`. Its calls reach the jobs of all tenants, and need permissions that producers and workers lack."""

    _guard: Guard

    @property
    @abc.abstractmethod
    def _endpoint(self) -> Endpoint: ...

    def configure(self, **settings: Unpack[QueueSettings]) -> None:
        """Change some settings at once, and keep the others, also if another process changes those meanwhile.

        They are `rate`, `burst`, `max_running`, `tenant_rate`, `tenant_burst`, `tenant_max_running`, `tenant_max_jobs`,
        `history`, `history_max_records` and `service`. None removes a limit.
        """
        _io.call(_configure(self._endpoint, _to_changes(settings)))

    async def aconfigure(self, **settings: Unpack[QueueSettings]) -> None:
        """Like `configure`, for asyncio."""
        await _io.acall(_configure(self._endpoint, _to_changes(settings)))

    def pause(self) -> None:
        """Keep all workers from getting jobs until `resume`. Running jobs finish, and enqueues continue."""
        _io.call(_request(self._endpoint, "CONFIGURE", {"paused": True}))

    async def apause(self) -> None:
        """Like `pause`, for asyncio."""
        await _io.acall(_request(self._endpoint, "CONFIGURE", {"paused": True}))

    def resume(self) -> None:
        """End a pause, and lift all holds."""
        _io.call(_request(self._endpoint, "CONFIGURE", {"paused": False}))

    async def aresume(self) -> None:
        """Like `resume`, for asyncio."""
        await _io.acall(_request(self._endpoint, "CONFIGURE", {"paused": False}))

    def counts(self, *, labels: Mapping[str, str] = _OMITTED, tenant: str = _OMITTED) -> Counts:
        """Count the jobs by state, including the dead letters. With `labels`, count up to 100,000 that have them all."""
        return _io.call(_count(self._endpoint, self._conditions("counts", labels, tenant=tenant)))

    async def acounts(self, *, labels: Mapping[str, str] = _OMITTED, tenant: str = _OMITTED) -> Counts:
        """Like `counts`, for asyncio."""
        return await _io.acall(_count(self._endpoint, self._conditions("counts", labels, tenant=tenant)))

    def jobs(
        self,
        *,
        state: State | None = _OMITTED,
        task: Task[..., Any] | str | None = _OMITTED,
        tenant: str = _OMITTED,
        labels: Mapping[str, str] = _OMITTED,
    ) -> Iterator[Info]:
        """List jobs, oldest first and without their steps and results. Without a state, list those that have not ended.

        A job must have all of the `labels`. It reads them in pages, and is no snapshot.
        """
        listing = _Listing(self._endpoint, self._conditions("jobs", labels, state=state, task=task, tenant=tenant))
        while listing.requests:
            yield from _io.call(listing.jobs())

    async def ajobs(
        self,
        *,
        state: State | None = _OMITTED,
        task: Task[..., Any] | str | None = _OMITTED,
        tenant: str = _OMITTED,
        labels: Mapping[str, str] = _OMITTED,
    ) -> AsyncIterator[Info]:
        """Like `jobs`, for `async for`."""
        listing = _Listing(self._endpoint, self._conditions("jobs", labels, state=state, task=task, tenant=tenant))
        while listing.requests:
            for info in await _io.acall(listing.jobs()):
                yield info

    def asks(self, *, tenant: str = _OMITTED) -> Iterator[Ask]:
        """List the open asks of `Job.ask`, those of the oldest job first. It reads them in pages, and is no snapshot."""
        listing = _Listing(self._endpoint, self._conditions("asks", tenant=tenant), "asks")
        while listing.requests:
            yield from _io.call(listing.asks(self))

    async def aasks(self, *, tenant: str = _OMITTED) -> AsyncIterator[Ask]:
        """Like `asks`, for `async for`."""
        listing = _Listing(self._endpoint, self._conditions("asks", tenant=tenant), "asks")
        while listing.requests:
            for ask in await _io.acall(listing.asks(self)):
                yield ask

    def answer(self, id: str, value: object, *, tenant: str = _OMITTED) -> AnswerOutcome:
        """Like `Ask.answer`, for the ask with this ID. With `tenant`, the ask of another tenant counts as closed.

        It needs only the permission to send a signal.
        """
        request = answer_request(self, id, value) | self._conditions("answer", tenant=tenant)
        return _io.call(send_answer(self, request))

    async def aanswer(self, id: str, value: object, *, tenant: str = _OMITTED) -> AnswerOutcome:
        """Like `answer`, for asyncio."""
        request = answer_request(self, id, value) | self._conditions("answer", tenant=tenant)
        return await _io.acall(send_answer(self, request))

    def schedules(self) -> Iterator[ScheduleInfo]:
        """List the schedules."""
        listing = _Listing(self._endpoint, {"state": "schedule"})
        while listing.requests:
            yield from _io.call(listing.schedules())

    async def aschedules(self) -> AsyncIterator[ScheduleInfo]:
        """Like `schedules`, for `async for`."""
        listing = _Listing(self._endpoint, {"state": "schedule"})
        while listing.requests:
            for info in await _io.acall(listing.schedules()):
                yield info

    def redrive(
        self,
        *,
        task: Task[..., Any] | str = _OMITTED,
        tenant: str = _OMITTED,
        labels: Mapping[str, str] = _OMITTED,
        all_tenants: bool = False,
        retry_failed: bool = False,
        restart: bool = False,
        replay: bool = False,
        relatives: bool = True,
    ) -> Redriven:
        """Give dead jobs new attempts. Skip those whose failure was handled, or whose ID or unique name another job has.

        The filters are those of `cancel`, and the options those of a handle's `redrive`.
        """
        fields = request_fields(retry_failed, restart, replay, relatives)
        conditions = self._conditions("redrive", labels, all_tenants, task=task, tenant=tenant)
        return _io.call(_redrive(self._endpoint, conditions, fields))

    async def aredrive(
        self,
        *,
        task: Task[..., Any] | str = _OMITTED,
        tenant: str = _OMITTED,
        labels: Mapping[str, str] = _OMITTED,
        all_tenants: bool = False,
        retry_failed: bool = False,
        restart: bool = False,
        replay: bool = False,
        relatives: bool = True,
    ) -> Redriven:
        """Like `redrive`, for asyncio."""
        fields = request_fields(retry_failed, restart, replay, relatives)
        conditions = self._conditions("redrive", labels, all_tenants, task=task, tenant=tenant)
        return await _io.acall(_redrive(self._endpoint, conditions, fields))

    def cancel(
        self,
        *,
        state: StoredState = _OMITTED,
        task: Task[..., Any] | str = _OMITTED,
        tenant: str = _OMITTED,
        labels: Mapping[str, str] = _OMITTED,
        all_tenants: bool = False,
        permanent: bool = False,
    ) -> int:
        """End jobs and their descendants, start their failure tasks, and return the number of the jobs. Delete dead jobs.

        Without a state, running and dead jobs stay. Schedules stay, and so do failure jobs unless `task` names them.
        A filter that is None is an error. `holdfast queue undo` can resume the jobs, unless the call has `permanent`.

        With `labels` and without a state, running jobs end too, except for the caller's own. The call waits up to 30 s for
        their handlers, cancels what those have enqueued with the labels, and logs the jobs that still run.
        If `labels` match the jobs of any tenant, the call needs `tenant` or `all_tenants`.
        """
        conditions = self._conditions("cancel", labels, all_tenants, state=state, task=task, tenant=tenant)
        return _io.call(
            _remove(self._endpoint, "cancel", conditions, {"permanent": permanent}, calling_job(self._endpoint.name))
        )

    async def acancel(
        self,
        *,
        state: StoredState = _OMITTED,
        task: Task[..., Any] | str = _OMITTED,
        tenant: str = _OMITTED,
        labels: Mapping[str, str] = _OMITTED,
        all_tenants: bool = False,
        permanent: bool = False,
    ) -> int:
        """Like `cancel`, for asyncio."""
        conditions = self._conditions("cancel", labels, all_tenants, state=state, task=task, tenant=tenant)
        return await _io.acall(
            _remove(self._endpoint, "cancel", conditions, {"permanent": permanent}, calling_job(self._endpoint.name))
        )

    def purge(
        self,
        *,
        state: StoredState = _OMITTED,
        task: Task[..., Any] | str = _OMITTED,
        tenant: str = _OMITTED,
        labels: Mapping[str, str] = _OMITTED,
        all_tenants: bool = False,
        permanent: bool = False,
        skip_failure_tasks: bool = False,
    ) -> int:
        """Like `cancel`, but discard the jobs: no failure task starts, and their IDs are free again.

        In a queue with failure tasks, the call therefore needs `skip_failure_tasks`, unless its state is "dead".
        Without a state, running jobs stay, even with `labels`.
        """
        conditions = self._conditions("purge", labels, all_tenants, state=state, task=task, tenant=tenant)
        return _io.call(
            _remove(self._endpoint, "purge", conditions, {"permanent": permanent, "skip_failure_tasks": skip_failure_tasks})
        )

    async def apurge(
        self,
        *,
        state: StoredState = _OMITTED,
        task: Task[..., Any] | str = _OMITTED,
        tenant: str = _OMITTED,
        labels: Mapping[str, str] = _OMITTED,
        all_tenants: bool = False,
        permanent: bool = False,
        skip_failure_tasks: bool = False,
    ) -> int:
        """Like `purge`, for asyncio."""
        conditions = self._conditions("purge", labels, all_tenants, state=state, task=task, tenant=tenant)
        return await _io.acall(
            _remove(self._endpoint, "purge", conditions, {"permanent": permanent, "skip_failure_tasks": skip_failure_tasks})
        )

    def _conditions(
        self, call: str, labels: Mapping[str, str] = _OMITTED, all_tenants: bool = False, **filters: object
    ) -> Json:
        """Return the filters of a request. One that is None is usually a missing value, so it is rejected."""
        given = {name: value.name if isinstance(value, Task) else value for name, value in filters.items()}
        if "" in given.values():  # the server would read it as no condition, and select all jobs
            raise InvalidError("state, task and tenant must not be empty")
        for name in [name for name, value in given.items() if value is None]:
            if call == "jobs" and name != "tenant":  # a longer list of the same tenant's jobs does no harm
                continue
            problem = f"{call}({name}=None) on {self._endpoint.name} would select the jobs of every {name}"
            raise InvalidError(f"{problem}; give a value, or leave the argument out to mean all")
        conditions: Json = {name: str(value) for name, value in given.items() if value is not None and value is not _OMITTED}
        if labels is not _OMITTED:
            if not labels:
                raise InvalidError(
                    f"{call}(labels={labels!r}) would select every job; give a label, or leave the argument out"
                )
            conditions["labels"] = check_labels(labels)
        if all_tenants is not False:
            if all_tenants is not True or labels is _OMITTED or "tenant" in conditions:
                raise InvalidError("all_tenants can only be True, needs labels, and cannot be combined with tenant")
            conditions["all_tenants"] = True
        return conditions


class _Listing:
    """Reads one page per call, while `requests` is not empty."""

    def __init__(self, endpoint: Endpoint, conditions: Json, view: str = "") -> None:
        views = {"dead": ["", "ended"], "done": ["ended"], "cancelled": ["ended"]}.get(conditions.get("state", ""), [view])
        self.requests = [conditions | {"view": name, "limit": PAGE, "data": name != "asks"} for name in views]
        self._endpoint = endpoint

    async def jobs(self) -> list[Info]:
        return [to_info(job, self._endpoint) for job in await self._read() if job["state"] != "schedule"]

    async def asks(self, queue: Management) -> list[Ask]:
        return [ask for job in await self._read() for ask in asks_of(queue, job)]

    async def schedules(self) -> list[ScheduleInfo]:
        return [
            ScheduleInfo(
                name=entry.get("name", ""),
                task=self._endpoint.task_of(entry["target"]),
                pattern=entry["pattern"],
                time_zone=entry.get("time_zone"),
                paused=entry.get("paused", False),
                next=[_codec.parse_time(time) for time in entry.get("next", ())],
                tenant=entry.get("tenant"),
            )
            for entry in await self._read()
        ]

    async def _read(self) -> list[Json]:
        page = await _request(self._endpoint, "LIST", request := self.requests.pop(0))
        if position := page.get("next"):
            self.requests.insert(0, request | {"from": position})
        self._endpoint.tenant_token = page.get("tenant_token", self._endpoint.tenant_token)
        return list(page["jobs"])


def _to_changes(settings: QueueSettings) -> Json:
    changes: Json = {"consumer": {}, "service": settings.get("service")}
    for name, value in settings.items():
        if name not in QueueSettings.__annotations__:
            raise InvalidError(f"{name} is not a setting of a queue; those are {', '.join(QueueSettings.__annotations__)}")
        if name.endswith(("running", "records", "jobs")) and value is not None and (type(value) is not int or value < 1):
            raise InvalidError(f"{name} must be 1 or more, or None for no limit, not {value!r}")
        if name.endswith("burst") and value is not None and (type(value) is not int or not 1 <= value <= 10_000):
            raise InvalidError(f"{name} must be from 1 to 10,000, or None for none, not {value!r}")
        if name == "history":
            if (age := retention("history", settings["history"] or "0s")) < 1:
                raise InvalidError("history must be a second or more")
            changes.setdefault("history", {})["max_age"] = int(age * 1e9)
        elif name == "history_max_records":
            changes.setdefault("history", {})["max_msgs"] = value or -1
        elif name == "tenant_max_jobs":
            changes[name] = value
        elif name == "max_running":
            changes["consumer"]["max_ack_pending"] = value or -1
        elif name != "service":
            changes["consumer"][f"holdfast.{name}"] = None if value is None else str(value)
    return changes


async def _configure(endpoint: Endpoint, changes: Json) -> None:
    reply = await _request(endpoint, "CONFIGURE", changes)
    for warning in reply.get("warnings", ()):
        _io.log.warning("queue %s: %s", endpoint.name, warning)


async def _count(endpoint: Endpoint, conditions: Json) -> Counts:
    if conditions.keys() == {"tenant"}:
        raise InvalidError("counts takes a tenant only with labels; queue.tenant(name).info() has a tenant's load")
    reply = await _request(endpoint, "LIST", conditions | {"view": "summary"})
    found = reply | reply.get("counts", {})
    return Counts(**{count.name: found[count.name] for count in fields(Counts) if count.name in found})


async def _redrive(endpoint: Endpoint, conditions: Json, fields: dict[str, bool]) -> Redriven:
    reply = await _request(endpoint, "REDRIVE", conditions | fields, LONG, "STREAM")
    log_warnings(endpoint, reply)
    return Redriven(reply["redriven"], reply["skipped"])


async def _remove(endpoint: Endpoint, action: str, conditions: Json, options: Json, caller: int = 0) -> int:
    for name, value in options.items():
        if not isinstance(value, bool):
            raise InvalidError(f"{name} must be True or False, not {value!r}")
    if action == "cancel" and "labels" in conditions and "state" not in conditions:
        return await _cancel_by_label(endpoint, conditions, options, caller)
    removed, state = 0, conditions.get("state", "")
    for view in {"": ["pending"], "dead": ["", "ended"]}.get(state, [""]):
        pages = await _search(endpoint, conditions | {"view": view})
        request: Json = {"action": action, "state": state, "view": view}
        removal = options | _removal(conditions, pages)
        if view != "ended":
            request |= {"children": True, "removal": removal}
            pages = pages or [[]]  # the server must still learn of the selection
        while pages:
            seqs = pages.pop()  # the newest first, so that no job is released from behind its key
            removal["more"] = bool(pages)
            removed += (await _request(endpoint, "BULK", request | {"seqs": seqs}, LONG))["changed"]
    return removed


async def _cancel_by_label(endpoint: Endpoint, conditions: Json, options: Json, caller: int) -> int:
    """Cancel the running jobs too, and in a second pass what they enqueue before they stop."""
    search = conditions | {"view": ""}
    replies = await _search_replies(endpoint, search)
    pages = [[seq for seq in reply["seqs"] or () if seq != caller] for reply in replies]
    has_caller = any(caller in (reply["seqs"] or ()) for reply in replies)  # it may descend from one of the others
    removal = options | _removal(conditions, pages)
    request = {"action": "cancel", "children": not has_caller, "removal": removal | {"more": True}}
    cancelled, stopping = 0, []
    for seqs in filter(None, reversed(pages)):
        reply = await _request(endpoint, "BULK", request | {"seqs": seqs}, LONG)
        cancelled += reply["changed"]
        stopping += reply.get("stopping", ())
    second_pass = search | {"from": replies[0].get("to", 0) + 1}
    last = request | {"removal": removal, "seqs": stopping[:MAX_STOPPING], "second_pass": second_pass}
    reply = await _request(endpoint, "BULK", last, LONG)
    if running := reply.get("stopping"):
        text = "queue %s: %d cancelled jobs still run, such as job %d; cancel again if they enqueue further jobs"
        _io.log.warning(text, endpoint.name, len(running), running[0])
    return cancelled + int(reply["changed"])


def _removal(conditions: Json, pages: list[list[int]]) -> Json:
    """Return the fields that make several requests one removal."""
    selection = {name: v for name, v in conditions.items() if name != "all_tenants"}
    return {
        "token": str(uuid.uuid4()),
        "total": sum(map(len, pages)),
        "task": conditions.get("task"),
        "selection": selection,
    }


async def _search(endpoint: Endpoint, search: Json) -> list[list[int]]:
    """Return the pages of a search that have sequences."""
    return [reply["seqs"] for reply in await _search_replies(endpoint, search) if reply["seqs"]]


async def _search_replies(endpoint: Endpoint, search: Json) -> list[Json]:
    replies = [await _request(endpoint, "SEARCH", search)]
    while position := replies[-1].get("next"):
        replies.append(await _request(endpoint, "SEARCH", search | {"from": position, "to": replies[-1]["to"]}))
    return replies


async def _request(endpoint: Endpoint, verb: str, body: Json, wait: float = 0, api: str = "JOB") -> Json:
    """Send a request, and first create the queue if that is missing."""
    try:
        return await endpoint.request(verb, body, wait, api=api)
    except NoQueueError:
        await endpoint.declare()
        return await endpoint.request(verb, body, wait, api=api)
