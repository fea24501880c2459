"""SIGTERM and SIGINT in a process whose main thread runs workers, and in the processes that handlers fork."""

from __future__ import annotations

import atexit
import contextlib
import os
import signal
import sys
import threading
from collections.abc import Callable
from types import FrameType
from typing import Any

from . import _clock as time
from ._io import log

REPEAT_TIME = 1.0  # a launcher may forward a signal that the whole process group has received
EXIT_TIME = 5.0  # how long other threads may delay the exit
HANDLED_EXIT_TIME = 30.0  # the same if the application has a signal handler, which may have told them to finish

_DEFAULTS: dict[int, Any] = {signal.SIGINT: signal.default_int_handler, signal.SIGTERM: signal.SIG_DFL}


class HandlerThread(threading.Thread):
    """A thread that runs handlers."""


class StopSignals:
    """Calls `stop` at the first signal and `hurry` at a later one, while its block lasts in the main thread."""

    def __init__(self, stop: Callable[[], object], hurry: Callable[[], object]) -> None:
        self.previous: dict[int, Any] = {}
        self._stop, self._hurry = stop, hurry
        self._number, self._time = 0, 0.0
        self._active = False

    def __enter__(self) -> StopSignals:
        self._active = True
        if threading.current_thread() is threading.main_thread():
            for number in _DEFAULTS:
                handler = signal.signal(number, self) or signal.SIG_DFL
                self.previous[number] = handler.previous[number] if isinstance(handler, StopSignals) else handler
        return self

    def __exit__(self, *_: object) -> None:
        self._active = False
        if not self._is_repeat():  # otherwise a forwarded copy could still kill the code behind the block
            self._restore()
        if self._number:
            handler = self.previous[self._number]
            handled = callable(handler) and handler is not signal.default_int_handler
            ensure_exit(0, HANDLED_EXIT_TIME if handled else EXIT_TIME)
            if handled:  # only now, because it may close resources that the jobs needed
                with contextlib.suppress(SystemExit, KeyboardInterrupt):
                    handler(self._number, sys._getframe())

    def __call__(self, number: int, _: FrameType | None) -> None:
        if self._is_repeat():
            return
        if not self._active:
            self._restore()
            signal.raise_signal(number)
        elif self._number:
            self._hurry()
        else:
            self._number, self._time = number, time.monotonic()
            self._stop()

    def _is_repeat(self) -> bool:
        return bool(self._number) and time.monotonic() - self._time < REPEAT_TIME

    def _restore(self) -> None:
        for number, handler in self.previous.items():
            signal.signal(number, handler)


def ensure_exit(code: int, patience: float = EXIT_TIME) -> None:
    """End the process if other threads keep it alive after the main thread's code has finished."""
    finished, joined = threading.Event(), threading.Event()

    def before_joins() -> None:
        atexit.register(joined.set)
        finished.set()

    def watch() -> None:
        finished.wait()
        if not joined.wait(patience):
            names = [t.name for t in threading.enumerate() if not t.daemon and t is not threading.main_thread()]
            names = names or ["those of a ThreadPoolExecutor"]  # which are joined even if they are daemons
            try:
                log.warning("the worker has stopped; exiting although these threads still run: %s", ", ".join(names))
                atexit._run_exitfuncs()
                sys.stdout.flush()
            finally:
                os._exit(1 if hasattr(sys, "last_value") else code)  # an uncaught exception sets last_value

    # The public atexit runs too late: after the interpreter has joined all threads.
    threading._register_atexit(before_joins)  # type: ignore[attr-defined]
    threading.Thread(target=watch, name="holdfast-exit", daemon=True).start()


_forking = threading.local()


def _block_signals() -> None:
    """Hold signals back during a fork. Python drops those that reach the child before it has reset its handlers."""
    if isinstance(threading.current_thread(), HandlerThread) or isinstance(signal.getsignal(signal.SIGTERM), StopSignals):
        _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, _DEFAULTS)


def _unblock_signals() -> None:
    if hasattr(_forking, "mask"):
        signal.pthread_sigmask(signal.SIG_SETMASK, vars(_forking).pop("mask"))


def _reset_signals() -> None:
    if hasattr(_forking, "mask"):
        signal.set_wakeup_fd(-1)
        for number, handler in _DEFAULTS.items():
            signal.signal(number, handler)
        _unblock_signals()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_block_signals, after_in_parent=_unblock_signals, after_in_child=_reset_signals)
