"""The limits in the test client's server. It stores and checks their settings, but they hold no job back."""

import copy
from collections import Counter, defaultdict
from typing import Any

from ._memory_rules import Rejection, check_rate

Json = dict[str, Any]
MAX_LIMITS = 32


class MemoryLimits:
    def __init__(self) -> None:
        self._limits: defaultdict[str, Json] = defaultdict(dict)  # by queue and name

    def configure(self, queue: str, changes: Json) -> None:
        limits = copy.deepcopy(self._limits[queue])
        for name, change in changes.items():
            if change and name in limits and change.get("by", limits[name].get("by")) != limits[name].get("by"):
                limits[name].pop("values", None)
        _merge(limits, changes)
        if len(limits) > MAX_LIMITS:
            raise Rejection(f"a queue has at most {MAX_LIMITS} limits: remove one")
        for name, limit in limits.items():
            if "tasks" not in limit:
                raise Rejection(f'the limit "{name}" is new, so it needs its tasks')
            if limit.get("values") and "by" not in limit:
                raise Rejection(f'the limit "{name}" has no values: set "by" to the name of a label')
            for settings in (limit, *limit.get("values", {}).values()):
                if settings.get("rate", "unlimited") != "unlimited":
                    check_rate(settings["rate"])
        for task, count in Counter(task for limit in limits.values() for task in set(limit["tasks"])).items():
            if count > 1:
                raise Rejection(f'the task "{task}" has another limit: a task has at most one')
        self._limits[queue] = limits

    def covers(self, subject: str) -> bool:
        queue, _, task = subject.partition(".")
        return any(task in limit["tasks"] for limit in self._limits[queue].values())

    def describe(self, queue: str, request: Json) -> Json:
        if (limit := self._limits[queue].get(request["name"])) is None:
            return {"error": {"err_code": 10037, "description": "limit not found"}}
        return {"limits": [limit], "values": [limit.get("values", {}).get(request.get("value"), {})]}


def _merge(settings: Json, changes: Json) -> None:
    for name, change in changes.items():
        if change is None:
            settings.pop(name, None)
        elif isinstance(change, dict):
            _merge(settings.setdefault(name, {}), change)
        else:
            settings[name] = change
