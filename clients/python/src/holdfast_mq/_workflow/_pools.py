"""Tells the tasks of a `ThreadPoolExecutor` apart, since each of its threads runs many branches of a handler.

The executor has no API for that. If its internals change, a thread counts as one branch.
"""

import inspect
import sys
import threading
import traceback
from types import FrameType
from typing import Any

EXECUTOR = "concurrent.futures.thread"


def current_branch() -> object:
    """Return the frame of the pool's task that is running on this thread, or else the thread."""
    return _executor_frame(inspect.currentframe(), "run") or threading.current_thread()


def expecting_tasks(blocked: set[threading.Thread], root: threading.Thread | None) -> set[threading.Thread]:
    """Return those threads, of the ones in a durable call, whose pool may get a task that does not depend on these calls."""
    if root is None or blocked <= {root}:
        return set()
    root_is_busy = root not in blocked and _is_busy(root)
    return {thread for thread in blocked if _expects_task(thread, blocked, root_is_busy)}


def _expects_task(thread: Any, blocked: set[threading.Thread], root_is_busy: bool) -> bool:
    try:
        if thread._target.__module__ != EXECUTOR:
            return False
        pool = thread._args[0]()
        threads = {thread, *pool._threads}  # a pool lists a thread only after its start
        if not pool._work_queue.empty():
            return bool(len(threads) < pool._max_workers)  # a free thread was about to take it
        return root_is_busy and len(threads & blocked) < pool._max_workers
    except AttributeError, IndexError, TypeError:
        return False


def _is_busy(thread: threading.Thread) -> bool:
    """Report whether a thread does something other than wait for a future, an event or another thread."""
    frame = sys._current_frames().get(thread.ident or 0)
    if frame is None:
        return False
    return frame.f_globals.get("__name__") != "threading" or _executor_frame(frame, "submit") is not None


def _executor_frame(top: FrameType | None, function: str) -> FrameType | None:
    for frame, _ in traceback.walk_stack(top):
        if frame.f_code.co_name == function and frame.f_globals.get("__name__") == EXECUTOR:
            return frame
    return None
