"""A worker process of `holdfast-mq` or of Django's `holdfast_work`."""

import math
import os
import signal
from collections.abc import Sequence

from .._runtime import _clock as time
from .._runtime import _io
from .._runtime._io import log
from .._worker._engine import Engine
from .._worker._exit import ensure_exit
from .._worker._group import Group
from .._worker._limits import Limits, resident_memory
from .._worker._signals import APPLICATION_SIGNALS
from ..errors import HoldfastError
from ._burst import IdleWatch, is_over, overlap
from ._flags import Flags
from ._link import FATAL, PAUSE, STOP_WHEN_IDLE, Link, Status

PAUSE_TIME = 10.0  # how long a faulty process leaves jobs to its successor, since its fault could make them hang too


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
        self._group = Group(engines, supervised=True)
        self._flags, self._link = flags, link
        self._limits = Limits(flags.max_jobs, flags.max_memory)
        for engine in engines:
            engine.limits = self._limits
        self._watches: list[IdleWatch] = []
        self._status: Status | None = None
        self._sent = 0.0
        self._stops_when_idle = False

    def run(self) -> int:
        """Return the exit code."""
        # A thread would not do. If the application has patched threads with gevent, its read would block the process.
        _io.loop().call_soon_threadsafe(_io.loop().add_reader, self._link.socket.fileno(), self._obey)
        code = self._work()
        ensure_exit(code, grace_end=self._group.grace_end)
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
            self._group.run(self._tick)
        except HoldfastError:  # the worker has logged it
            return FATAL
        return 0

    def _obey(self) -> None:
        if (orders := self._link.receive()) is None:
            self._lose_supervisor()
        for order in orders or ():
            if order == PAUSE:
                self._limits.paused_until = time.monotonic() + PAUSE_TIME
            elif order == STOP_WHEN_IDLE:
                self._limits.paused_until, self._stops_when_idle = 0, True
            else:
                self._group.stop(order)

    def _lose_supervisor(self) -> None:
        _io.loop().remove_reader(self._link.socket.fileno())
        log.warning("the supervisor has ended; shutting down")
        self._group.supervised = False
        self._group.stop()
        if self._status is None:  # a start hook is running
            os.kill(os.getpid(), signal.SIGTERM)

    def _tick(self) -> None:
        self._report()
        if self._stops_when_idle:
            _io.loop().call_soon_threadsafe(self._stop_if_idle)

    def _stop_if_idle(self) -> None:
        """It runs on the connection's loop, so that no job can start between the check and the stop."""
        loops = [engine.leases for engine in self._group.engines]
        if all(loop.idle and not loop.keeps_leases for loop in loops):
            for loop in loops:
                loop.stop(math.inf)

    def _report(self) -> None:
        engines, health = self._group.engines, self._group.health()
        loops = [engine.leases for engine in engines]
        if any(loop.stalled for loop in loops):
            return  # it renews no leases, so the supervisor must treat it like a frozen process
        drained, signals = all(engine.ended for engine in engines), self._group.signals
        status = Status(
            unready=health.unready,
            dead=next((loop.stuck for loop in loops if loop.stuck), None),
            abandoned=any(loop.abandoned for loop in loops),
            limit=self._limits.reached,
            full=bool(self._limits.reached) and any(loop.full for loop in loops),
            busy=bool(self._limits.reached) and all(loop.full for loop in loops),
            signal=signals.number if signals and signals.number in APPLICATION_SIGNALS else 0,
            drained=drained,
            unfinished=drained and any(loop.unfinished for loop in loops),
            mark=self._group.mark,
            ack_wait=max(loop.layout.ack_wait if loop.layout else 30 for loop in loops),
            idle=overlap(watch.idle for watch in self._watches),
            running_elsewhere=any(watch.running_elsewhere for watch in self._watches),
            has_delayed_jobs=any(watch.has_delayed_jobs for watch in self._watches),
        )
        if status != self._status or time.monotonic() - self._sent > 1:
            self._status, self._sent = status, time.monotonic()
            self._link.send(vars(status))
