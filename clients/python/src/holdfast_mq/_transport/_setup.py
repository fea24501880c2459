"""Remembers what a client has set up in a queue, so that its worker can warn when that is gone."""

from typing import Any

MAX_SCHEDULES = 1000
_MAX_LISTED = 20


class Setup:
    def __init__(self) -> None:
        self._of_queue: set[str] = set()
        self._of_consumer: set[str] = set()

    def record(self, verb: str, request: dict[str, Any]) -> None:
        """Record a request that has succeeded."""
        if verb == "SCHEDULE":
            schedule = f"the schedule {request['name']}"
            if request.get("action") == "delete":
                self._of_queue.discard(schedule)
            elif len(self._of_queue) < MAX_SCHEDULES:
                self._of_queue.add(schedule)
        elif verb == "CONFIGURE":
            for key, value in request.get("consumer", {}).items():
                name = key.removeprefix("holdfast.").replace("max_ack_pending", "max_running")
                (self._of_consumer.discard if value is None else self._of_consumer.add)(f"the setting {name}")
            if "paused" in request:
                (self._of_consumer.add if request["paused"] else self._of_consumer.discard)("the pause")
            if request.get("tenants") or request.get("tenant_max_jobs"):
                self._of_queue.add("the settings of tenants")
            for name, change in request.get("limits", {}).items():
                (self._of_queue.discard if change is None else self._of_queue.add)(f"the limit {name}")
            if request.get("history"):
                self._of_queue.add("the setting history")

    def describe_loss(self, first: str, previous: str, current: str, *, new_consumer: bool) -> str | None:
        """Return a warning if something is gone. The arguments are `queue_created` in three declarations of one worker."""
        is_new_queue = current not in (first, previous)  # the first one may be restored
        lost = sorted(self._of_consumer) + (sorted(self._of_queue) if is_new_queue else [])
        if not lost or not (is_new_queue or new_consumer):
            return None
        listed = ", ".join(lost[:_MAX_LISTED]) + ", ..." * (len(lost) > _MAX_LISTED)
        return (
            f"the {'queue' if is_new_queue else 'consumer'} was deleted and declared again, so what this process had set up "
            f"is gone: {listed}; restart the process, or run `holdfast queue restore --replace-empty`"
        )
