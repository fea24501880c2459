"""Hands leased jobs to threads and to an event loop."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import contextvars
import functools
import queue as queues
import signal
import threading
import time
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, TypedDict

from . import _io, _run
from ._io import log
from ._job import Job
from ._leases import Lease, LeaseLoop
from ._wire import Duration, check_token, seconds
from .errors import HoldfastError, InvalidError, UnconfirmedError

if TYPE_CHECKING:
    from typing_extensions import Unpack

    from ._client import Queue

DEFAULT_TIMEOUT = 3600.0
UNKNOWN_TASK_PATIENCE = 3600.0
MAX_UNKNOWN_TASKS = 1000


class WorkerOptions(TypedDict, total=False):
    concurrency: int
    """How many jobs run at once. The default is 10."""
    grace: Duration
    """How long a shutdown waits for running jobs. The default is 25 s."""
    service: str | None
    """Take only the jobs of this process's tasks, so that several services can share the queue."""
    name: str | None
    """What job info shows as the worker. The default is the client's name, or the host and process ID."""
    on_error: Callable[[BaseException, Job | None], object] | None
    """Called after each failed attempt, and with None for a problem of the worker itself. Both are logged anyway."""


class Worker:
    """Runs a queue's jobs in the background while its `with` or `async with` block lasts. `Queue.worker` makes one.

    `def` handlers run in threads. `async def` handlers run on the loop of `async with`, or else on one of their own.
    """

    def __init__(self, queue: Queue, **options: Unpack[WorkerOptions]) -> None:
        if unknown := options.keys() - WorkerOptions.__annotations__.keys():
            raise InvalidError(f"{min(unknown)} is not an option of a worker: {', '.join(WorkerOptions.__annotations__)}")
        concurrency, service = options.get("concurrency", 10), options.get("service")
        if not isinstance(concurrency, int) or concurrency < 1:
            raise InvalidError(f"concurrency must be at least 1, not {concurrency!r}")
        if not queue._handlers and not queue._fallback:
            raise InvalidError(f"the queue {queue.name} has no tasks; import the modules that define them first")
        self._queue, self._endpoint = queue, queue._endpoint
        self._grace, self._on_error = seconds(options.get("grace", 25)), options.get("on_error")
        self._leases = LeaseLoop(
            self._endpoint,
            self._dispatch,
            self._report,
            concurrency=concurrency,
            name=options.get("name"),
            service=service and check_token("a service", service),
            tasks=list(queue._handlers),
        )
        self._unknown: dict[str, tuple[float, float]] = {}  # when each task was first seen, and last logged
        self._jobs: queues.SimpleQueue[Job | None] = queues.SimpleQueue()
        self._threads = 0
        self._in_threads: set[Job] = set()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._owns_loop = False
        self._done: concurrent.futures.Future[None] | None = None

    @property
    def healthy(self) -> bool:
        """Whether the worker is connected and takes jobs. Use it for a health check."""
        return self._leases.healthy

    def stop(self, grace: Duration | None = None) -> None:
        """Begin the shutdown, from any thread. Jobs that outlast `grace` are returned without using an attempt."""
        delay = self._grace if grace is None else seconds(grace)
        self._endpoint.connection.loop.call_soon_threadsafe(self._leases.stop, delay)

    def run(self) -> None:
        """Work until SIGTERM, Ctrl-C or `stop`, and shut down. A second signal ends the grace period."""
        run_until_signal([self])

    def __enter__(self) -> Worker:
        self._start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
        self._start().result()

    async def __aenter__(self) -> Worker:
        self._loop = asyncio.get_running_loop()
        return self.__enter__()

    async def __aexit__(self, *_: object) -> None:
        self.stop()
        await asyncio.shield(asyncio.wrap_future(self._start()))

    def _start(self) -> concurrent.futures.Future[None]:
        if self._done is None:
            self._queue._client._workers.add(self)
            self._done = _io.submit(self._main())
        return self._done

    async def _main(self) -> None:
        schedules = _io.spawn(self._declare_schedules())
        try:
            await self._leases.run()
        except HoldfastError as error:
            self._report(error)
            raise
        finally:
            schedules.cancel()
            self._queue._client._workers.discard(self)
            for _ in range(self._threads):
                self._jobs.put(None)
            if self._loop and self._owns_loop:
                self._loop.call_soon_threadsafe(self._loop.stop)

    async def _declare_schedules(self) -> None:
        for name, (pattern, time_zone) in list(self._queue._crons.items()):
            while True:
                try:
                    await self._queue._put_schedule(name, pattern, self._queue._handlers[name].call(), time_zone, {})
                    break
                except UnconfirmedError as error:
                    self._report(error)
                except HoldfastError as error:
                    self._leases.fail(type(error)(f"the schedule of {name}: {error}"))
                    return

    def _dispatch(self, leases: list[Lease]) -> None:
        """Start jobs. It runs on the connection's loop."""
        handlers, task_of, coroutines = self._queue._handlers, self._endpoint.task_of, []
        for lease in leases:
            task = handlers.get(name := task_of(lease.subject)) or self._queue._fallback
            if task is None:
                self._put_off(lease, name)
                continue
            timeout = lease.headers.get("Holdfast-Timeout") or task._headers.get("Holdfast-Timeout")
            lease.deadline = lease.renewed + (_timeout(timeout) if timeout else DEFAULT_TIMEOUT)
            job = Job(task, lease, self._leases)
            if task._signature.is_async:
                coroutines.append(job)
            else:
                self._in_threads.add(job)
                self._jobs.put(job)
        self._add_threads()
        if coroutines:
            self._handler_loop().call_soon_threadsafe(self._start_coroutines, coroutines)

    def _add_threads(self) -> None:
        try:
            while self._threads < len(self._in_threads):
                threading.Thread(
                    target=self._serve, name=f"holdfast-{self._queue.name}-{self._threads}", daemon=True
                ).start()
                self._threads += 1
        except RuntimeError as error:
            self._leases.fail(HoldfastError(f"{error} after {self._threads}; lower the worker's concurrency"))

    def _put_off(self, lease: Lease, name: str) -> None:
        now = time.monotonic()
        first, logged = self._unknown.pop(name, (now, -UNKNOWN_TASK_PATIENCE))
        text = f"this worker has no handler for the task {name!r} of {self._queue.name}"
        expired = now - first > UNKNOWN_TASK_PATIENCE
        if now - logged > 60:
            logged = now
            log.warning("%s; its jobs %s", text, "now fail" if expired else "are put off")
        self._unknown[name] = first, logged
        if len(self._unknown) > MAX_UNKNOWN_TASKS:
            del self._unknown[next(iter(self._unknown))]
        self._leases.finish(lease, f"-NAK UnknownTask: {text}".encode() if expired else b"+SNOOZE 15s")
        self._leases.wake()

    def _serve(self) -> None:
        # Waking the connection's thread costs more than a short job, so only the thread that empties the queue does it.
        jobs, wake = self._jobs, self._leases.wake
        while job := jobs.get():
            if jobs.empty():
                wake()
            ending = contextvars.Context().run(_run.run, job)
            if ending.error:
                self._report_failure(job, ending)
            self._in_threads.discard(job)
            self._leases.finish(job._lease, ending.body, ending.headers)
            del job, ending
            if jobs.empty():
                wake()

    def _handler_loop(self) -> asyncio.AbstractEventLoop:
        if self._loop is None:
            self._loop, self._owns_loop = asyncio.new_event_loop(), True
            name = f"holdfast-{self._queue.name}-asyncio"
            threading.Thread(target=_run_loop, args=[self._loop], name=name, daemon=True).start()
        return self._loop

    def _start_coroutines(self, jobs: list[Job]) -> None:
        for job in jobs:
            _io.spawn(self._run_coroutine(job))

    async def _run_coroutine(self, job: Job) -> None:
        loop, task = asyncio.get_running_loop(), asyncio.current_task()
        assert task

        def cancel() -> None:
            if job._stop_event:
                job._stop_event.set()
            with contextlib.suppress(RuntimeError):  # the application has closed its loop
                loop.call_soon_threadsafe(task.cancel, job._lease.cause and job._lease.cause.value)

        job._lease.on_stop = cancel
        ending = await _run.arun(job)
        if ending.error:
            self._report_failure(job, ending)
        self._leases.finish(job._lease, ending.body, ending.headers)
        self._leases.wake()

    def _report_failure(self, job: Job, ending: _run.Ending) -> None:
        assert ending.error
        consequence = "permanently" if ending.body.startswith(b"+TERM") else f"in attempt {job.attempt}"
        log.error("job %d (%s) failed %s", job.seq, job._lease.subject, consequence, exc_info=ending.error)
        self._notify(ending.error, job)

    def _report(self, error: Exception) -> None:
        log.error("worker of %s: %s", self._queue.name, error)
        if self._on_error:  # the hook may block, so it stays off the connection's loop
            self._endpoint.connection.loop.run_in_executor(None, self._notify, error, None)

    def _notify(self, error: BaseException, job: Job | None) -> None:
        try:
            if self._on_error:
                self._on_error(error, job)
        except BaseException:
            log.exception("the worker's on_error hook failed")


@functools.lru_cache(maxsize=256)
def _timeout(text: str) -> float:
    try:
        return seconds(text)
    except InvalidError:  # the server accepts a few more spellings, and enforces them itself
        return float("inf")


def _run_loop(loop: asyncio.AbstractEventLoop) -> None:
    asyncio.set_event_loop(loop)
    while True:
        with contextlib.suppress(SystemExit, KeyboardInterrupt):  # from a task that a handler has started
            loop.run_forever()
            break
    if not asyncio.all_tasks(loop):
        loop.close()


def run_until_signal(workers: Sequence[Worker]) -> None:
    """Run workers until a signal arrives or one of them ends, and shut all of them down."""
    signals = 0

    def on_signal(*_: object) -> None:
        nonlocal signals
        signals += 1
        for worker in workers:
            worker.stop(0 if signals > 1 else None)

    previous: dict[int, Any] = {}
    if threading.current_thread() is threading.main_thread():
        previous = {number: signal.signal(number, on_signal) for number in (signal.SIGINT, signal.SIGTERM)}
    try:
        futures = [worker._start() for worker in workers]
        # The timeout lets Python run a signal handler if another thread has received the signal.
        while (waited := concurrent.futures.wait(futures, 0.2, concurrent.futures.FIRST_COMPLETED)).not_done:
            if waited.done:
                for worker in workers:
                    worker.stop()
                time.sleep(0.05)
        for future in futures:
            future.result()
    finally:
        for number, handler in previous.items():
            signal.signal(number, handler)
