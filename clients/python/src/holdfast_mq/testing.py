"""Tests without a server. With pytest, the fixture `holdfast` is an active `TestClient`."""

from __future__ import annotations

import asyncio
import contextvars
from collections.abc import Iterator
from typing import Any

from . import _io, _run
from ._client import Holdfast
from ._handle import Info, to_info
from ._job import Job
from ._memory import Memory
from ._replies import TOO_LARGE
from ._task import Task
from .errors import HoldfastError, PermanentError

__all__ = ["TestClient"]

_MAX_RUNS = 10_000


class TestClient:
    """Keeps jobs in memory while its `with` block lasts: those of `client`, or else of every client in the process.

    Jobs pass through real JSON, middleware and steps. IDs, unique names, keys, priorities and batches apply.
    Schedules do not fire, and timeouts and TTLs do not expire.
    """

    __test__ = False  # for pytest

    def __init__(self, client: Holdfast | None = None) -> None:
        self._target: Any = client or Holdfast
        self._memory = Memory()

    def __enter__(self) -> TestClient:
        self._previous = vars(self._target).get("_stand_in")
        self._target._stand_in = self._memory
        return self

    def __exit__(self, *_: object) -> None:
        self._target._stand_in = self._previous
        if self._previous is None and self._target is not Holdfast:
            del self._target._stand_in

    def enqueued(self, task: Task[..., Any]) -> list[Info]:
        """Return the jobs of a task that have not ended, oldest first."""
        subject = f"{task.queue.name.lower()}.{task.name}"
        return [to_info(self._memory.info(job)) for job in self._memory.jobs if job.subject == subject and not job.ended]

    def drain(self) -> None:
        """Run jobs in this thread until none can run, and raise the first error. The next drain retries that job.

        Delays and sleeps are skipped. A `wait_for` without its signal times out, unless it has no timeout.
        Jobs of a task without a handler stay enqueued.
        """
        for job in self._jobs():
            is_async = job.task._signature.is_async
            if is_async and asyncio._get_running_loop():
                raise HoldfastError("in an async test, use `await adrain()`")
            self._end(job, asyncio.run(_run.arun(job)) if is_async else contextvars.copy_context().run(_run.run, job))

    async def adrain(self) -> None:
        """Like `drain`, for an async test. `async def` handlers run on its loop, and others in a thread."""
        for job in self._jobs():
            self._end(job, await (_run.arun(job) if job.task._signature.is_async else asyncio.to_thread(_run.run, job)))

    def _jobs(self) -> Iterator[Job]:
        memory = self._memory
        while records := _io.call(memory.runnable(self._handler)):
            for record in records:
                if record.runs >= _MAX_RUNS:
                    raise HoldfastError(f"job {record.seq} ({record.subject}) has run {_MAX_RUNS} times without ending")
                if not record.ended and (task := self._handler(record.subject)):
                    yield Job(task, memory.lease(record), memory)

    def _handler(self, subject: str) -> Task[..., Any] | None:
        queue, _, name = subject.partition(".")
        return next(
            (q._handlers[name] for q in self._memory.queues if q.name.lower() == queue and name in q._handlers), None
        )

    def _end(self, job: Job, ending: _run.Ending) -> None:
        error = ending.error
        if job._lease.outcome is None and _io.call(self._memory.ask(job._lease, ending.body, ending.headers)) == TOO_LARGE:
            error = PermanentError(f"the handler succeeded, but its result of {len(ending.body) - 5} bytes is too large")
            _io.call(self._memory.ask(job._lease, b"+TERM " + _run.describe(error)))
        if error:
            raise error
