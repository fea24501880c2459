"""Threads for event loops, also under gevent, which turns every `threading.Thread` into a greenlet.

A loop needs a thread of the operating system. Otherwise all greenlets would count as async code, which Django's ORM
rejects, and one that computes would stop the renewal of leases.
"""

import _thread
import asyncio
import atexit
import contextlib
import functools
import os
import selectors
import sys
import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

from . import _clock

_TURNS_PER_POLL = 8


def gevent() -> Any:
    """Return the module gevent if it has patched threads. gunicorn --preload does so after the application's import."""
    monkey = sys.modules.get("gevent.monkey")
    return sys.modules["gevent"] if monkey and monkey.is_module_patched("threading") else None


def _unpatched(module: str, name: str) -> Any:
    return gevent().monkey.get_original(module, name)


# Unlike epoll and kqueue, poll has no kernel state that a forked child would share.
class _Selector(getattr(selectors, "PollSelector", selectors.SelectSelector)):  # type: ignore[misc]
    """Skips most polls while callbacks are ready. A request takes many turns, and a poll gives up the interpreter lock."""

    _skipped = 0

    def select(self, timeout: float | None = None) -> Any:
        self._skipped = (self._skipped + 1) % _TURNS_PER_POLL if timeout == 0 else 0
        return () if self._skipped else super().select(timeout)

    def unpatch(self) -> None:
        keys = [self.unregister(descriptor) for descriptor in list(self.get_map())]
        self._selector = _unpatched("select", "poll")()
        for key in keys:
            self.register(key.fileobj, key.events, key.data)


class Loop(asyncio.SelectorEventLoop):
    def __init__(self) -> None:
        self.selector = _Selector()
        super().__init__(self.selector)

    def time(self) -> float:
        return _clock.monotonic()


class _GeventLoop(Loop):
    """It waits through gevent, so that the "threads" run which a log handler or an error reporter starts from it."""

    def __init__(self) -> None:
        super().__init__()
        atexit.register(self._leave_hub, os.getpid())

    def run_in_executor[T](self, executor: Any, func: Callable[..., T], *args: Any) -> Any:  # type: ignore[override]
        if executor:
            return super().run_in_executor(executor, func, *args)
        future: Future[T] = Future()
        gevent().spawn(resolve, future, lambda: func(*args))  # the main thread could not join a pool of these greenlets
        return asyncio.wrap_future(future, loop=self)

    async def getaddrinfo(self, *args: Any, **kwargs: Any) -> Any:
        future: Future[Any] = Future()
        found = asyncio.wrap_future(future, loop=self)
        lookup = functools.partial(_unpatched("socket", "getaddrinfo"), *args, **kwargs)
        _unpatched("_thread", "start_new_thread")(resolve, (future, lookup))
        return await found

    def _leave_hub(self, pid: int) -> None:
        """Continue without gevent. A thread that wakes in a greenlet while the interpreter exits can crash the process."""
        if pid == os.getpid() and self.is_running():
            (left := _unpatched("_thread", "allocate_lock")()).acquire()
            self.call_soon_threadsafe(self.selector.unpatch)
            self.call_soon_threadsafe(left.release)
            left.acquire(timeout=5)


def new_loop() -> Loop:
    return _GeventLoop() if gevent() else Loop()


def start_loop[L: asyncio.AbstractEventLoop](
    name: str, make: Callable[[], L], kind: type[threading.Thread] = threading.Thread
) -> L:
    """Return a running loop. Its own thread makes it, because gevent ties a selector to its thread."""
    started = _unpatched("_thread", "allocate_lock")() if gevent() else _thread.allocate_lock()
    made: Future[L] = Future()

    def run() -> None:
        resolve(made, make)
        if made.exception():
            started.release()
            return
        asyncio.set_event_loop(loop := made.result())
        loop.call_soon(started.release)
        while True:
            with contextlib.suppress(SystemExit, KeyboardInterrupt):  # from a task that a handler has started
                loop.run_forever()

    started.acquire()
    if gevent():
        _unpatched("_thread", "start_new_thread")(run, ())
    else:
        kind(target=run, name=name, daemon=True).start()
    started.acquire()
    return made.result()


def relay(function: Callable[..., object]) -> Callable[..., object]:
    """Wrap a function with which a loop wakes or starts threads. Under gevent, it runs later, in the current thread."""
    if not (green := gevent()):
        return function
    schedule = green.get_hub().loop.run_callback_threadsafe
    return lambda *args: schedule(green.spawn_raw, function, *args)


def relay_future[T](source: Future[T]) -> Future[T]:
    """Return a future with the outcome of another thread's, for which the caller's greenlets can wait."""
    if not (green := gevent()):
        return source
    future: Future[T] = Future()
    pending = green.get_hub().loop.async_()  # without an active watcher, gevent takes the wait for a deadlock

    def finish() -> None:
        pending.close()
        resolve(future, source.result)

    pending.start(lambda: None)
    notify = relay(finish)
    source.add_done_callback(lambda _: notify())
    future.add_done_callback(lambda _: source.cancel())
    return future


def resolve[T](future: Future[T], function: Callable[[], T]) -> None:
    """Give a future the outcome of a function."""
    if future.set_running_or_notify_cancel():
        try:
            future.set_result(function())
        except BaseException as error:
            future.set_exception(error)
