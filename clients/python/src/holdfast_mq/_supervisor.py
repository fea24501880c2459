"""Starts worker processes, replaces those that die or wear out, and serves their health. It runs no application code."""

from __future__ import annotations

import contextlib
import json
import logging
import math
import os
import selectors
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Sequence
from typing import NoReturn

from . import _health
from ._burst import is_over, overlap
from ._flags import Flags
from ._health import Health
from ._hooks import STOP_HOOK_TIME
from ._io import log
from ._leases import CONFIRM_TIME, TICK
from ._link import FATAL, LINK_VARIABLE, Link, Status
from ._reload import Sources
from ._signals import EXIT_TIME, StopSignals
from .errors import HoldfastError

SILENCE_TIME = 20.0  # a process that sends no status for this long is not ready
MAX_SILENCE = 3600.0  # its handler may still return, and its late ack then finishes the job
HANDOVER_TIME = 20.0  # how long a replacement for a limit may take without failing readiness
MAX_RESTART_PAUSE = 10.0
RETRY_TIME = 5.0  # how long --burst waits for the retries of a dead process's jobs, after their leases
FORWARDED = [getattr(signal, name) for name in ("SIGHUP", "SIGUSR1", "SIGUSR2") if hasattr(signal, name)]


def configure_logging() -> None:
    """Log to standard error, unless the application has chosen otherwise."""
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s [%(process)d] %(name)s: %(message)s")


def own_command() -> list[str]:
    """Return the command that starts this program again, also if it has changed its directory."""
    arguments, main = sys.orig_argv[1:], sys.modules["__main__"]
    if sys.argv[0] in arguments and not getattr(main, "__spec__", None) and (script := getattr(main, "__file__", None)):
        arguments[arguments.index(sys.argv[0])] = script
    return [sys.executable, *arguments]


def become_supervisor(flags: Flags, sources: Sequence[str]) -> NoReturn:
    """Replace this process with a supervisor of its command, which frees the application's memory, threads and ports."""
    if sys.platform == "win32":  # its exec starts another process
        sys.exit(supervise(flags, own_command(), sources))
    code = (
        "import json, sys; sys.path[:], flags, command, sources = json.loads(sys.argv[1]); "
        f"from {__name__} import Flags, supervise; sys.exit(supervise(Flags(**flags), command, sources))"
    )
    sys.stdout.flush()
    sys.stderr.flush()
    plan = json.dumps([sys.path, vars(flags), own_command(), sources], default=str)
    os.execv(sys.executable, [sys.executable, "-c", code, plan, *sys.argv])  # so that ps still shows the command


def supervise(flags: Flags, command: Sequence[str], sources: Sequence[str]) -> int:
    """Run worker processes with a command that finds its `Link`, and return the exit code."""
    configure_logging()
    try:
        return Supervisor(flags, command, sources).run()
    except HoldfastError as error:
        log.error("cannot start: %s", error)
        return 1


class Child:
    """A worker process, as the supervisor sees it. Times are those of the supervisor's clock."""

    def __init__(self, command: Sequence[str]) -> None:
        ours, theirs = socket.socketpair()
        with theirs:
            theirs.set_inheritable(True)
            self.process = subprocess.Popen(
                command, env={**os.environ, LINK_VARIABLE: str(theirs.fileno())}, close_fds=False
            )
        self.link = Link(ours)
        self.status = Status(unready="the worker is starting")
        self.heard = math.inf
        self.worked = False
        self.grace: float | None = None
        """Set once it was told to stop."""
        self._told = self._drained = self._grace_end = math.inf

    def __str__(self) -> str:
        return f"worker process {self.process.pid}"

    @property
    def started(self) -> bool:
        return self.heard < math.inf

    def update(self, status: Status, now: float) -> None:
        self.status, self.heard = status, now
        self.worked = self.worked or not status.unready or bool(status.limit)
        if status.drained:
            self._drained = min(self._drained, now)

    def stop(self, grace: float, now: float) -> None:
        if self.grace is None or grace < self.grace:
            self.grace, self._told, self._grace_end = grace, min(self._told, now), min(self._grace_end, now + grace)
            self.link.send(grace)
            if not self.started:
                self.process.terminate()

    def problem(self, now: float) -> str | None:
        if now - self.heard > SILENCE_TIME:
            return f"{self} does not respond; a handler may hold the interpreter lock"
        return self.status.unready

    def is_frozen(self, now: float) -> bool:
        """Report whether it has been silent for so long that its leases have ended."""
        return not self.status.drained and now - self.heard > max(self.status.ack_wait, SILENCE_TIME) + 5

    def keeps_its_place(self, now: float) -> bool:
        """Report whether its successor must wait. With one slot, no two jobs may run at once."""
        return self.grace is None or now - self._told < 1 or (self.status.full and not self.is_frozen(now))

    def is_overdue(self, now: float) -> bool:
        if self.status.drained:
            return now - self._drained > STOP_HOOK_TIME + 2 * EXIT_TIME
        return now - self._grace_end > CONFIRM_TIME + EXIT_TIME or now - self.heard > MAX_SILENCE


class Supervisor:
    """Keeps `processes` children at work. As many again may be finishing their last jobs."""

    def __init__(self, flags: Flags, command: Sequence[str], sources: Sequence[str]) -> None:
        self._flags, self._command = flags, command
        self._sources = Sources(sources) if flags.reload else None
        self._children: list[Child] = []
        self._selector = selectors.DefaultSelector()
        self._now, self._ticked = 0.0, time.monotonic()
        self._next_start = self._handover_end = self._retries_end = 0.0
        self._failed_starts = 0
        self._last_exit: str | None = None
        self._worked = self._crashed = False
        self._forwarded: set[int] = set()
        self._unready: str | None = "the worker is starting"
        self._grace: float | None = None  # set during the shutdown
        self._code = 0

    def run(self) -> int:
        with contextlib.ExitStack() as stack:
            stack.enter_context(StopSignals(self._stop, self._hurry))
            for number in FORWARDED:
                if signal.getsignal(number) != signal.SIG_IGN:  # as under nohup
                    signal.signal(number, self._forward)
            if self._flags.health_listen:
                stack.callback(_health.serve(self._flags.health_listen, self._health))
            while self._children or self._grace is None:
                if self._grace is None:
                    self._reload()
                    self._retire_worn()
                    self._start_missing()
                    self._end_burst()
                else:
                    for child in self._children:
                        child.stop(self._grace, self._now)
                self._unready = self._find_problem()
                self._receive(TICK)
                self._reap()
        return self._code

    def _stop(self) -> None:
        if self._grace is None:
            self._grace = self._flags.grace

    def _hurry(self) -> None:
        self._grace = 0

    def _forward(self, number: int, _: object) -> None:
        self._forwarded.add(number)
        for child in self._children:
            child.process.send_signal(number)

    def _health(self) -> Health:
        """Liveness ignores the children, because the supervisor replaces them itself."""
        blocked = time.monotonic() - self._ticked > SILENCE_TIME
        return Health(self._unready, "the supervisor is blocked" if blocked else None)

    def _active(self) -> list[Child]:
        return [child for child in self._children if child.grace is None]

    def _find_problem(self) -> str | None:
        if self._grace is not None:
            return "the worker is stopping"
        problems = [child.problem(self._now) for child in self._active() if child.started]
        if not all(problems):
            self._last_exit, self._handover_end = None, 0
            return None
        busy = any(child.status.limit and self._now - child.heard < SILENCE_TIME for child in self._children)
        if busy and not self._active() and not self._failed_starts:
            self._handover_end = self._now + HANDOVER_TIME
        if self._now < self._handover_end:
            return None
        return problems[0] if problems else self._last_exit or "the worker is starting"

    def _receive(self, timeout: float) -> None:
        if not self._selector.get_map():  # Windows cannot select on nothing
            time.sleep(timeout)
        events = self._selector.select(timeout) if self._selector.get_map() else []
        before, self._ticked = self._ticked, time.monotonic()
        self._now += min(self._ticked - before, 1)  # after Ctrl-Z, the children were paused too
        for key, _ in events:
            child: Child = key.data
            if (messages := child.link.receive()) is None:
                self._selector.unregister(key.fileobj)
            for message in messages or ():
                child.update(Status(**message), self._now)
                self._worked = self._worked or child.worked

    def _start_missing(self) -> None:
        wanted = self._flags.processes
        placed = sum(child.keeps_its_place(self._now) for child in self._children)
        for _ in range(min(wanted - placed, 2 * wanted - len(self._children))):
            if self._now < self._next_start:
                return
            try:
                child = Child(self._command)
            except OSError as error:
                self._handle_failed_start(f"cannot start a worker process: {error}")
                return
            self._children.append(child)
            self._selector.register(child.link.socket, selectors.EVENT_READ, child)

    def _retire_worn(self) -> None:
        """Let worn processes finish their jobs without a deadline, since a long job could otherwise never finish."""
        for child in self._active():
            has_room = len(self._children) < 2 * self._flags.processes
            if child.status.limit:
                log.info("%s %s; replacing it", child, child.status.limit)
                self._handover_end, self._failed_starts = self._now + HANDOVER_TIME, 0
            elif child.is_frozen(self._now):
                self._note_loss(f"{child.problem(self._now)}; replacing it")
                self._crashed = True
                if not has_room:
                    child.process.kill()
            elif child.status.dead:
                self._note_loss(f"{child} cannot work: {child.status.dead}; replacing it")
            elif child.status.abandoned and has_room:
                self._note_loss(f"{child} has an abandoned handler; replacing it")
            else:
                continue
            child.stop(math.inf, self._now)

    def _reap(self) -> None:
        for child in list(self._children):
            if child.is_overdue(self._now) and child.process.poll() is None:
                log.error("%s did not stop in time; killing it", child)
                child.process.kill()
                child.process.wait()
            if (code := child.process.poll()) is not None:
                self._receive(0)  # its last status
                with contextlib.suppress(KeyError):
                    self._selector.unregister(child.link.socket)
                child.link.socket.close()
                self._children.remove(child)
                self._handle_exit(child, code)

    def _handle_exit(self, child: Child, code: int) -> None:
        event = f"{child} ended with code {code}" + (f" ({signal.strsignal(-code)})" if code < 0 else "")
        self._crashed = self._crashed or code != 0
        if self._grace is not None or child.grace is not None:
            if code and child.started:
                log.error("%s", event)
                self._code = self._code or int(self._grace is not None)
        elif -code in self._forwarded or (code == 0 and child.status.drained and self._flags.processes == 1):
            log.info("%s; shutting down", event)  # the application has stopped its only worker, or handles no such signal
            self._code = int(code != 0)
            self._stop()
        elif code == FATAL or not child.started:
            self._handle_failed_start(event if child.worked else f"{event} during its start", final=child.worked)
        else:
            self._note_loss(f"{event}; starting another")
            self._next_start, self._failed_starts, self._worked = self._now + 1, 0, True

    def _handle_failed_start(self, event: str, *, final: bool = False) -> None:
        self._failed_starts += 1
        if self._sources:
            self._note_loss(f"{event}; trying again when a file changes, or in {MAX_RESTART_PAUSE:.0f} s")
            self._next_start = self._now + MAX_RESTART_PAUSE
        elif final or not self._worked or self._flags.burst:
            log.error("%s; shutting down", event)
            self._code = 1
            self._stop()
        else:  # the same command has worked, so a database or a credential may be back soon
            pause = min(self._failed_starts, MAX_RESTART_PAUSE)
            self._note_loss(f"{event}; trying again in {pause:.0f} s")
            self._next_start = self._now + pause

    def _note_loss(self, event: str) -> None:
        log.error("%s", event)
        self._last_exit, self._handover_end = event, 0

    def _reload(self) -> None:
        if self._sources and (changed := self._sources.poll()):
            log.info("%s has changed; reloading", changed[0])
            self._next_start, self._last_exit = 0, None
            for child in self._children:
                child.stop(self._flags.grace, self._now)

    def _end_burst(self) -> None:
        children = [child for child in self._children if not child.is_frozen(self._now)]
        if self._crashed and any(child.status.running_elsewhere for child in children):
            self._retries_end = self._now + RETRY_TIME
        if self._now < self._retries_end:
            return
        if is_over(overlap(child.status.idle if child.grace is None else None for child in children)):
            log.info("no job is ready; shutting down")
            self._stop()
