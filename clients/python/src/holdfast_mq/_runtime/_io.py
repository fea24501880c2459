"""The thread whose event loop runs every connection of this process. It never runs the application's code."""

import asyncio
import contextlib
import contextvars
import functools
import logging
import os
import sys
import threading
import weakref
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine
from concurrent.futures import CancelledError, Future
from typing import Any

from . import _threads
from ._logs import escape_record

log = logging.getLogger("holdfast_mq")
log.addFilter(escape_record)

_lock = threading.RLock()
_current: _threads.Loop | None = None
_tasks: set[asyncio.Task[Any]] = set()  # asyncio holds tasks only weakly
_inherited: list[object] = []


class _Call[T]:
    """Passes a coroutine's outcome to a blocked thread, at a fraction of the cost of a Future."""

    _task: asyncio.Task[T]

    def __init__(self, work: Coroutine[Any, Any, T]) -> None:
        self._ended = threading.Lock()
        self._ended.acquire()
        loop().call_soon_threadsafe(self._start, work)

    def result(self) -> T:
        self._ended.acquire()
        if self._task.cancelled():
            raise CancelledError
        return self._task.result()

    def cancel(self) -> None:
        loop().call_soon_threadsafe(lambda: self._task.cancel())

    def _start(self, work: Coroutine[Any, Any, T]) -> None:
        self._task = asyncio.create_task(work)
        self._task.add_done_callback(lambda _: self._ended.release())


class _Mailbox:
    """Passes functions to a loop from other threads. Those that arrive before the loop has woken share one wake-up."""

    def __init__(self) -> None:
        self._functions: deque[Callable[[], object]] = deque()
        self._is_due = False

    def post(self, target: asyncio.AbstractEventLoop, function: Callable[[], object]) -> None:
        self._functions.append(function)
        if self._is_due:
            return
        try:
            self._is_due = True
            target.call_soon_threadsafe(self._deliver)
        except BaseException:  # such as KeyboardInterrupt
            self._is_due = False
            raise

    def _deliver(self) -> None:
        self._is_due = False
        while self._functions:
            self._functions.popleft()()


_mailboxes: weakref.WeakKeyDictionary[asyncio.AbstractEventLoop, _Mailbox] = weakref.WeakKeyDictionary()


def _post(target: asyncio.AbstractEventLoop, function: Callable[[], object]) -> None:
    with contextlib.suppress(RuntimeError):  # the application has just closed its loop
        if not target.is_closed():
            (_mailboxes.get(target) or _mailboxes.setdefault(target, _Mailbox())).post(target, function)


@functools.lru_cache(maxsize=1024)
def warn_once(text: str) -> None:
    log.warning("%s", text)


def loop() -> asyncio.AbstractEventLoop:
    """Return the loop, which starts at its first use in each process."""
    global _current
    if _current is None:
        with _lock:
            if _current is None:
                _current = _threads.start_loop("holdfast-io", _threads.new_loop)
    return _current


def lock() -> threading.RLock:
    """Return a lock for lazy initialisation, which is never held in a newly forked process."""
    return _lock


def submit[T](work: Coroutine[Any, Any, T]) -> Future[T]:
    """Start a coroutine on the loop from another thread."""
    return _threads.relay_future(asyncio.run_coroutine_threadsafe(work, loop()))


def call[T](work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine on the loop, and block until it has ended."""
    future = submit(work) if _threads.gevent() else _Call(work)
    try:
        return future.result()
    except BaseException:
        future.cancel()  # after KeyboardInterrupt, for example
        raise


async def acall[T](work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine on the loop from another event loop."""
    here, there, context = asyncio.get_running_loop(), loop(), contextvars.copy_context()
    ended: asyncio.Future[None] = here.create_future()
    task: asyncio.Task[T]

    def start() -> None:
        nonlocal task
        task = context.run(spawn, work)
        task.add_done_callback(report)

    def report(done: asyncio.Task[T]) -> None:
        _ = done.cancelled() or done.exception()  # a cancelled caller does not retrieve it
        _post(here, lambda: None if ended.done() else ended.set_result(None))

    _post(there, start)
    try:
        await ended
    except asyncio.CancelledError:
        _post(there, lambda: task.cancel())
        raise
    return task.result()


def spawn[T](work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
    """Start a background task on the running loop."""
    task = asyncio.create_task(work)
    _tasks.add(task)
    task.add_done_callback(_tasks.discard)
    return task


def call_later(
    target: asyncio.AbstractEventLoop, delay: float, function: Callable[[], object]
) -> asyncio.TimerHandle | asyncio.Future[None]:
    """Start a timer on a loop that may be the application's, whose own timers stand still under freezegun."""
    if "freezegun" not in sys.modules:
        return target.call_later(delay, function)
    timer = asyncio.wrap_future(submit(asyncio.sleep(delay)), loop=target)
    timer.add_done_callback(lambda _: timer.cancelled() or function())
    return timer


async def wait(event: asyncio.Event, timeout: float) -> bool:
    """Report whether the event is set within the timeout."""
    if not event.is_set():
        waiter = asyncio.ensure_future(event.wait())
        try:
            await asyncio.wait([waiter], timeout=max(timeout, 0))
        finally:
            waiter.cancel()
    return event.is_set()


async def finishes(work: Awaitable[object], timeout: float) -> bool:
    """Report whether a call of nats-py succeeds in time. It is never cancelled: a cancelled ping ends the read loop."""

    async def run() -> bool:
        with contextlib.suppress(Exception):
            await work
            return True
        return False

    done, _ = await asyncio.wait([spawn(run())], timeout=timeout)
    return any(task.result() for task in done)


def _after_fork() -> None:
    """Disconnect the child from its parent's sockets, so that it neither writes to them nor keeps them open."""
    global _current, _lock
    _lock = threading.RLock()
    if _current is None:
        return
    old, _current = _current, None
    _inherited.append(old)
    old.set_exception_handler(lambda *_: None)  # its tasks never finish here
    null = os.open(os.devnull, os.O_RDWR)
    for key in list(old.selector.get_map().values()):
        os.dup2(null, key.fd, inheritable=False)
    os.close(null)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
