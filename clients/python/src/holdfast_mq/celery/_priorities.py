"""Converts Celery's priorities, of which RabbitMQ has up to 256, to the ten priorities of jobs."""

from typing import Any

from ..errors import InvalidError

HIGHEST = 9
MAXIMUM_ARGUMENT = "x-max-priority"


def maximum_of(queue: Any) -> int | None:
    """Return the highest priority that a kombu queue declares."""
    maximum: int | None = (queue.queue_arguments or {}).get(MAXIMUM_ARGUMENT, queue.max_priority)
    return maximum


def to_job_priority(priority: Any, maximum: int | None, *, zero_first: bool) -> int:
    """Merge two priorities only where the application's previous broker does so too, and otherwise raise InvalidError."""
    if zero_first:  # kombu limits the priorities for Redis to the same range
        return HIGHEST - min(max(int(priority), 0), HIGHEST)
    level = float(priority) if maximum is None else min(float(priority), int(maximum))
    if level not in range(HIGHEST + 1):
        raise InvalidError(
            f"holdfast:// has the priorities 0 to {HIGHEST}, not {priority!r}; renumber the priorities, "
            f"or set task_queue_max_priority = {HIGHEST} to run all higher ones as {HIGHEST}"
        )
    return int(level)
