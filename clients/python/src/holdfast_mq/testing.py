"""Tests in memory or on a real node.

With pytest, the fixture `holdfast` is an active `TestClient`, and `holdfast_node` is an active `TestNode`.
"""

import asyncio
import concurrent.futures
import contextlib
import contextvars
import math
import os
import threading
from collections.abc import Callable, Iterator
from typing import Any, Literal

from ._client import Holdfast
from ._handle import Info, to_info
from ._runtime import _io
from ._task import Task
from ._testing._memory import Memory
from ._testing._node import DevNode
from ._transport._connection import Connection
from ._transport._endings import (
    UNREAD,
    NeedsWorkflow,
    Unreadable,
    describe_job,
    describe_lost_result,
    describe_put_off,
    join_success,
    log_unread,
    split_success,
)
from ._transport._lease import Cause
from ._transport._replies import TOO_LARGE
from ._transport._results import too_large
from ._transport._settings import VARIABLES, Settings
from ._transport._wire import Duration, milliseconds, seconds
from ._worker import _run
from ._worker._handler import Handler, Run
from .errors import HoldfastError, InvalidError, PermanentError

__all__ = ["TestClient", "TestNode"]

_MAX_RUNS = 10_000


class TestClient:
    """Keeps jobs in memory while its `with` block lasts: those of `client`, or else of every client in the process.

    It behaves like a server with default settings. Jobs pass through real JSON, middleware and steps, failed attempts are
    retried after their backoff, and schedules fire in `advance`. It also rejects a value that JSON changes, which would
    only get a warning with a server. Every test client is strict in this way, so `strict` has no effect and cannot be False.
    """

    __test__ = False  # for pytest

    def __init__(self, client: Holdfast | None = None, *, strict: Literal[True] = True) -> None:
        if not strict:
            raise InvalidError("a test client always behaves like the server; remove strict=False")
        self._target: Any = client or Holdfast
        self._memory = Memory()
        self._declared: set[Handler] = set()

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
        jobs = [job for job in self._memory.jobs if job.subject == subject and not job.ended]
        return [to_info(self._memory.info(job), task.queue._endpoint) for job in jobs]

    def drain(self) -> None:
        """Run jobs in this thread until none can run, and raise the error of the first job that dies.

        Delays, backoffs and sleeps are skipped. A `wait_for` without its signal times out, unless it has no timeout.
        Jobs of a task without a handler stay enqueued, and schedules do not fire.
        A workflow's job that the code cannot read is put off until the next call, with a warning.
        A durable call in a plain task raises HoldfastError.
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
            with self._timeout(job):
                ending = asyncio.run(self._arun(job)) if is_async else contextvars.copy_context().run(_run.run, job)
            self._end(job, ending)

    async def _arun_until(self, time: float) -> None:
        for job in self._jobs(time):
            run = self._arun(job) if job.task._signature.is_async else asyncio.to_thread(_run.run, job)
            with self._timeout(job):  # a suspension or a stop cancels the task
                ending = await _io.spawn(run)
            self._end(job, ending)

    async def _arun(self, job: Run) -> _run.Ending:
        """Run an `async def` handler in this task, which a stop cancels."""
        loop, task = asyncio.get_running_loop(), asyncio.current_task()
        assert task

        def cancel() -> None:
            with contextlib.suppress(RuntimeError):  # the run has just ended, and its loop is closed
                loop.call_soon_threadsafe(task.cancel)

        job._lease.on_stop = cancel
        return await _run.arun(job)

    def _timeout(self, job: Run) -> contextlib.ExitStack:
        stack = contextlib.ExitStack()
        if timeout := job.headers.get("Holdfast-Timeout"):
            timer = threading.Timer(seconds(timeout), job._lease.stop, [Cause.TIMEOUT])
            timer.start()
            stack.callback(timer.cancel)
        return stack

    def _declare_crons(self) -> None:
        """Declare the schedules of tasks with `cron`, as a worker does at its start."""
        for queue in list(self._memory.queues if self._target is Holdfast else self._target._queues.values()):
            for name in queue._crons:
                if (task := queue._handlers[name]) not in self._declared:
                    _io.call(queue._declare_cron(name))
                    self._declared.add(task)

    def _jobs(self, until: float) -> Iterator[Run]:
        memory = self._memory
        memory.put_off.clear()
        self._declare_crons()
        while records := _io.call(memory.runnable(until)):
            known = len(memory.jobs)
            top = -1  # the highest priority of the jobs that these have enqueued
            for record in records:
                top, known = max([top, *(job.priority for job in memory.jobs[known:])]), len(memory.jobs)
                if top > record.priority:
                    break
                if record.runs >= _MAX_RUNS:
                    problem = f"has run {_MAX_RUNS} times without ending; test an endless one with advance()"
                    raise HoldfastError(f"job {record.seq} ({record.subject}) {problem}")
                if not record.ended and memory.start_time(record) <= memory.now and (task := memory.handler(record)):
                    yield task._job_class(task, memory.lease(record), memory)

    def _end(self, job: Run, ending: _run.Ending) -> None:
        memory, lease, error = self._memory, job._lease, ending.error
        record, name = memory.jobs[job.seq - 1], describe_job(job.seq, job.task.name, job.task.queue.name)
        answer = _io.call(memory.ask(lease, ending.body, ending.headers)) if lease.outcome is None else b""
        if answer == TOO_LARGE:
            bare, result = split_success(ending.body)
            _io.log.warning("%s %s", name, describe_lost_result(too_large(result)))
            answer = _io.call(memory.ask(lease, join_success(bare, too_large(result)), ending.headers))
        if answer.startswith(UNREAD):
            log_unread(name, answer)
            error = PermanentError(record.errors[-1]) if record.state == "dead" else None
        if isinstance(error, NeedsWorkflow):
            raise HoldfastError(str(error)) from error
        if isinstance(error, Unreadable):
            _io.log.warning("%s", describe_put_off(name, error))
        elif error and record.state == "dead":
            raise error


class TestNode:
    """Runs a real, empty node while its `with` block lasts, and connects every client in the process to it.

    A client's own address and credentials do not apply meanwhile. For subprocesses, NATS_URL names the node, and the other
    variables of a connection are unset. Time is real, and jobs need a worker: `with queue.worker(): ...`.

    The server is the one in HOLDFAST_BINARY, or else that of the package holdfast-mq-server, or else `holdfast` on PATH.
    """

    __test__ = False  # for pytest

    url: str
    """The node's address for clients."""
    console: str
    """The address of its web console."""

    def __enter__(self) -> TestNode:
        with contextlib.ExitStack() as stack:
            node = DevNode()
            stack.callback(node.stop)
            self.url, self.console = node.url, node.console
            self._connections: dict[Holdfast, Connection] = {}
            stack.enter_context(_only_nats_url(self.url))
            stack.enter_context(_redirected(self._connection_of))
            stack.callback(self._disconnect)
            self._cleanup = stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._cleanup.close()

    def _connection_of(self, client: Holdfast) -> Connection:
        with _io.lock():
            connection = self._connections.get(client)
            if connection is None or connection.loop is not _io.loop():  # a forked process needs its own
                settings = Settings(self.url, name=client._settings.name, timeout=client._settings.timeout)
                connection = self._connections[client] = Connection(settings)
            return connection

    def _disconnect(self) -> None:
        """Stop the workers that the test has left running, which would otherwise wait for this node for ever."""
        for client, connection in list(self._connections.items()):
            workers = [worker for worker in list(client._workers) if worker.endpoint.connection is connection]
            for worker in workers:
                worker.stop(0)
            concurrent.futures.wait([worker.start() for worker in workers])
            _io.call(connection.close())


@contextlib.contextmanager
def _redirected(connection_of: Callable[[Holdfast], Connection]) -> Iterator[None]:
    previous = Holdfast._redirect, Holdfast._stand_in
    Holdfast._redirect = connection_of
    Holdfast._stand_in = None  # a test client, such as that of an autouse fixture, would take the jobs
    try:
        yield
    finally:
        Holdfast._redirect, Holdfast._stand_in = previous


@contextlib.contextmanager
def _only_nats_url(url: str) -> Iterator[None]:
    previous = {name: os.environ.pop(name) for name in VARIABLES if name in os.environ}
    os.environ["NATS_URL"] = url
    try:
        yield
    finally:
        os.environ.pop("NATS_URL", None)
        os.environ.update(previous)
