"""Ends the subprocesses that unfinished handlers leave behind. It needs Linux, and does nothing elsewhere.

A process group would cut the worker off from its terminal, and from a service manager that signals the command's group.
So the worker marks itself with a value of RLIMIT_LOCKS, which Linux ignores. Every descendant inherits it, also with an
environment of its own, and keeps it after the death of its parent.
"""

import atexit
import contextlib
import os
import re
import secrets
import signal
import sys
import threading
import time
import traceback
from pathlib import Path
from types import FrameType

from ._handler import current_run

TERM_TIME = 2.0  # between SIGTERM and SIGKILL

_RLIMIT_LOCKS = 10
_marks_at_exit: list[tuple[int, int]] = []  # each with the ID of its process, since a fork copies them


def mark() -> int | None:
    """Mark the processes that this one starts from now on."""
    if sys.platform != "linux":
        return None
    import resource

    value = (1 << 52) + secrets.randbits(52)
    try:
        resource.setrlimit(_RLIMIT_LOCKS, (value, resource.RLIM_INFINITY))
    except ValueError, OSError:  # there is a hard limit
        return None
    return value


def terminate(mark: int) -> int:
    """End the marked processes of a worker, and return their number."""
    found = left = _find(mark)
    _send(found, signal.SIGTERM)
    deadline = time.monotonic() + TERM_TIME
    while left and time.monotonic() < deadline:
        time.sleep(0.05)
        left = _find(mark)
    _send(left, signal.SIGKILL)
    return len(found)


def terminate_at_exit(mark: int) -> None:
    """End the marked processes at the last moment, while the handlers stand still."""
    _marks_at_exit.append((os.getpid(), mark))


@atexit.register
def _terminate_marked() -> None:
    for owner, mark in _marks_at_exit:
        if owner == os.getpid() and _find(mark):
            threading.setprofile_all_threads(_halt_handler)
            sys.setprofile(None)
            terminate(mark)


def _halt_handler(frame: FrameType, _event: str, _argument: object) -> None:
    """Stop a handler for good at its next call or return, so that it does not take the end of a subprocess for success."""
    if current_run.get() is None:
        return
    modules = (caller.f_globals.get("__name__") for caller, _ in traceback.walk_stack(frame))
    if "logging" not in modules:  # whose exit handler needs its locks
        threading.Event().wait()


def _find(mark: int) -> list[int]:
    """Return the other marked processes that still run, except those that have left the session with `setsid`."""
    found, limit = [], re.compile(rb"Max file locks +%d " % mark)
    for directory in Path("/proc").glob("[0-9]*"):
        pid = int(directory.name)
        with contextlib.suppress(OSError):  # it has just ended
            if pid != os.getpid() and os.getsid(pid) == os.getsid(0) and limit.search((directory / "limits").read_bytes()):
                if b"State:\tZ" in (directory / "status").read_bytes():
                    os.waitpid(pid, os.WNOHANG)  # the first process of a container inherits orphans
                else:
                    found.append(pid)
    return found


def _send(pids: list[int], number: int) -> None:
    for pid in pids:
        with contextlib.suppress(OSError):
            os.kill(pid, number)
