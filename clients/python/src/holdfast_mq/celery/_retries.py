"""Ties the retry of a task to the job that runs the task. A replacement with the task's ID counts as a retry.

The retry of a cancelled job is dropped, because a new job would outlive the cancel. The retry of a task with a key
stays in its job; see `_in_place`. Any other retry is a new job.
"""

import asyncio
import contextvars
import itertools
from typing import Any, NamedTuple

from celery import signals, states

from .._runtime import _clock as time
from .._transport._connection import Connection, Unavailable, backoff
from .._transport._endpoint import try_timeout
from .._transport._lease import CANCELLED
from ..errors import RejectedError
from . import _apps, _in_place, _messages, _quota
from ._messages import Fields

PROPERTY = "holdfast_job"
"""The member of a request's properties that has its `Place`, because the task may run in another process."""

failing_request: contextvars.ContextVar[Any] = contextvars.ContextVar("holdfast_failing_request")
"""Set while the worker's main process handles a failure, for which it may send a retry."""


class Place(NamedTuple):
    """The lease of a running task."""

    cluster: str
    ack: str
    queue: str
    entries: int | None
    """The length of the job's journal, if the job has a key and can keep its retry."""

    @property
    def seq(self) -> int:
        return int(self.ack.rsplit(".", 5)[2])


def place_of(request: Any, connection: Connection) -> Place | None:
    place = (request.properties or {}).get(PROPERTY)
    return place if isinstance(place, Place) and place.cluster == (connection.settings.url or "") else None


def offer_of(request: Any, place: Place, queue: str, retry: Fields) -> bytes:
    """Return the reply that saves a retry in its task's job, or else one that only shows whether the job is cancelled."""
    same_order = queue == place.queue and _messages.names_of(retry["headers"]) == _messages.names_of(request)
    if place.entries is None or not same_order or _messages.delay_of(retry) > _in_place.MAX_DELAY:
        return b"+WPI"
    return _in_place.save_command(place.entries, _messages.encode(retry))


async def send_offer(connection: Connection, place: Place, offer: bytes, timeout: float) -> bytes:
    """Return the server's answer."""
    deadline = time.monotonic() + timeout
    for tries in itertools.count():
        try:
            await connection.ready(deadline - time.monotonic())
            answer = (await connection.request(place.ack, offer, try_timeout(tries, deadline))).data
        except Unavailable:
            if time.monotonic() >= deadline:
                raise
            await asyncio.sleep(backoff(tries))
        else:
            if answer.startswith(_in_place.QUOTA):
                raise RejectedError(answer.decode(errors="replace").removeprefix("-ERR "), _quota.ACCOUNT_LIMIT)
            return answer
    raise AssertionError


def needs_job(request: Any, answer: bytes) -> bool:
    """Report whether a retry must be stored as a new job, after this answer to its offer."""
    if answer == CANCELLED:
        request.holdfast_revoked = True
        signals.task_postrun.connect(_store_revoked)  # only now, because every task pays for a receiver
    return answer != CANCELLED and not answer.startswith(b"+SAVED")


def _store_revoked(task: Any, state: str, **_: object) -> None:
    """Replace the state RETRY, which Celery stores after it has sent the retry."""
    if task.request.get("holdfast_revoked") and state in (states.RETRY, states.IGNORED) and _apps.has_backend(task.app):
        _apps.store_revoked(task.app, task.request, "revoked")
