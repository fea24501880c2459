"""Ends the process after its workers have stopped, once the application's threads have had time for pending work."""

import atexit
import contextlib
import os
import signal
import sys
import threading
from collections.abc import Callable
from types import FrameType

from .._runtime import _clock as time
from .._runtime._io import log

EXIT_TIME = 5.0  # how long any thread may delay the exit
POLL_TIME = 0.1
IDLE_POLLS = 3  # a thread that has just been woken still looks idle

_SERVERS = {("uvicorn.server", "run"), ("waitress.server", "run"), ("grpc._server", "wait_for_termination")}

unwanted: dict[threading.Thread, Callable[[], bool]] = {}
"""Reports for the thread of a pool whether it works for a stopped handler, and so needs no grace."""


def ensure_exit(code: int, patience: float = EXIT_TIME, grace_end: Callable[[], float] = lambda: 0) -> None:
    """End the process if other threads keep it alive after the main thread's code has finished.

    They get `patience` seconds. If one of them has work left, they also get the time until the monotonic `grace_end`.
    The log names them before `docker stop` would kill the process.
    """
    finished, joined = threading.Event(), threading.Event()

    def before_joins() -> None:
        atexit.register(joined.set)
        finished.set()

    def watch() -> None:
        finished.wait()
        if joined.wait(min(patience, EXIT_TIME)):
            return
        if patience > EXIT_TIME:
            log.warning("the worker has stopped; these threads get up to %g s: %s", patience, _names_of_threads())
            if joined.wait(patience - EXIT_TIME):
                return
        if _await_pending_work(joined, grace_end):
            return
        try:
            log.warning("the worker has stopped; exiting although these threads still run: %s", _names_of_threads())
            atexit._run_exitfuncs()
            sys.stdout.flush()
        finally:
            os._exit(1 if hasattr(sys, "last_value") else code)  # an uncaught exception sets last_value

    # The public atexit runs too late: after the interpreter has joined all threads.
    threading._register_atexit(before_joins)  # type: ignore[attr-defined]
    threading.Thread(target=watch, name="holdfast-exit", daemon=True).start()


def exit_with_signal(number: int) -> None:
    """Have the process end as if this signal had killed it, but only after its threads and its exit handlers."""
    pid = os.getpid()

    def before_joins() -> None:
        if os.getpid() == pid:
            signal.signal(number, signal.SIG_DFL)
            atexit.register(finish)  # the newest exit handler runs first

    def finish() -> None:
        atexit.unregister(finish)
        atexit._run_exitfuncs()
        for stream in (sys.stdout, sys.stderr):
            with contextlib.suppress(Exception):  # after SIGHUP, the terminal may be gone
                stream.flush()
        signal.raise_signal(number)
        os._exit(128 + number)  # the first process of a container ignores its own signal

    threading._register_atexit(before_joins)  # type: ignore[attr-defined]


def _await_pending_work(joined: threading.Event, grace_end: Callable[[], float]) -> bool:
    """Wait until the threads are idle, or the grace period is over. Report whether they have all ended."""
    idle_polls, warned = 0, False
    while idle_polls < IDLE_POLLS and time.monotonic() < grace_end():
        if joined.wait(POLL_TIME):
            return True
        idle_polls = 0 if _has_pending_work() else idle_polls + 1
        if not idle_polls and not warned:
            warned = True
            remedy = "to exit sooner, end them in a stop hook, or make them daemons"
            log.warning(
                "the worker has stopped; these threads get the rest of the grace period: %s; %s", _names_of_threads(), remedy
            )
    return False


def _names_of_threads() -> str:
    return ", ".join(thread.name for thread in _awaited_threads())


def _awaited_threads() -> list[threading.Thread]:
    """Return the threads that the interpreter joins at its exit. It joins those of executors even if they are daemons."""
    pooled = [
        *getattr(sys.modules.get("concurrent.futures.thread"), "_threads_queues", ()),
        *getattr(sys.modules.get("concurrent.futures.process"), "_threads_wakeups", ()),
    ]
    others = [thread for thread in threading.enumerate() if thread is not threading.main_thread()]
    return [thread for thread in others if not thread.daemon or thread in pooled]


def _has_pending_work() -> bool:
    try:
        frames = sys._current_frames()
        wanted = [thread for thread in _awaited_threads() if not unwanted.get(thread, bool)()]
        return not all(is_idle(frames.get(thread.ident or 0)) for thread in wanted)
    except Exception:  # a running thread has changed what was being read
        return True


def is_idle(frame: FrameType | None) -> bool:
    """Report whether a thread with this innermost frame only waits for new work. If that is unknown, it may have some."""
    frames = []
    while frame:
        frames.append(frame)
        frame = frame.f_back
    calls = [(frame.f_globals.get("__name__"), frame.f_code.co_name) for frame in frames]
    match calls:
        case [("socket", "accept"), *_] | [("selectors", "select"), ("socketserver", _), *_]:
            return True
        case [("selectors", "select"), ("asyncio.base_events", _), *_] if frames[1].f_locals.get("timeout") is None:
            readers = [key.data[0] for key in list(frames[0].f_locals["self"].get_map().values())]
            callbacks = {getattr(getattr(reader, "_callback", None), "__name__", None) for reader in readers}
            return callbacks == {"_read_from_self", "_accept_connection"}
        case [("threading", "wait"), ("queue", "get"), *_]:
            return frames[0].f_locals.get("timeout") is None
        case [("threading", "wait"), ("threading", "wait"), *callers] if sum(c[0] != "threading" for c in callers) <= 1:
            # The thread's own function waits for an event. A library's function would rather wait for the end of a call.
            return frames[0].f_locals.get("timeout") is None
    return not _SERVERS.isdisjoint(calls)
