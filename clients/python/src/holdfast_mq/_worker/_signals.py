"""The signals that stop a process whose main thread runs workers, and those of the processes that handlers fork."""

import contextlib
import os
import signal
import sys
import threading
from collections.abc import Callable
from types import FrameType
from typing import Any

from .._runtime import _clock as time
from ._exit import EXIT_TIME, ensure_exit, exit_with_signal

REPEAT_TIME = 1.0  # a launcher may forward a signal that the whole process group has received
HANDLED_EXIT_TIME = 30.0  # EXIT_TIME if the application has a signal handler, which may have told its threads to finish

APPLICATION_SIGNALS: list[int] = [
    getattr(signal, name) for name in ("SIGHUP", "SIGQUIT", "SIGUSR1", "SIGUSR2") if hasattr(signal, name)
]
"""The application may give these a meaning. Otherwise they would kill the process, and so start a shutdown instead."""

_DEFAULTS: dict[int, Any] = {signal.SIGINT: signal.default_int_handler, signal.SIGTERM: signal.SIG_DFL}


class HandlerThread(threading.Thread):
    """A thread that runs handlers."""


class StopSignals:
    """Calls `stop` at a signal, and `hurry` at a second SIGTERM or SIGINT, while its block lasts in the main thread."""

    def __init__(
        self, stop: Callable[[], object], hurry: Callable[[], object], grace_end: Callable[[], float] = lambda: 0
    ) -> None:
        self.previous: dict[int, Any] = {}
        self.number = 0
        """The signal that has asked for the shutdown."""
        self._stop, self._hurry, self._grace_end = stop, hurry, grace_end
        self._time = 0.0
        self._active = False

    def __enter__(self) -> StopSignals:
        self._active = True
        if threading.current_thread() is threading.main_thread():
            for number in [*_DEFAULTS, *filter(_is_unhandled, APPLICATION_SIGNALS)]:
                handler = signal.signal(number, self) or signal.SIG_DFL
                self.previous[number] = handler.previous[number] if isinstance(handler, StopSignals) else handler
        return self

    def __exit__(self, *_: object) -> None:
        self._active = False
        if not self._is_repeat():  # otherwise a forwarded copy could still kill the code behind the block
            self._restore()
        if self.number in APPLICATION_SIGNALS:  # a service manager may restart the worker only after such an exit
            exit_with_signal(self.number)
        if self.number:
            handler = self.previous[self.number]
            handled = callable(handler) and handler is not signal.default_int_handler
            ensure_exit(0, HANDLED_EXIT_TIME if handled else EXIT_TIME, self._grace_end)
            if handled:  # only now, because it may close resources that the jobs needed
                with contextlib.suppress(SystemExit, KeyboardInterrupt):
                    handler(self.number, sys._getframe())

    def __call__(self, number: int, _: FrameType | None) -> None:
        if self._active and (not self.number or (self.number not in _DEFAULTS and number in _DEFAULTS)):
            self.number, self._time = number, time.monotonic()
            self._stop()
        elif self._is_repeat():
            return
        elif not self._active:
            self._restore()
            signal.raise_signal(number)
        elif number in _DEFAULTS:
            self._hurry()

    def _is_repeat(self) -> bool:
        return bool(self.number) and time.monotonic() - self._time < REPEAT_TIME

    def _restore(self) -> None:
        for number, handler in self.previous.items():
            if number in _DEFAULTS or signal.getsignal(number) is self:
                signal.signal(number, handler)


def _is_unhandled(number: int) -> bool:
    if (handler := signal.getsignal(number)) != signal.SIG_DFL:
        return isinstance(handler, StopSignals)
    try:
        import ctypes

        # The module `signal` does not see the handlers of C code, such as those of faulthandler and gevent.
        return not ctypes.PYFUNCTYPE(ctypes.c_void_p, ctypes.c_int)(("PyOS_getsig", ctypes.pythonapi))(number)
    except ImportError, AttributeError:
        return False


_forking = threading.local()


def _block_signals() -> None:
    """Hold signals back during a fork. Python drops those that reach the child before it has reset its handlers."""
    if isinstance(threading.current_thread(), HandlerThread) or isinstance(signal.getsignal(signal.SIGTERM), StopSignals):
        _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, [*_DEFAULTS, *APPLICATION_SIGNALS])


def _unblock_signals() -> None:
    if hasattr(_forking, "mask"):
        signal.pthread_sigmask(signal.SIG_SETMASK, vars(_forking).pop("mask"))


def _reset_signals() -> None:
    if hasattr(_forking, "mask"):
        signal.set_wakeup_fd(-1)
        for number, handler in _DEFAULTS.items():
            signal.signal(number, handler)
        for number in APPLICATION_SIGNALS:
            if isinstance(signal.getsignal(number), StopSignals):
                signal.signal(number, signal.SIG_DFL)
        _unblock_signals()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_block_signals, after_in_parent=_unblock_signals, after_in_child=_reset_signals)
