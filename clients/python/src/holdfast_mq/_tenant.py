"""The calls with which an application manages one tenant of a queue."""

import asyncio
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Literal, TypedDict, Unpack

from ._manage import _OMITTED, LONG, Json, Management, Redriven, _configure, _redrive, _request, _search
from ._runtime import _clock as time
from ._runtime import _io
from ._task import Task
from ._transport._redrive import request_fields
from .errors import InvalidError, RejectedError

Limit = int | Literal["unlimited"] | None

_MAX_PASSES = 10  # that find something; the end of a job can store a failure job or a dead letter
_POLL = 0.25
_MAX_WAIT = 60.0  # for handlers; a worker keeps the lease of an abandoned one for a little longer
_PARTS: tuple[Json, ...] = ({"state": "schedule"}, {"view": ""}, {"state": "dead", "view": "ended"}, {"view": "records"})
_HIGHEST = {"max_running": 10**6, "burst": 10_000, "weight": 100, "max_jobs": 10**9}


class TenantSettings(TypedDict, total=False):
    max_running: Limit
    """How many of its jobs may run at once."""
    rate: str | None
    """How many of its jobs may start per period, such as "10/s", or "unlimited"."""
    burst: int | None
    """How many of its jobs may start at once under the rate."""
    weight: int | None
    """Its share of busy workers, from 1 to 100. The default is 1."""
    max_jobs: Limit
    """How many of its jobs the queue stores. Further enqueues raise `TenantFullError`."""
    service: str
    """Applies the first three to this service instead of the default workers. The others cover the whole queue."""


@dataclass(frozen=True, kw_only=True)
class TenantLimits:
    """The own limits of a tenant for the default workers, or for one service. None is the queue's default."""

    max_running: Limit = None
    rate: str | None = None
    burst: int | None = None


@dataclass(frozen=True, kw_only=True)
class TenantInfo(TenantLimits):
    """The load of a tenant, and its own settings. None is the queue's default."""

    running: int = 0
    queued: int = 0
    """The jobs that are ready, delayed or waiting, but not those that are blocked by their key."""
    jobs: int | None = None
    """The number that is compared with the limit of stored jobs, or None if the tenant has no such limit."""
    paused: bool = False
    weight: int | None = None
    max_jobs: Limit = None
    services: dict[str, TenantLimits] = field(default_factory=dict)


class TenantHandle:
    """One tenant of a queue. Its calls need the permissions to manage the queue."""

    def __init__(self, queue: Management, name: str) -> None:
        if not isinstance(name, str) or not 0 < len(name.encode()) <= 255:  # the server would read none as all tenants
            raise InvalidError(f"the name of a tenant must have 1 to 255 bytes, not {name!r}")
        if name.strip().strip("\ufeff") != name:
            raise InvalidError(f"no job can have the tenant {name!r}: remove its outer white space or byte order mark")
        self.name, self._queue = name, queue

    def configure(self, **settings: Unpack[TenantSettings]) -> None:
        """Change some settings at once, and keep the others. Running jobs finish.

        They are `max_running`, `rate`, `burst`, `weight`, `max_jobs` and `service`. None restores the queue's default.
        """
        _io.call(self._change(_to_patch(settings), settings.get("service")))

    async def aconfigure(self, **settings: Unpack[TenantSettings]) -> None:
        """Like `configure`, for asyncio."""
        await _io.acall(self._change(_to_patch(settings), settings.get("service")))

    def pause(self) -> None:
        """Keep its jobs from running until `resume`, even if the queue is resumed. Running jobs and enqueues continue."""
        _io.call(self._change({"paused": True}))

    async def apause(self) -> None:
        """Like `pause`, for asyncio."""
        await _io.acall(self._change({"paused": True}))

    def resume(self) -> None:
        """End its pause."""
        _io.call(self._change({"paused": False}))

    async def aresume(self) -> None:
        """Like `resume`, for asyncio."""
        await _io.acall(self._change({"paused": False}))

    def info(self) -> TenantInfo:
        """Return its load and its own settings. An unknown tenant has none."""
        return _io.call(self._info())

    async def ainfo(self) -> TenantInfo:
        """Like `info`, for asyncio."""
        return await _io.acall(self._info())

    def redrive(
        self,
        *,
        task: Task[..., Any] | str = _OMITTED,
        labels: Mapping[str, str] = _OMITTED,
        retry_failed: bool = False,
        restart: bool = False,
        replay: bool = False,
        relatives: bool = True,
    ) -> Redriven:
        """Like the queue's `redrive`, for the dead jobs of this tenant."""
        fields = request_fields(retry_failed, restart, replay, relatives)
        return _io.call(self._redrive(self._queue._conditions("redrive", labels, task=task), fields))

    async def aredrive(
        self,
        *,
        task: Task[..., Any] | str = _OMITTED,
        labels: Mapping[str, str] = _OMITTED,
        retry_failed: bool = False,
        restart: bool = False,
        replay: bool = False,
        relatives: bool = True,
    ) -> Redriven:
        """Like `redrive`, for asyncio."""
        conditions = self._queue._conditions("redrive", labels, task=task)
        return await _io.acall(self._redrive(conditions, request_fields(retry_failed, restart, replay, relatives)))

    def erase(self) -> None:
        """Delete its schedules, jobs, dead letters, records and settings, and run no failure task.

        It waits up to a minute for the handlers of the tenant's running jobs, so do not call it from one of those. Stop the
        tenant's producers first. After an error the tenant stays paused, and the call can be repeated. Earlier backups and
        the nodes' logs keep the data.
        """
        _io.call(self._erase())

    async def aerase(self) -> None:
        """Like `erase`, for asyncio."""
        await _io.acall(self._erase())

    async def _change(self, patch: Json | None, service: str | None = None) -> None:
        """Merge a patch into the settings. None removes them."""
        await _configure(self._queue._endpoint, {"consumer": {}, "service": service, "tenants": {self.name: patch}})

    async def _info(self) -> TenantInfo:
        [found] = (await _request(self._queue._endpoint, "LIST", {"view": "tenants", "tenant": self.name}))["tenants"]
        services = {name: TenantLimits(**known_fields(TenantLimits, own)) for name, own in found.get("services", {}).items()}
        return TenantInfo(**known_fields(TenantInfo, {**found, "services": services}))

    async def _redrive(self, conditions: Json, fields: dict[str, bool]) -> Redriven:
        return await _redrive(self._queue._endpoint, conditions | {"tenant": self.name}, fields)

    async def _erase(self) -> None:
        endpoint = self._queue._endpoint
        await self._change({"paused": True})
        for passes in range(_MAX_PASSES):
            found, running = False, await _search(endpoint, {"state": "running", "view": "", "tenant": self.name})
            for selection in (part | {"tenant": self.name} for part in _PARTS):
                for seqs in reversed(await _search(endpoint, selection)):
                    await _request(endpoint, "BULK", selection | {"action": "cancel", "erase": True, "seqs": seqs}, LONG)
                    found = True
            await self._await_workers([seq for page in running for seq in page])
            if found:
                continue
            if passes == 0:  # a backup may still have data, so the server must learn of the erasure
                nothing: Json = {"state": "schedule", "tenant": self.name, "seqs": [0]}
                reply = await _request(endpoint, "BULK", nothing | {"action": "cancel", "erase": True}, LONG)
                if not reply.get("changed"):  # that counts the jobs that were kept for an undo
                    text = "queue %s: erase found no data of the tenant %r; check both names, unless it was erased before"
                    _io.log.warning(text, endpoint.name, self.name)
            return await self._change(None)
        raise RejectedError(
            f"tenant {self.name!r} still gets new jobs, and stays paused: stop its producers, and erase it again"
        )

    async def _await_workers(self, seqs: list[int]) -> None:
        """`seqs` are the jobs that ran when they were erased."""
        deadline = time.monotonic() + _MAX_WAIT
        if running := (await self._info()).running:
            text = "queue %s: erase waits for the workers to stop %d running jobs of the tenant %r"
            _io.log.warning(text, self._queue._endpoint.name, running, self.name)
        while running:
            if time.monotonic() >= deadline:
                jobs = f" among the jobs {', '.join(map(str, seqs[:20]))}" if seqs else ""
                problem = f"{running} handlers{jobs} still run after a minute, so tenant {self.name!r} stays paused"
                raise RejectedError(f"{problem}; restart their workers, and erase it again")
            await asyncio.sleep(_POLL)
            running = (await self._info()).running


def _to_patch(settings: TenantSettings) -> Json:
    patch: Json = {name: value for name, value in settings.items() if name != "service"}
    if unknown := patch.keys() - TenantSettings.__annotations__.keys():
        known = ", ".join(TenantSettings.__annotations__)
        raise InvalidError(f"{min(unknown)} is not a setting of a tenant; those are {known}")
    if settings.get("service") and patch.keys() & {"weight", "max_jobs"}:
        raise InvalidError("a weight and a limit of stored jobs cover the whole queue: set them without a service")
    return check_numbers(patch)


def check_numbers(patch: Json) -> Json:
    """Return the settings of a tenant or a limit as the server takes them."""
    for name, highest in _HIGHEST.items():
        if (value := patch.get(name)) == "unlimited" and name.startswith("max_"):
            patch[name] = -1
        elif value is not None and (type(value) is not int or not 1 <= value <= highest):
            raise InvalidError(f"{name} must be from 1 to {highest}, or None for the default, not {value!r}")
    return patch


def known_fields(kind: Any, wire: Json) -> Json:
    return {name: "unlimited" if value == -1 else value for name, value in wire.items() if name in kind.__dataclass_fields__}
