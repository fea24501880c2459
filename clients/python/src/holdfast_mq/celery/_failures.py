"""Follows the jobs of tasks that have no result, because a job can end without a worker that would store one."""

import concurrent.futures
import contextlib
from collections.abc import Callable, Coroutine
from typing import Any

from celery import exceptions, states

from .._runtime import _clock as time
from .._runtime import _io
from ..errors import UnconfirmedError
from ._jobs import Job

FIRST_PAUSE, LONGEST_PAUSE = 0.5, 5.0  # between two searches of a wait
TASKS_PER_SECOND = 200  # a wait for many tasks pauses for longer
SEARCH_TIME = 2.0  # how long a search may delay a reader

Search = Coroutine[Any, Any, dict[str, Job]]


def outcome_of(job: Job) -> tuple[str, Exception]:
    """Return the state and the exception of a task whose job is dead or cancelled."""
    name = f"the job {job.info['seq']} of {job.queue}"
    if job.info["state"] == "cancelled":
        return states.REVOKED, exceptions.TaskRevokedError(f"{name} was cancelled or purged")
    cause = (job.info.get("errors") or [{}])[-1].get("text") or job.info.get("reason", "")
    is_lost = job.info.get("reason") == "ack_wait" or cause.startswith("WorkerLostError")
    kind = exceptions.WorkerLostError if is_lost else exceptions.TaskError
    return states.FAILURE, kind(f"{name} is dead: {cause.removeprefix('WorkerLostError: ')}")


class Searches:
    """Repeats a search in the background, so that a slow one delays neither a result nor a timeout."""

    def __init__(self, search: Callable[[list[str]], Search]) -> None:
        self._search = search
        self._pause = FIRST_PAUSE
        self._due = time.monotonic() + self._pause
        self._running: concurrent.futures.Future[dict[str, Job]] | None = None

    def poll(self, task_ids: Callable[[], list[str]], *, is_last: bool) -> dict[str, Job]:
        """Return what the latest search has found. The last call waits for a search."""
        if not self._running and (is_last or time.monotonic() >= self._due):
            ids = task_ids()
            self._pause = max(min(2 * self._pause, LONGEST_PAUSE), len(ids) / TASKS_PER_SECOND)
            self._running = _io.submit(self._search(ids))
        if not self._running or not (is_last or self._running.done()):
            return {}
        jobs = {}
        with contextlib.suppress(UnconfirmedError, concurrent.futures.TimeoutError):  # an outage fails no task
            jobs = self._running.result(SEARCH_TIME)
        self.close()
        self._due = time.monotonic() + self._pause
        return jobs

    def close(self) -> None:
        if self._running:
            self._running.cancel()
            self._running = None
