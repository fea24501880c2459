"""Reads the stacks of other threads."""

from __future__ import annotations

import gc
import operator
import sys
from types import FrameType
from typing import cast

_call = operator.methodcaller("__call__")


def current_frames() -> dict[int, FrameType]:
    """Return the innermost frame of each thread, by its identifier.

    Python 3.11 may collect garbage in `sys._current_frames`, while it has locked its list of threads. If another thread
    starts or ends meanwhile, the whole process deadlocks (python/cpython#106883).
    """
    if sys.version_info[:2] != (3, 11) or not gc.isenabled():
        return sys._current_frames()
    try:
        # In one call of `list`, threads do not switch, so no other finds the collector disabled. A variable for the result
        # would form a cycle with this frame, and keep the variables of all threads alive.
        return cast("dict[int, FrameType]", list(map(_call, (gc.disable, sys._current_frames, gc.enable)))[1])
    except BaseException:  # an audit hook may reject the call
        gc.enable()
        raise
