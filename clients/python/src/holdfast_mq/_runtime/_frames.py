"""Reads the stacks of other threads."""

from __future__ import annotations

import gc
import operator
import sys
from types import FrameType


def current_frames() -> dict[int, FrameType]:
    """Return the innermost frame of each thread, by its identifier.

    Python 3.11 may collect garbage in `sys._current_frames`, while it has locked its list of threads. If another thread
    starts or ends meanwhile, the whole process deadlocks (python/cpython#106883).
    """
    if sys.version_info[:2] != (3, 11) or not gc.isenabled():
        return sys._current_frames()
    try:
        # No bytecode runs between these calls, so no other thread finds the collector disabled.
        _, frames, _ = map(operator.methodcaller("__call__"), (gc.disable, sys._current_frames, gc.enable))
    except BaseException:  # an audit hook may reject the call
        gc.enable()
        raise
    return dict(frames)
