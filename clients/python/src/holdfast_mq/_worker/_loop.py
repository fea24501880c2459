"""The event loop of `async def` handlers, and the protection of its jobs from a handler that blocks it."""

import asyncio
import contextlib
import contextvars
import os
import sys
import threading
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

from .._runtime import _io, _threads
from .._runtime._io import log
from .._transport._lease import Cause, Lease
from . import _exit, _orm
from ._leases import STOP_TIME
from ._signals import HandlerThread

BLOCKED_TIME = 0.5  # a loop that runs no callback for this long is blocked

_loops: dict[int, asyncio.AbstractEventLoop] = {}  # by process, since a fork does not copy the thread
_runs: dict[asyncio.Task[Any], Lease] = {}  # of all queues, which share a loop
_adopted: dict[asyncio.Task[Any], Lease] = {}  # further tasks of runs, which may outlast those
_current: contextvars.ContextVar[Lease | None] = contextvars.ContextVar("holdfast_run", default=None)
_thread_calls: dict[Future[Any], Lease | None] = {}
_leaked_calls: set[Future[Any]] = set()  # those of stopped handlers


class _Executor(ThreadPoolExecutor):
    """Runs the calls of `asyncio.to_thread`, which continue when their handler is cancelled."""

    def __init__(self) -> None:
        super().__init__(thread_name_prefix="holdfast-to-thread")
        self._size = self._max_workers

    def submit(self, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Future[Any]:
        self._max_workers = self._size + len(_leaked_calls)  # so that they cannot starve other jobs
        lease, function = _current.get(), _orm.connections()(function) if _orm.in_use() else function

        def run() -> Any:
            _exit.unwanted[thread := threading.current_thread()] = lambda: bool(lease and lease.cause)
            try:
                return function(*args, **kwargs)
            finally:
                del _exit.unwanted[thread]

        future = super().submit(run)
        _thread_calls[future] = lease
        future.add_done_callback(_thread_calls.pop)
        return future


def process_loop() -> asyncio.AbstractEventLoop:
    """Return the loop that all workers of this process share. It starts at its first use, and never ends."""
    with _io.lock():
        if (loop := _loops.get(os.getpid())) is None:
            loop = _loops[os.getpid()] = _threads.start_loop("holdfast-asyncio", _new_loop, HandlerThread)
        return loop


def adopt(task: asyncio.Task[Any]) -> None:
    """Have the current job blamed if this task blocks the loop."""
    if lease := _current.get():
        _adopted[task] = lease
        task.add_done_callback(_adopted.pop)


def _new_loop() -> asyncio.AbstractEventLoop:
    loop = _threads.new_loop() if _threads.gevent() else asyncio.new_event_loop()
    loop.set_default_executor(_Executor())
    return loop


class LoopGuard:
    """Watches one worker's jobs on an event loop from the connection's thread.

    A job passes through `expect` in any thread, and then through `enter` and `leave` in its asyncio task.
    """

    def __init__(self, queue: str, give_back: Callable[[list[Lease]], None]) -> None:
        self.hung: str | None = None
        """Set while the loop is blocked, and no job has the right to block it."""
        self.blocker: Lease | None = None
        """The abandoned job for which `hung` is set, if any."""
        self._queue, self._give_back = queue, give_back
        self.choose_loop = process_loop
        """Returns the loop, without watching it."""
        self._loop: asyncio.AbstractEventLoop | None = None  # watched from the first job that needs it
        self._waiting: dict[Lease, bool] = {}  # the thread that pops a job decides whether it starts
        self._started: dict[Lease, asyncio.Task[Any]] = {}
        self._window = sys.maxsize  # how many jobs may wait for the loop
        self._misses = 0  # how often jobs were returned since one has started
        self._answered = True
        self._blocked = self._checked = 0.0
        self._warned = False

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        if self._loop is None:
            self._loop = self.choose_loop()
        return self._loop

    def use(self, loop: asyncio.AbstractEventLoop) -> None:
        """Run jobs on the application's loop."""
        self.choose_loop = lambda: loop

    def capacity(self) -> int:
        """Return how many more jobs the worker may ask for."""
        return self._window - len(self._waiting)

    def call_soon(self, function: Callable[..., object], *args: object) -> None:
        """Call a function on the loop, in an empty context."""
        with contextlib.suppress(RuntimeError):  # the application has closed its loop, which then counts as blocked
            self.loop.call_soon_threadsafe(function, *args, context=contextvars.Context())

    def expect(self, lease: Lease) -> None:
        self._waiting[lease] = True

    def enter(self, lease: Lease, on_stop: Callable[[], object] | None = None) -> bool:
        """Make the current task the job's run, which a stop cancels. Return False if the job was returned meanwhile."""
        if not self._waiting.pop(lease, False):
            return False
        task = asyncio.current_task()
        assert task

        def cancel() -> None:
            if on_stop:
                on_stop()
            self.call_soon(self._cancel, lease)

        self._started[lease], _runs[task], lease.on_stop, self._misses = task, lease, cancel, 0
        _current.set(lease)
        lease.start()
        return True

    async def leave(self, lease: Lease) -> None:
        """End the run. A stopped one first waits for its threads, and so is abandoned if they hang."""
        del _runs[self._started.pop(lease)]
        if lease.revoked:
            calls = [call for call, owner in _thread_calls.copy().items() if owner is lease]
            _leaked_calls.update(calls)
            for call in calls:
                call.add_done_callback(_leaked_calls.discard)
            await asyncio.gather(*map(asyncio.wrap_future, calls), return_exceptions=True)

    def check(self, now: float) -> None:
        """Return the jobs that a blocked loop would harm, and adjust `capacity` and `hung`."""
        if self._loop is None:
            return
        elapsed, self._checked = min(now - self._checked, 1), now  # a pause of the whole process does not count
        if self._answered:
            self._answered, self._blocked, self.hung = False, 0, None
            self._window = min(2 * self._window or 1, sys.maxsize)
            self.call_soon(self._answer)
            return
        self._blocked += elapsed
        late = [lease for lease in self._waiting.copy() if self._is_late(lease, now) and self._waiting.pop(lease, False)]
        victims = self._find_victims(now) if self._blocked >= BLOCKED_TIME else []
        if late or victims or self.hung:
            self._misses += bool(late and self._window)
            self._window = 0
            self._give_back(late + victims)
            if not self._warned and not self.hung:
                self._warned = True
                log.warning(
                    "the event loop is blocked, so jobs of %s were returned without using an attempt; "
                    "move blocking calls into a `def` handler or asyncio.to_thread",
                    self._queue,
                )

    def _answer(self) -> None:
        self._answered = True

    def _cancel(self, lease: Lease) -> None:
        if lease.defers_cancel:
            _io.call_later(self.loop, 0.05, lambda: self._cancel(lease))
        elif task := self._started.get(lease):
            task.cancel((lease.cause or Cause.BLOCKED).value)

    def _is_late(self, lease: Lease, now: float) -> bool:
        # The patience grows, so that jobs still start on a loop that is always slow.
        patience = min(max(lease.timeout / 10, 0.25), 1) * 2.0 ** min(self._misses, 12)
        return bool(self.hung) or now - lease.received > min(patience, lease.timeout / 2)

    def _find_victims(self, now: float) -> list[Lease]:
        """Decide whether the loop is hung, and return the started jobs that cannot wait for it any longer."""
        runs = {task: run for task, run in _runs.copy().items() if task.get_loop() is self._loop}
        current = set(runs.values())
        runs |= {task: run for task, run in _adopted.copy().items() if run in current}
        culprit = _find_owner(asyncio.current_task(self._loop), runs)
        suspects = [culprit] if culprit else list(runs.values())
        if self._blocked >= STOP_TIME - 2 and not self.hung:
            self.blocker = next((lease for lease in suspects if lease.abandoned), None)
            if self.blocker:
                self.hung = f"the event loop is blocked by the abandoned handler of {self.blocker}"
            elif not suspects:
                self.hung = "the event loop is blocked by code outside of any job"
        others = [lease for lease in self._started.copy() if lease is not culprit and lease.outcome is None]
        if self.hung:
            return others
        return [lease for lease in others if culprit and not lease.cause and lease.is_near_timeout(now)]


def _find_owner(task: asyncio.Task[Any] | None, runs: dict[asyncio.Task[Any], Lease]) -> Lease | None:
    """Return the running job that a task works for."""
    if task is None:
        return None
    owner = task.get_context().get(_current)
    return owner if owner in runs.values() else None
