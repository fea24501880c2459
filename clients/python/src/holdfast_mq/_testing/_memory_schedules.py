"""The schedules of the test client."""

import base64
import contextlib
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any, Protocol

from ._memory_cron import Pattern, parse_pattern
from ._memory_rules import Rejection, check_job, is_name
from ._memory_tenants import TenantFull

_FOR_SINGLE_JOBS = {"Holdfast-Id", "Holdfast-Delay", "Holdfast-Deliver-At", "Holdfast-Batch", "Holdfast-After"}
_MAX_LATE_FIRINGS = 10


class FiredJob(Protocol):
    errors: list[str]

    @property
    def ended(self) -> bool: ...


type Store = Callable[[str, dict[str, str], bytes], tuple[FiredJob, bool]]
"""Stores a subject, headers and a payload. Returns the job, and whether that is an earlier one."""


@dataclass
class StoredSchedule:
    request: dict[str, Any]
    pattern: Pattern
    next: datetime
    late: list[datetime] = field(default_factory=list)
    """The firings that wait for the end of `holder`."""
    holder: FiredJob | None = None

    def enqueue(self, at: datetime, store: Store) -> tuple[FiredJob, bool]:
        request = self.request
        unique = {} if request.get("overlap") else {"Holdfast-Unique": f"schedule-{request['name']}"}
        firing = {"X-Holdfast-Scheduled-At": at.astimezone(UTC).isoformat(timespec="milliseconds")}
        return store(request["subject"], unique | request["headers"] | firing, base64.b64decode(request["data"]))


class MemorySchedules:
    def __init__(self) -> None:
        self.stored: dict[tuple[str, str, str], StoredSchedule] = {}
        """By queue, tenant and name."""

    def apply(self, queue: str, request: dict[str, Any], now: datetime) -> None:
        """Store or delete a schedule."""
        if not is_name(request["name"]):
            raise Rejection("invalid name of a schedule: use 1 to 255 bytes")
        if request.get("action") == "delete":
            self._delete(queue, request.get("tenant"), request["name"])
            return
        if single := request["headers"].keys() & _FOR_SINGLE_JOBS:
            raise Rejection(f"{min(single)} cannot be combined with a schedule: remove that option")
        check_job(request["headers"], base64.b64decode(request["data"]))
        pattern = parse_pattern(request["pattern"].strip(), request.get("time_zone"))
        key = queue, request["headers"].get("Holdfast-Tenant", ""), request["name"]
        old = self.stored.get(key)
        if old and all(old.request.get(f) == request.get(f) for f in ("pattern", "time_zone")):
            old.request = request
        elif first := pattern(now):
            self.stored[key] = StoredSchedule(request, pattern, first, old.late if old else [], old.holder if old else None)
        else:
            raise Rejection(f'"{request["pattern"]}" never fires: use a date that exists and is in the future')

    def _delete(self, queue: str, tenant: str | None, name: str) -> None:
        found = [key for key in self.stored if (key[0], key[2]) == (queue, name) and tenant in (None, key[1])]
        if len(found) > 1:
            remedy = "name the tenant, or an empty one for the schedule without"
            raise Rejection(f'several tenants of queue {queue} have a schedule "{name}": {remedy}')
        for key in found:
            del self.stored[key]

    def firings(self) -> list[datetime]:
        return [schedule.next for schedule in self.stored.values()]

    def fire(self, now: datetime, store: Store) -> None:
        """Store a job for each schedule that is due. A firing is late if it finds a job that has failed."""
        for key, schedule in list(self.stored.items()):
            at = schedule.next
            if at > now:
                continue
            if following := schedule.pattern(now):
                schedule.next = following
            else:
                del self.stored[key]
            with contextlib.suppress(TenantFull):
                job, _ = schedule.enqueue(at, store)
                if job.errors and len(schedule.late) < _MAX_LATE_FIRINGS:
                    schedule.late.append(at)
                    schedule.holder = job

    def fire_late(self, store: Store) -> None:
        """Store the job of each late firing whose previous job has ended."""
        for schedule in self.stored.values():
            if schedule.late and schedule.holder and schedule.holder.ended:
                with contextlib.suppress(TenantFull):
                    schedule.holder, is_duplicate = schedule.enqueue(schedule.late[0], store)
                    if not is_duplicate:
                        del schedule.late[0]
