"""Hands the leased jobs of one queue to threads and to an event loop."""

import asyncio
import concurrent.futures
import contextlib
import copy
import functools
import math
import queue as queues
import threading
from collections.abc import Callable
from typing import Any, TypedDict

from .._runtime import _clock as time
from .._runtime import _io, _sentry, _threads
from .._runtime._io import log
from .._transport._endings import HELD, Unreadable, describe_job, describe_put_off
from .._transport._endpoint import Handlers
from .._transport._lease import RETURN, Lease
from .._transport._wire import Duration, check_token, seconds
from .._workflow._journal_link import FAILURE, JOURNAL, failed_job
from ..errors import HoldfastError, InvalidError, UnconfirmedError
from . import _collisions, _run
from ._context import RunContexts
from ._frameworks import Frameworks
from ._handler import Handler, Registry, Run, declare_failure_task, declare_options
from ._health import parse_address
from ._leases import LeaseLoop
from ._limits import Limits
from ._loop import LoopGuard
from ._signals import HandlerThread

DEFAULT_TIMEOUT = 3600.0
UNKNOWN_TASK_PATIENCE = 3600.0
MAX_UNKNOWN_TASKS = 1000
START_TIME = 3.0  # how long after a worker's start its process may still declare schedules
STUCK_PATIENCE = 60.0
HUNG_LOOP_PATIENCE = 5.0


ErrorHook = Callable[[BaseException, Any], object]
"""Gets the error and the `Job` of each failed attempt, and None for a problem of the worker itself."""


class WorkerOptions(TypedDict, total=False):
    concurrency: int
    """How many jobs run at once. The default is 10."""
    grace: Duration
    """How long a shutdown waits for running jobs. The default is 25 s."""
    service: str | None
    """Take only the jobs of this process's tasks, or of those that `holdfast queue service add` has assigned."""
    name: str | None
    """What job info shows as the worker. The default is the client's name, or the host and process ID."""
    health_listen: str | None
    """Serve /readyz and /livez on this HOST:PORT or :PORT. The workers of a process can share one address."""
    keep_health_port: bool
    """After a stop without an error, stay live there until the next worker starts or the client is closed."""


def check_concurrency(jobs: int) -> int:
    if not isinstance(jobs, int) or jobs < 1:
        raise InvalidError(f"concurrency must be at least 1, not {jobs!r}")
    return jobs


class Engine:
    """The worker of one queue. `fallback` runs the jobs of all tasks that have no handler."""

    def __init__(
        self, queue: Registry, options: WorkerOptions, fallback: Handler | None = None, on_error: ErrorHook | None = None
    ) -> None:
        if unknown := options.keys() - WorkerOptions.__annotations__.keys():
            known = ", ".join([*WorkerOptions.__annotations__, "on_error"])
            raise InvalidError(f"{min(unknown)} is not an option of a worker: {known}")
        concurrency = check_concurrency(options.get("concurrency", 10))
        self._service = service = options.get("service")
        if address := options.get("health_listen"):
            parse_address(address)
        elif options.get("keep_health_port"):
            raise InvalidError("keep_health_port needs health_listen")
        self._queue, self._handlers, self._fallback = queue, queue._handlers, fallback
        if not self._handlers and not fallback:
            raise InvalidError(f"the queue {queue.name} has no tasks; import the modules that define them first")
        self.endpoint, self.hooks, self.limits = queue._endpoint, queue._hooks, Limits()
        self.leases = LeaseLoop(
            self.endpoint,
            self._dispatch,
            self._report,
            concurrency=concurrency,
            name=options.get("name"),
            service=service and check_token("a service", service),
            handlers=Handlers(
                {name: declare_failure_task(task) for name, task in self._handlers.items()},
                queue._versions,
                {name: declare_options(task) for name, task in self._handlers.items()},
            ),
            runner=self,
            lease_ahead=True,
        )
        self.guard = LoopGuard(queue.name, self.leases.give_back)
        self.grace, self._on_error = seconds(options.get("grace", 25)), on_error
        self._unknown, self._contexts = _UnknownJobs(), RunContexts()
        self._unreadable: dict[str, float] = {}  # when an unreadable job of each task was last logged
        self._jobs: queues.SimpleQueue[Run | None] = queues.SimpleQueue()
        self._threads = 0
        self._to_threads = _threads.relay(self._feed_threads)
        self._frameworks: Frameworks | None = None
        self._in_threads: set[Run] = set()
        self._done: concurrent.futures.Future[None] | None = None

    def start(self) -> concurrent.futures.Future[None]:
        """Start unless that has happened, and return the future of the worker's end."""
        if self._done is None:
            self._queue._workers.add(self)
            self._frameworks = Frameworks.detect()
            self._contexts.capture()
            self._done = _io.submit(self._main())
        return self._done

    @property
    def ended(self) -> bool:
        return self._done is not None and self._done.done()

    def stop(self, grace: float | None = None) -> None:
        self.endpoint.connection.loop.call_soon_threadsafe(self.leases.stop, self.grace if grace is None else grace)

    def patience(self) -> float:
        """Return how long it is worth waiting for a stuck worker. A cancelled handler has until its job's timeout."""
        if self.guard.hung and (blocker := self.guard.blocker):
            return HUNG_LOOP_PATIENCE if time.monotonic() >= blocker.deadline else math.inf
        return STUCK_PATIENCE if self.guard.hung or self.leases.clogged else math.inf

    def capacity(self) -> int:
        return min(self.guard.capacity(), self.limits.capacity())

    def check(self, now: float) -> str | None:
        self.guard.check(now)
        return self.guard.hung

    async def _main(self) -> None:
        schedules = _io.spawn(self._declare_schedules())
        try:
            await self.leases.run()
        except HoldfastError as error:
            self._report(error)
            raise
        finally:
            schedules.cancel()
            self._queue._workers.discard(self)
            self._to_threads([None] * self._threads)

    async def _declare_schedules(self) -> None:
        for name in list(self._queue._crons):
            while True:
                try:
                    await self._queue._declare_cron(name)
                    break
                except UnconfirmedError as error:
                    self._report(error)
                except HoldfastError as error:
                    self.leases.fail(type(error)(f"the schedule of {name}: {error}"))
                    return
        if not self._fallback:
            await self._report_leftovers()

    async def _report_leftovers(self) -> None:
        declared = self._queue._schedules
        if declared:  # the worker may not live until the second request
            await self.endpoint.find_leftovers(self._service, list(self._handlers), list(declared))
        await asyncio.sleep(START_TIME)
        for warning in await self.endpoint.find_leftovers(self._service, list(self._handlers), list(declared)):
            log.warning("queue %s: %s", self._queue.name, warning)

    def _dispatch(self, leases: list[Lease]) -> None:
        """Start jobs. It runs on the connection's loop."""
        handlers, task_of, coroutines, blocking = self._handlers, self.endpoint.task_of, [], []
        if len(leases) > (allowed := self.limits.capacity()):  # the pulls of several queues can exceed a limit together
            self.leases.give_back(leases[allowed:])
            leases = leases[:allowed]
        self.limits.taken += len(leases)
        for lease in leases:
            task = handlers.get(name := task_of(lease.subject)) or self._fallback_for(name)
            if task and FAILURE in lease.headers and failed_job(lease)["task"] == name:  # none was declared at its end
                task, name = task._on_failure and handlers.get(task._on_failure.name), f"{name} (on_failure)"
            if task is None:
                self.limits.taken -= 1
                text = f"this worker has no handler for the task {name!r} of {self._queue.name}"
                if JOURNAL in lease.headers:
                    self._note_unreadable(lease, error := Unreadable(text))
                    self.leases.finish(lease, _run.PUT_OFF, error.header(self._queue._field_options.mask))
                else:
                    self.leases.finish(lease, self._put_off(lease, text, "-NAK UnknownTask"))
                self.leases.wake()
                continue
            timeout = lease.headers.get("Holdfast-Timeout") or task._headers.get("Holdfast-Timeout")
            lease.timeout = _timeout(timeout) if timeout else DEFAULT_TIMEOUT
            job = task._job_class(task, lease, self.leases)
            if task._signature.is_async:
                self.guard.expect(lease)
                coroutines.append(job)
            else:
                self._in_threads.add(job)
                blocking.append(job)
        self._to_threads(blocking)
        if coroutines:
            self.guard.call_soon(self._start_coroutines, coroutines)

    def _fallback_for(self, name: str) -> Handler | None:
        if task := copy.copy(self._fallback):
            task.name = name  # for traces and error reports
        return task

    def _feed_threads(self, jobs: list[Run | None]) -> None:
        """Queue jobs, and start a thread for each that lacks one. None ends a thread."""
        for job in jobs:
            self._jobs.put(job)
        try:
            while self._threads < len(self._in_threads):
                HandlerThread(target=self._serve, name=f"holdfast-{self._queue.name}-{self._threads}", daemon=True).start()
                self._threads += 1
        except RuntimeError as error:
            self.leases.fail(HoldfastError(f"{error} after {self._threads}; lower the worker's concurrency"))

    def _serve(self) -> None:
        # Waking the connection's thread costs more than a short job, so only the thread that empties the queue does it.
        # Every queued job has an idle thread, so no outcome waits for another handler.
        jobs, wake = self._jobs, self.leases.wake
        run = self._run_in_frameworks if self._frameworks else self._run_blocking
        while job := jobs.get():
            if jobs.empty():
                wake()
            lease = job._lease
            if self.leases.may_start(lease):
                lease.start()
                ending = self._contexts.new().run(run, job, lease)
            else:
                ending = _run.Ending(RETURN)
            self._in_threads.discard(job)
            self.leases.finish(lease, ending.body, ending.headers)
            del job, lease, ending
            if jobs.empty():
                wake()

    def _run_blocking(self, job: Run, lease: Lease) -> _run.Ending:
        ending = _run.run(job)
        return self._handle_failure(job, lease, ending) if ending.error else ending

    def _run_in_frameworks(self, job: Run, lease: Lease) -> _run.Ending:
        assert self._frameworks
        with self._frameworks.enter(job, is_async=False):
            return self._run_blocking(job, lease)

    def _start_coroutines(self, jobs: list[Run]) -> None:
        for job in jobs:
            self._contexts.new().run(_io.spawn, self._run_coroutine(job))

    async def _run_coroutine(self, job: Run) -> None:
        lease = job._lease
        if not self.guard.enter(lease, lambda: event.set() if (event := job._stop_event) else None):
            return
        if self.leases.may_start(lease):
            with self._frameworks.enter(job, is_async=True) if self._frameworks else contextlib.nullcontext():
                ending = await _run.arun(job)
                if ending.error:
                    ending = self._handle_failure(job, lease, ending)
        else:
            lease.started, ending = False, _run.Ending(RETURN)
        await self.guard.leave(lease)
        self.leases.finish(lease, ending.body, ending.headers)
        self.leases.wake()

    def _handle_failure(self, job: Run, lease: Lease, ending: _run.Ending) -> _run.Ending:
        assert ending.error
        if isinstance(ending.error, Unreadable):
            self._note_unreadable(lease, ending.error)
            return ending
        if isinstance(ending.error, _run.NotDeployed):
            return _run.Ending(self._put_off(lease, str(ending.error), ending.error.last_reply))
        retried = "and is held" if HELD in ending.headers else f"in attempt {job.attempt}"
        consequence = "permanently" if ending.body.startswith(b"+TERM") else retried
        _sentry.capture(ending.error)
        extra = {"mask": self._queue._field_options.mask}
        log.error("job %d (%s) failed %s", job.seq, lease.subject, consequence, exc_info=ending.error, extra=extra)
        self._contexts.explain(ending.error)
        self._notify(ending.error, job)
        return ending

    def _put_off(self, lease: Lease, problem: str, last_reply: str) -> bytes:
        lease.started = False  # at most its arguments were decoded
        if _collisions.is_celery_job(lease.payload):
            return _collisions.put_off(self._queue.name)
        return self._unknown.put_off(problem, last_reply)

    def _note_unreadable(self, lease: Lease, error: Unreadable) -> None:
        lease.started = False  # so the job uses no rate
        task, now = self.endpoint.task_of(lease.subject), time.monotonic()
        if now - self._unreadable.get(task, -math.inf) > 60:
            if len(self._unreadable) >= MAX_UNKNOWN_TASKS:
                self._unreadable.clear()
            self._unreadable[task] = now
            log.warning("%s", describe_put_off(describe_job(lease.seq, task, self._queue.name), error))

    def _report(self, error: Exception) -> None:
        _sentry.capture(error)
        log.error("worker of %s: %s", self._queue.name, error)
        if self._on_error:  # the hook may block, so it stays off the connection's loop
            self.endpoint.connection.loop.run_in_executor(None, self._notify, error, None)

    def _notify(self, error: BaseException, job: Run | None) -> None:
        try:
            if self._on_error:
                self._on_error(error, job)
        except BaseException:
            log.exception("the worker's on_error hook failed")


class _UnknownJobs:
    """Leaves jobs with an unknown task or argument to newer workers, for an hour."""

    def __init__(self) -> None:
        self._seen: dict[str, tuple[float, float]] = {}  # when each problem was first seen, and last logged
        self._lock = threading.Lock()

    def put_off(self, problem: str, last_reply: str) -> bytes:
        """Return the reply for such a job."""
        now, problem = time.monotonic(), problem[:1000]
        with self._lock:
            first, logged = self._seen.pop(problem, (now, -math.inf))
            due = now - logged > 60
            self._seen[problem] = first, now if due else logged
            if len(self._seen) > MAX_UNKNOWN_TASKS:
                del self._seen[next(iter(self._seen))]
        expired = now - first > UNKNOWN_TASK_PATIENCE
        if due:
            log.warning("%s; its jobs %s", problem, "now fail" if expired else "are put off")
        return f"{last_reply}: {problem}".encode(errors="backslashreplace") if expired else _run.PUT_OFF


@functools.lru_cache(maxsize=256)
def _timeout(text: str) -> float:
    try:
        return seconds(text, stored=True)
    except InvalidError:  # a newer server may accept more spellings, and enforces them itself
        return math.inf
