"""Ties the retry of a task to the job that runs the task. A replacement with the task's ID counts as a retry.

The retry of a cancelled job is dropped, because a new job would outlive the cancel.
"""

from __future__ import annotations

import asyncio
import contextvars
import itertools
from typing import Any, NamedTuple

from celery import signals, states

from .._runtime import _clock as time
from .._transport._connection import Connection, Unavailable, backoff
from .._transport._endpoint import try_timeout
from .._transport._lease import CANCELLED
from . import _apps

PROPERTY = "holdfast_job"
"""The member of a request's properties that has its `Place`, because the task may run in another process."""

failing_request: contextvars.ContextVar[Any] = contextvars.ContextVar("holdfast_failing_request")
"""Set while the worker's main process handles a failure, for which it may send a retry."""


class Place(NamedTuple):
    """The lease of a running task."""

    cluster: str
    ack: str


def place_of(request: Any, connection: Connection) -> Place | None:
    place = (request.properties or {}).get(PROPERTY)
    return place if isinstance(place, Place) and place.cluster == (connection.settings.url or "") else None


async def offer(connection: Connection, place: Place, timeout: float) -> bytes:
    """Offer a retry to its task's job, and return the server's answer."""
    deadline = time.monotonic() + timeout
    for tries in itertools.count():
        try:
            await connection.ready(deadline - time.monotonic())
            return (await connection.request(place.ack, b"+WPI", try_timeout(tries, deadline))).data
        except Unavailable:
            if time.monotonic() >= deadline:
                raise
            await asyncio.sleep(backoff(tries))
    raise AssertionError


def needs_job(request: Any, answer: bytes) -> bool:
    """Report whether a retry must be stored as a new job, after this answer to its offer."""
    if answer == CANCELLED:
        request.holdfast_revoked = True
        signals.task_postrun.connect(_store_revoked)  # only now, because every task pays for a receiver
    return answer != CANCELLED


def _store_revoked(task: Any, state: str, **_: object) -> None:
    """Replace the state RETRY, which Celery stores after it has sent the retry."""
    if task.request.get("holdfast_revoked") and state in (states.RETRY, states.IGNORED) and _apps.has_backend(task.app):
        _apps.store_revoked(task.app, task.request, "revoked")
