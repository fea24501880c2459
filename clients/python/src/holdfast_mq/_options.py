"""The options of a job, and the headers that they become."""

import base64
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Literal, TypedDict

from . import _codec
from ._codec._changes import Guard
from ._transport._labels import LABELS, encode_labels
from ._transport._wire import Duration, duration, encode_headers, or_now
from ._workflow._workflow_options import WorkflowOptions
from .errors import InvalidError

PRIORITIES = {"low": 1, "normal": 4, "high": 7, "urgent": 9}


@dataclass(frozen=True)
class Debounce:
    """Of the jobs with this name, run only the last: `delay` after its enqueue, or at most `max_wait` after the first."""

    name: str
    delay: Duration
    max_wait: Duration | None = None


class Options(TypedDict, total=False):
    """The options of `Queue.task` and `Task.using`. None removes a default of the task.

    A duration is a number of seconds, a timedelta, or text such as "90s", "2h" or "3d".
    """

    id: str | None
    """The job's name. Another enqueue with it stores nothing while the job or its record exists.

    If that enqueue is for another task, it raises `IdTakenError`.
    """
    reuse_id: bool | None
    """Accept the ID of a dead or cancelled job."""
    priority: Literal["low", "normal", "high", "urgent"] | int | None
    """A name, or 0 to 9, where 9 runs first."""
    delay: Duration | None
    """How long the job waits before it may run. With "forever" it waits for `Handle.run_now`."""
    at: datetime | None
    """When the job may run. It needs a time zone."""
    key: str | None
    """Jobs with the same key run one at a time, in order."""
    unique: str | None
    """Another enqueue of the task with this name stores nothing while the job waits or runs."""
    message: tuple[str, Any] | None
    """A topic and a value for `Job.receive_all`. The job with the name `unique` gets it, and is stored first if needed.

    `id` then names the message instead of the job, and a repeat within a day stores nothing.
    """
    debounce: Debounce | None
    tenant: str | None
    """Tenants share the workers fairly, and each has its own IDs, keys and unique names."""
    labels: Mapping[str, str] | None
    """Up to four names with values, by which `Queue.jobs`, `cancel` and limits find the job. They add to the task's own."""
    max_attempts: int | None
    backoff: Duration | tuple[Duration, Duration] | None
    """The pause after the first failure, which then doubles; or that and the longest pause."""
    timeout: Duration | None
    """The longest attempt. The default is one hour."""
    ttl: Duration | None
    """The job is cancelled if it has not ended this long after its enqueue."""
    batches: Sequence[str] | None
    """The batches that the job joins."""
    after: Sequence[str] | None
    """The batches that the job waits for."""
    run_on_failure: bool | None
    """Run even if a job that this one waits for has failed."""
    headers: Mapping[str, str] | None
    """Further headers, which the handler finds in `Job.headers`."""


def _priority(value: str | int) -> str:
    number = PRIORITIES.get(value) if isinstance(value, str) else value
    if type(number) is not int or not 0 <= number <= 9:
        raise InvalidError(f"expected {', '.join(PRIORITIES)} or 0 to 9, not {value!r}")
    return str(number)


def _time(value: datetime) -> str:
    if not isinstance(value, datetime) or value.utcoffset() is None:
        raise InvalidError(f"expected a datetime with a time zone, not {value!r}")
    return value.isoformat()


def _name(value: object) -> str:
    if isinstance(value, bool):  # unique=True would make all jobs of the task duplicates of the first
        raise InvalidError(f'expected a name such as "order-17", not {value}')
    return str(value)


def _names(value: Sequence[str]) -> str | None:
    if isinstance(value, str) or any("," in name for name in value):
        raise InvalidError(f"expected a list of names without commas, not {value!r}")
    return ",".join(value) or None


_HEADERS: dict[str, tuple[str, Callable[[Any], str | None]]] = {
    "id": ("Holdfast-Id", _name),
    "reuse_id": ("Holdfast-Reuse-Id", lambda on: "true" if on else None),
    "priority": ("Holdfast-Priority", _priority),
    "delay": ("Holdfast-Delay", lambda delay: delay if delay == "forever" else duration(or_now(delay))),
    "at": ("Holdfast-Deliver-At", _time),
    "key": ("Holdfast-Key", _name),
    "unique": ("Holdfast-Unique", _name),
    "tenant": ("Holdfast-Tenant", _name),
    "labels": (LABELS, encode_labels),
    "max_attempts": ("Holdfast-Max-Attempts", str),
    "backoff": ("Holdfast-Backoff", lambda v: ",".join(map(duration, v if isinstance(v, tuple) else [v]))),
    "timeout": ("Holdfast-Timeout", duration),
    "ttl": ("Nats-TTL", duration),
    "batches": ("Holdfast-Batch", _names),
    "after": ("Holdfast-After", _names),
    "run_on_failure": ("Holdfast-On-Failure", lambda on: "run" if on else None),
}


def _message(message: object, guard: Guard | None) -> str:
    match message:
        case (str(topic), value) if topic.split() == [topic]:
            what = f"the value of the message to {topic!r}"
            try:
                return f"{topic} base64:{base64.b64encode(_codec.encode_signal(value, guard, what)).decode()}"
            except ValueError as error:
                raise InvalidError(f"{what} is not JSON that restores it: {error}") from None
    raise InvalidError('message: expected a topic without spaces and a value, such as ("alerts", event)')


def to_headers(options: Mapping[str, Any], guard: Guard | None = None) -> dict[str, str]:
    headers = dict(options.get("headers") or {})
    for option, value in options.items():
        if option in WorkflowOptions.__annotations__:
            raise InvalidError(f"{option} is not an option of a job, but of a workflow; give it to @queue.workflow")
        if option not in Options.__annotations__:
            raise InvalidError(f"{option} is not an option of a job; those are {', '.join(Options.__annotations__)}")
        if value is not None and option in _HEADERS:
            header, convert = _HEADERS[option]
            try:
                if (text := convert(value)) is not None:
                    headers[header] = text
            except InvalidError as error:
                raise InvalidError(f"{option}: {error}") from None
    if (message := options.get("message")) is not None:
        headers["Holdfast-Message"] = _message(message, guard)
    if debounce := options.get("debounce"):
        if any(options.get(other) is not None for other in ("unique", "delay", "at")):
            raise InvalidError("debounce sets the unique name and the delay, so it excludes unique, delay and at")
        headers |= {"Holdfast-Unique": debounce.name, "Holdfast-Replace": "true"}
        headers["Holdfast-Delay"] = duration(or_now(debounce.delay))
        if debounce.max_wait is not None:
            headers["Holdfast-Max-Delay"] = duration(debounce.max_wait)
    encode_headers(headers)  # reject control characters where the option was written
    return headers
