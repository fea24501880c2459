"""Threads for event loops, also under gevent, which turns every `threading.Thread` into a greenlet.

A loop needs a thread of the operating system. Otherwise all greenlets would count as async code, which Django's ORM
rejects, and one that computes would stop the renewal of leases.
"""

from __future__ import annotations

import _thread
import asyncio
import contextlib
import sys
import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any, TypeVar

from . import _clock

T = TypeVar("T")
L = TypeVar("L", bound=asyncio.AbstractEventLoop)


def gevent() -> Any:
    """Return the module gevent if it has patched threads. gunicorn --preload does so after the application's import."""
    monkey = sys.modules.get("gevent.monkey")
    return sys.modules["gevent"] if monkey and monkey.is_module_patched("threading") else None


class Loop(asyncio.SelectorEventLoop):
    """An event loop that works under freezegun and gevent."""

    def time(self) -> float:
        return _clock.monotonic()

    def run_in_executor(self, executor: Any, func: Callable[..., T], *args: Any) -> asyncio.Future[T]:  # type: ignore[override]
        if executor or not (green := gevent()):
            return super().run_in_executor(executor, func, *args)
        # The default executor would have greenlets of this thread, which the main thread cannot join at its exit.
        future: Future[T] = Future()
        green.spawn(green.get_hub().threadpool.spawn, _resolve, future, lambda: func(*args))
        return asyncio.wrap_future(future, loop=self)


def start_loop(name: str, make: Callable[[], L], kind: type[threading.Thread] = threading.Thread) -> L:
    """Return a running loop that never ends. Its own thread makes it, because gevent ties a selector to its thread."""
    green = gevent()
    started = green.monkey.get_original("_thread", "allocate_lock")() if green else _thread.allocate_lock()
    made: Future[L] = Future()

    def run() -> None:
        _resolve(made, make)
        if made.exception():
            started.release()
            return
        asyncio.set_event_loop(loop := made.result())
        loop.call_soon(started.release)
        while True:
            with contextlib.suppress(SystemExit, KeyboardInterrupt):  # from a task that a handler has started
                loop.run_forever()

    started.acquire()
    if green:
        green.monkey.get_original("_thread", "start_new_thread")(run, ())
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


def relay_future(source: Future[T]) -> Future[T]:
    """Return a future with the outcome of another thread's, for which the caller's greenlets can wait."""
    if not (green := gevent()):
        return source
    future: Future[T] = Future()
    pending = green.get_hub().loop.async_()  # without an active watcher, gevent takes the wait for a deadlock

    def finish() -> None:
        pending.close()
        _resolve(future, source.result)

    pending.start(lambda: None)
    notify = relay(finish)
    source.add_done_callback(lambda _: notify())
    future.add_done_callback(lambda _: source.cancel())
    return future


def _resolve(future: Future[T], function: Callable[[], T]) -> None:
    if future.set_running_or_notify_cancel():
        try:
            future.set_result(function())
        except BaseException as error:
            future.set_exception(error)
