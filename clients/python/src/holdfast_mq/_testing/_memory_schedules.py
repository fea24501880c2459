"""The schedules of the test client."""

import base64
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

from ._memory_cron import Pattern, parse_pattern
from ._memory_rules import Rejection, check_job, is_name

_FOR_SINGLE_JOBS = {"Holdfast-Id", "Holdfast-Delay", "Holdfast-Deliver-At", "Holdfast-Batch", "Holdfast-After"}


@dataclass
class StoredSchedule:
    request: dict[str, Any]
    pattern: Pattern
    next: datetime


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
            self.stored[key] = StoredSchedule(request, pattern, first)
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

    def fire(self, now: datetime) -> Iterator[tuple[str, dict[str, str], bytes]]:
        """Return the subject, headers and payload of a job for each schedule that is due."""
        for key, schedule in list(self.stored.items()):
            if schedule.next > now:
                continue
            at = schedule.next.astimezone(UTC).isoformat(timespec="milliseconds")
            if following := schedule.pattern(now):
                schedule.next = following
            else:
                del self.stored[key]
            request = schedule.request
            unique = {} if request.get("overlap") else {"Holdfast-Unique": f"schedule-{request['name']}"}
            headers = unique | request["headers"] | {"X-Holdfast-Scheduled-At": at}
            yield request["subject"], headers, base64.b64decode(request["data"])
