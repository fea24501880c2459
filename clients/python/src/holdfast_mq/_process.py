"""A worker process of `holdfast-mq` or of Django's `holdfast_work`."""

from __future__ import annotations

import os
import signal
import threading
from collections.abc import Sequence

from . import _clock as time
from . import _io
from ._burst import IdleWatch, is_over, overlap
from ._engine import Engine
from ._flags import Flags
from ._io import log
from ._limits import Limits, resident_memory
from ._link import FATAL, Link, Status
from ._signals import ensure_exit
from ._worker import Group
from .errors import HoldfastError


def work_alone(engines: Sequence[Engine], flags: Flags) -> None:
    """Work in a process that has no supervisor."""
    group = Group(engines, flags.health_listen)
    group.open()
    watches = _watch_for_idleness(engines, flags)

    def stop_if_idle() -> None:
        if is_over(overlap(watch.idle for watch in watches)):
            group.stop()

    group.run(stop_if_idle)


def _watch_for_idleness(engines: Sequence[Engine], flags: Flags) -> list[IdleWatch]:
    watches = [IdleWatch(engine) for engine in engines if flags.burst]
    for watch in watches:
        _io.submit(watch.run())
    return watches


class WorkerProcess:
    """Works for a supervisor: reports its status, and stops when the supervisor asks or dies."""

    def __init__(self, engines: Sequence[Engine], flags: Flags, link: Link) -> None:
        self._group, self._flags, self._link = Group(engines), flags, link
        self._limits = Limits(flags.max_jobs, flags.max_memory)
        for engine in engines:
            engine.limits = self._limits
        self._watches: list[IdleWatch] = []
        self._status: Status | None = None
        self._sent = 0.0

    def run(self) -> int:
        """Return the exit code."""
        threading.Thread(target=self._obey, name="holdfast-supervisor", daemon=True).start()
        code = self._work()
        ensure_exit(code)
        return code

    def _work(self) -> int:
        try:
            self._group.open()
        except Exception:
            log.exception("cannot start: a start hook failed")
            return FATAL
        if self._flags.max_memory and (used := resident_memory()) > self._flags.max_memory:
            log.warning(
                "this process uses %d MiB before its first job, so it will soon be replaced; raise --max-memory", used >> 20
            )
        self._watches = _watch_for_idleness(self._group.engines, self._flags)
        try:
            self._group.run(self._report, supervised=True)
        except HoldfastError:  # the worker has logged it
            return FATAL
        return 0

    def _obey(self) -> None:
        while (orders := self._link.receive()) is not None:
            for grace in orders:
                self._group.stop(grace)
        log.warning("the supervisor has ended; shutting down")
        self._group.stop()
        if self._status is None:  # a start hook is running
            os.kill(os.getpid(), signal.SIGTERM)

    def _report(self) -> None:
        engines, health = self._group.engines, self._group.health()
        loops = [engine.leases for engine in engines]
        if any(loop.stalled for loop in loops):
            return  # it renews no leases, so the supervisor must treat it like a frozen process
        status = Status(
            unready=health.unready,
            dead=next((loop.stuck for loop in loops if loop.stuck), None),
            abandoned=any(loop.abandoned for loop in loops),
            limit=self._limits.reached,
            full=bool(self._limits.reached) and any(loop.full for loop in loops),
            drained=all(engine.ended for engine in engines),
            ack_wait=max(loop.layout.ack_wait if loop.layout else 30 for loop in loops),
            idle=overlap(watch.idle for watch in self._watches),
            running_elsewhere=any(watch.running_elsewhere for watch in self._watches),
        )
        if status != self._status or time.monotonic() - self._sent > 1:
            self._status, self._sent = status, time.monotonic()
            self._link.send(vars(status))
