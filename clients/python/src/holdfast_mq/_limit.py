"""The calls with which an application manages one limit of a queue."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any, TypedDict, Unpack

from . import _codec
from ._manage import _OMITTED, Json, Management, _configure, _request
from ._runtime import _io
from ._task import Task
from ._tenant import Limit, check_numbers, known_fields
from ._transport._labels import check_labels, check_name
from .errors import InvalidError, RejectedError, UnknownJobError


class LimitSettings(TypedDict, total=False):
    tasks: Sequence[Task[..., Any] | str]
    """The tasks whose jobs count. A new limit needs them, and a task has at most one limit."""
    by: str | None
    """The name of a label. Each of its values has its own allowance, across all tenants."""
    max_running: Limit
    """How many jobs of one value may run at once."""
    rate: str | None
    """How many jobs of one value may start per period, such as "10/s", or "unlimited"."""
    burst: int | None
    """How many jobs of one value may start at once under the rate."""


@dataclass(frozen=True, kw_only=True)
class LimitInfo:
    """The settings and the load of a limit, or of one of its values. For a value, None is the limit's setting."""

    tasks: list[str]
    by: str | None = None
    max_running: Limit = None
    rate: str | None = None
    burst: int | None = None
    paused: bool = False
    running: int = 0
    waiting: int = 0
    """The jobs that were set aside, because their value had no room when a worker was free."""
    held_until: datetime | None = None
    """The end of a value's hold."""


class LimitHandle:
    """One limit of a queue, or one of its values. Its calls need the permissions to manage the queue."""

    def __init__(self, queue: Management, name: str, value: str = _OMITTED) -> None:
        self.name, self._queue = check_name("limit", name), queue
        if value not in (_OMITTED, ""):  # None is usually a missing value, and must not stand for the whole limit
            check_labels({name: value})
        self.value: str | None = None if value is _OMITTED else value

    def configure(self, **settings: Unpack[LimitSettings]) -> None:
        """Create the limit, or change some settings at once and keep the others. Running jobs finish.

        They are `tasks`, `by`, `max_running`, `rate` and `burst`, and None removes one. A value takes the last three.
        """
        _io.call(self._change(self._to_patch(settings)))

    async def aconfigure(self, **settings: Unpack[LimitSettings]) -> None:
        """Like `configure`, for asyncio."""
        await _io.acall(self._change(self._to_patch(settings)))

    def pause(self) -> None:
        """Keep its jobs from running until `resume`. Running jobs and enqueues continue."""
        _io.call(self._change({"paused": True}))

    async def apause(self) -> None:
        """Like `pause`, for asyncio."""
        await _io.acall(self._change({"paused": True}))

    def resume(self) -> None:
        """End its pause, and lift its holds."""
        _io.call(self._change({"paused": False}))

    async def aresume(self) -> None:
        """Like `resume`, for asyncio."""
        await _io.acall(self._change({"paused": False}))

    def remove(self) -> None:
        """Remove the limit, or the value's own settings. The jobs stay."""
        _io.call(self._change(None))

    async def aremove(self) -> None:
        """Like `remove`, for asyncio."""
        await _io.acall(self._change(None))

    def info(self) -> LimitInfo:
        """Return its settings and its load. Raises RejectedError if the queue has no such limit."""
        return _io.call(self._info())

    async def ainfo(self) -> LimitInfo:
        """Like `info`, for asyncio."""
        return await _io.acall(self._info())

    def _to_patch(self, settings: LimitSettings) -> Json:
        patch: Json = dict(settings)
        owner, known = "limit", list(LimitSettings.__annotations__)
        if self.value is not None:
            owner, known = "value", ["max_running", "rate", "burst"]
        if unknown := patch.keys() - known:
            raise InvalidError(f"{min(unknown)} is not a setting of a {owner}; those are {', '.join(known)}")
        if patch.get("by") is not None:
            check_name("label", patch["by"])
        if "tasks" in patch:
            if isinstance(tasks := patch["tasks"], str) or not isinstance(tasks, Sequence) or not tasks:
                raise InvalidError(f"tasks must be a list of one or more tasks or names, not {tasks!r}")
            patch["tasks"] = [task.name if isinstance(task, Task) else task for task in tasks]
        return check_numbers(patch)

    async def _change(self, patch: Json | None) -> None:
        change = patch if self.value is None else {"values": {self.value: patch}}
        await _configure(self._queue._endpoint, {"limits": {self.name: change}})

    async def _info(self) -> LimitInfo:
        endpoint, value = self._queue._endpoint, {} if self.value is None else {"value": self.value}
        try:
            reply = await _request(endpoint, "LIST", {"view": "limits", "name": self.name} | value)
        except UnknownJobError:
            raise RejectedError(f"queue {endpoint.name} has no limit {self.name}; configure it with its tasks") from None
        [limit] = reply["limits"]
        found = {"tasks": limit["tasks"], "by": limit.get("by")} | (reply["values"][0] if value else limit)
        if "held_until" in found:
            found["held_until"] = _codec.parse_time(found["held_until"])
        return LimitInfo(**known_fields(LimitInfo, found))
