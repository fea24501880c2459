"""Identifies the tasks of a `ThreadPoolExecutor`, whose threads each run many branches of a handler.

The executor has no API for that. If its internals change, a thread counts as one branch.
"""

from __future__ import annotations

import inspect
import sys
import threading
from collections.abc import Collection
from typing import Any


def current_branch() -> object:
    """Return the pool's task that is running on this thread, or else the thread."""
    return _worker_variables().get("work_item", threading.current_thread())


def pool_has_room(blocked: Collection[threading.Thread]) -> bool:
    """Report whether this thread belongs to a pool that can run further tasks while these threads are blocked."""
    reference = _worker_variables().get("executor_reference")
    pool = reference() if reference else None
    threads = {threading.current_thread(), *getattr(pool, "_threads", ())}  # a pool lists a thread only after its start
    return len(threads.intersection(blocked)) < getattr(pool, "_max_workers", 0)


def _worker_variables() -> dict[str, Any]:
    frame = inspect.currentframe()
    while frame:
        if frame.f_code.co_name == "_worker" and frame.f_globals.get("__name__") == "concurrent.futures.thread":
            variables = dict(frame.f_locals)
            if sys.version_info < (3, 13):
                frame.f_locals.clear()  # a copy in the frame, which would keep the task and its pool alive
            return variables
        frame = frame.f_back
    return {}
