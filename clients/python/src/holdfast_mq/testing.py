"""Tests without a server. With pytest, the fixture `holdfast` is an active `TestClient`."""

from __future__ import annotations

import asyncio
import contextvars
import math
from collections.abc import Iterator
from typing import Any

from . import _io, _run
from ._client import Holdfast
from ._failures import describe
from ._handle import Info, to_info
from ._job import Job
from ._memory import Memory
from ._replies import TOO_LARGE
from ._task import Task
from ._wire import Duration, milliseconds
from .errors import HoldfastError, PermanentError

__all__ = ["TestClient"]

_MAX_RUNS = 10_000


class TestClient:
    """Keeps jobs in memory while its `with` block lasts: those of `client`, or else of every client in the process.

    Jobs pass through real JSON, middleware and steps. IDs, unique names, keys, priorities, batches and failure tasks apply.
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
        A workflow's step is retried until its last try. Jobs of a task without a handler stay enqueued.
        """
        self._run_until(math.inf)

    async def adrain(self) -> None:
        """Like `drain`, for an async test. `async def` handlers run on its loop, and others in a thread."""
        await self._arun_until(math.inf)

    def advance(self, duration: Duration) -> None:
        """Like `drain`, but let exactly this much virtual time pass. Later delays, sleeps and timeouts stay open."""
        self._run_until(self._memory.now + milliseconds(duration))

    async def aadvance(self, duration: Duration) -> None:
        """Like `advance`, for an async test."""
        await self._arun_until(self._memory.now + milliseconds(duration))

    def _run_until(self, time: float) -> None:
        for job in self._jobs(time):
            is_async = job.task._signature.is_async
            if is_async and asyncio._get_running_loop():
                raise HoldfastError("in an async test, use `await adrain()` or `await aadvance(...)`")
            self._end(job, asyncio.run(_run.arun(job)) if is_async else contextvars.copy_context().run(_run.run, job))

    async def _arun_until(self, time: float) -> None:
        for job in self._jobs(time):
            run = _run.arun(job) if job.task._signature.is_async else asyncio.to_thread(_run.run, job)
            self._end(job, await (_io.spawn(run) if job.task._is_workflow else run))  # a suspension cancels its task

    def _jobs(self, until: float) -> Iterator[Job]:
        memory = self._memory
        while records := _io.call(memory.runnable(until)):
            for record in records:
                if record.runs >= _MAX_RUNS:
                    problem = f"has run {_MAX_RUNS} times without ending; test an endless one with advance()"
                    raise HoldfastError(f"job {record.seq} ({record.subject}) {problem}")
                if not record.ended and (task := memory.handler(record)):
                    yield Job(task, memory.lease(record), memory)

    def _end(self, job: Job, ending: _run.Ending) -> None:
        error = ending.error
        if job._lease.outcome is None and _io.call(self._memory.ask(job._lease, ending.body, ending.headers)) == TOO_LARGE:
            error = PermanentError(f"the handler succeeded, but its result of {len(ending.body) - 5} bytes is too large")
            _io.call(self._memory.ask(job._lease, b"+TERM " + describe(error)))
        if error:
            raise error
