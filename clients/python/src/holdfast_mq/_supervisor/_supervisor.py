"""Starts worker processes, replaces those that die or wear out, and serves their health. It runs no application code."""

import contextlib
import logging
import math
import selectors
import signal
import socket
import subprocess
import time
from collections.abc import Mapping, Sequence

from .._runtime._handlers import has_destination
from .._runtime._io import log
from .._worker import _health, _subprocesses
from .._worker._exit import EXIT_TIME
from .._worker._health import Health
from .._worker._hooks import STOP_HOOK_TIME
from .._worker._leases import CONFIRM_TIME, TICK
from .._worker._signals import APPLICATION_SIGNALS, StopSignals
from ..errors import HoldfastError
from ._burst import is_over, overlap
from ._flags import Flags
from ._link import FATAL, LINK_VARIABLE, PAUSE, STOP_WHEN_IDLE, Link, Status
from ._reload import Sources

SILENCE_TIME = 20.0  # a process that sends no status for this long is not ready
MAX_SILENCE = 3600.0  # its handler may still return, and its late ack then finishes the job
HANDOVER_TIME = 20.0  # how long a replacement for a limit may take without failing readiness
BLOCKAGE_TIME = 5.0  # the same while its successor may not even start
MAX_SUCCESSOR_WAIT = 600.0  # how long a faulty process that is never idle works on without a successor
MAX_RESTART_PAUSE = 10.0
RETRY_TIME = 5.0  # how long --burst waits for the retries of a dead process's jobs, after their leases


def configure_logging() -> None:
    """Log to standard error, unless the application has chosen otherwise."""
    if not has_destination(logging.root):
        handler = logging.StreamHandler()
        handler.setFormatter(logging.Formatter("%(asctime)s %(levelname)s [%(process)d] %(name)s: %(message)s"))
        if not logging.root.handlers or logging.root.level == logging.WARNING:
            logging.root.setLevel(logging.INFO)
        logging.root.addHandler(handler)


def supervise(flags: Flags, command: Sequence[str], environment: Mapping[str, str], sources: Sequence[str]) -> int:
    """Run worker processes with a command that finds its `Link`, and return the exit code."""
    configure_logging()
    try:
        return Supervisor(flags, command, environment, sources).run()
    except HoldfastError as error:
        log.error("cannot start: %s", error)
        return 1


class Child:
    """A worker process, as the supervisor sees it. Times are those of the supervisor's clock."""

    def __init__(self, command: Sequence[str], environment: Mapping[str, str], now: float, *, overlaps: bool) -> None:
        ours, theirs = socket.socketpair()
        with theirs:
            theirs.set_inheritable(True)
            variables = {LINK_VARIABLE: str(theirs.fileno())}
            self.process = subprocess.Popen(command, env={**environment, **variables}, close_fds=False)
        self.link = Link(ours)
        self.status = Status(unready="the worker is starting")
        self.created, self.heard = now, math.inf
        self.overlaps = overlaps
        """Whether it has started beside a predecessor, which may hold a port or a lock that it needs."""
        self.faulty_since = math.inf
        """When it was found to need a successor. After a pause, it works on until one is ready."""
        self.stops_when_idle = False
        self.worked = False
        self.grace: float | None = None
        """Set once it was told to stop."""
        self._told = self._drained = self._grace_end = math.inf

    def __str__(self) -> str:
        return f"worker process {self.process.pid}"

    @property
    def started(self) -> bool:
        return self.heard < math.inf

    @property
    def replaced(self) -> bool:
        return self.grace is not None or self.faulty_since < math.inf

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
        silent = now - self.heard > max(self.status.ack_wait, SILENCE_TIME) + 5
        return silent and not self.status.drained

    def keeps_its_place(self, now: float) -> bool:
        """Report whether its successor must wait. With one slot, no two jobs may run at once."""
        if self.faulty_since < math.inf:
            return False
        return self.grace is None or now - self._told < 1 or (self.status.full and not self.is_frozen(now))

    def is_overdue(self, now: float, default_grace: float) -> bool:
        if self.status.drained:
            hooks_end = self._drained + STOP_HOOK_TIME
            threads_end = min(self._grace_end, hooks_end + default_grace)
            return now > max(hooks_end, threads_end) + 2 * EXIT_TIME
        hung = now - self.heard > MAX_SILENCE
        return hung or now - self._grace_end > CONFIRM_TIME + EXIT_TIME


class Supervisor:
    """Keeps `processes` children at work. `max_draining` others may be finishing their last jobs."""

    def __init__(self, flags: Flags, command: Sequence[str], environment: Mapping[str, str], sources: Sequence[str]) -> None:
        self._flags, self._command, self._environment = flags, command, environment
        self._max_draining = flags.max_draining or flags.processes
        self._sources = Sources(sources) if flags.reload else None
        self._children: list[Child] = []
        self._selector = selectors.DefaultSelector()
        self._now, self._ticked = 0.0, time.monotonic()
        self._next_start = self._handover_end = self._retries_end = self._unseen_retries_end = 0.0
        self._failed_starts = 0
        self._blocked_since = math.inf
        self._blockage: str | None = None  # why no successor may start, once that has lasted
        self._last_exit: str | None = None
        self._worked = self._crashed = False
        self._leases_end = -math.inf  # of the processes that have crashed at work
        self._forwarded: set[int] = set()
        self._unready: str | None = "the worker is starting"
        self._grace: float | None = None  # set during the shutdown
        self._code = 0

    def run(self) -> int:
        with contextlib.ExitStack() as stack:
            stack.enter_context(StopSignals(self._stop, self._hurry))
            for number in APPLICATION_SIGNALS:
                if signal.getsignal(number) != signal.SIG_IGN:  # as under nohup
                    signal.signal(number, self._forward)
            if self._flags.health_listen:
                stack.callback(_health.serve(self._flags.health_listen, self._health))
            while self._children or self._grace is None:
                self._decide()
                self._receive(TICK)
                self._reap()
        return self._code

    def _decide(self) -> None:
        if self._grace is None:
            self._reload()
            self._retire_worn()
            self._relieve_faulty()
            self._start_missing()
            self._watch_blockage()
            self._end_burst()
        else:
            for child in self._children:
                child.stop(self._grace, self._now)
        self._unready = self._find_problem()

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
        if self._blockage:
            return self._blockage
        busy = any(child.status.busy and self._now - child.heard < SILENCE_TIME for child in self._children)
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
                self._update(child, Status.read(message))

    def _update(self, child: Child, status: Status) -> None:
        had_worked = child.worked
        child.update(status, self._now)
        if child.worked and not had_worked:
            self._worked, self._failed_starts = True, 0
        if status.signal in self._forwarded and self._grace is None:
            log.info("the application has no handler for %s; shutting down", signal.Signals(status.signal).name)
            self._stop()

    def _count_missing(self) -> int:
        return self._flags.processes - sum(child.keeps_its_place(self._now) for child in self._children)

    def _count_room(self) -> int:
        return self._flags.processes + self._max_draining - len(self._children)

    def _start_missing(self) -> None:
        overlaps = any(child.replaced for child in self._children)
        for _ in range(min(self._count_missing(), self._count_room())):
            if self._now < self._next_start:
                return
            try:
                child = Child(self._command, self._environment, self._now, overlaps=overlaps)
            except OSError as error:
                self._handle_failed_start(f"cannot start a worker process: {error}", overlaps=overlaps)
                return
            self._children.append(child)
            self._selector.register(child.link.socket, selectors.EVENT_READ, child)

    def _find_blockage(self) -> str | None:
        """Return why the jobs of replaced processes keep a successor from starting."""
        replaced = [child for child in self._children if child.replaced]
        if self._count_missing() > 0 and self._count_room() <= 0:
            causes = ", ".join(f"{child} {child.status.limit or 'is being replaced'}" for child in replaced)
            return (
                f"no successor can start until one of these has finished its jobs: {causes}; "
                f"raise --max-draining, which is {self._max_draining}, to allow more processes"
            )
        for child in replaced:
            if child.status.full and not child.status.busy and child.keeps_its_place(self._now):
                return (
                    f"{child} {child.status.limit}, and its successor waits for a free slot in one queue, "
                    "so the others get no jobs; raise --concurrency or --processes, or give that queue its own command"
                )
        return None

    def _watch_blockage(self) -> None:
        blockage = self._find_blockage()
        self._blocked_since = min(self._blocked_since, self._now) if blockage else math.inf
        if self._now - self._blocked_since < BLOCKAGE_TIME:
            blockage = None
        if blockage and not self._blockage:
            log.warning("%s", blockage)
        elif self._blockage and not blockage:
            self._handover_end = self._now  # it is ready again only when the successor is
        self._blockage = blockage

    def _retire_worn(self) -> None:
        """Let worn processes finish their jobs without a deadline, since a long job could otherwise never finish."""
        for child in self._active():
            has_room = sum(other.replaced for other in self._children) < self._max_draining
            if child.status.limit:
                log.info("%s %s; replacing it", child, child.status.limit)
                self._handover_end, self._failed_starts = self._now + HANDOVER_TIME, 0
                child.stop(math.inf, self._now)
            elif child.replaced:
                continue
            elif child.is_frozen(self._now):
                self._note_fault(child, child.problem(self._now))
                self._crashed = True
                if not has_room:
                    child.process.kill()
            elif child.status.dead:
                self._note_fault(child, f"{child} cannot work: {child.status.dead}")
            elif child.status.abandoned and has_room:
                self._note_fault(child, f"{child} has an abandoned handler")

    def _note_fault(self, child: Child, event: str | None) -> None:
        self._note_loss(f"{event}; replacing it")
        child.faulty_since = self._now
        child.link.send(PAUSE)

    def _relieve_faulty(self) -> None:
        """Stop a faulty process when its successor is ready. If none starts, stop it at the moment that costs least."""
        active = self._active()
        surplus = sum(child.replaced or child.worked for child in active) - self._flags.processes
        hangs = any(not child.started and self._now - child.created > HANDOVER_TIME for child in active)
        for child in [child for child in active if child.replaced]:
            if surplus > 0 or self._now - child.faulty_since > MAX_SUCCESSOR_WAIT:
                log.info("%s takes no more jobs, and ends after its last one", child)
                child.stop(math.inf, self._now)
                surplus -= 1
            elif (self._failed_starts or hangs or self._blockage) and not child.stops_when_idle:
                log.warning(
                    "%s has no successor, perhaps because it holds a port or a lock; "
                    "it works on until it is idle, or for at most %.0f minutes",
                    child,
                    MAX_SUCCESSOR_WAIT / 60,
                )
                child.stops_when_idle = True
                child.link.send(STOP_WHEN_IDLE)

    def _reap(self) -> None:
        for child in list(self._children):
            if child.is_overdue(self._now, self._flags.grace) and child.process.poll() is None:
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
                self._end_subprocesses(child)

    def _end_subprocesses(self, child: Child) -> None:
        status = child.status
        if not status.mark or (status.drained and not status.unfinished):
            return
        if count := _subprocesses.terminate(status.mark):
            log.warning("ended the subprocesses (%d) that %s left behind with unfinished handlers", count, child)

    def _handle_exit(self, child: Child, code: int) -> None:
        event = f"{child} ended with code {code}" + (f" ({signal.strsignal(-code)})" if code < 0 else "")
        self._crashed = self._crashed or code != 0
        if code != 0 and child.started and child.status.idle is None:
            self._leases_end = max(self._leases_end, self._now + child.status.ack_wait)
        stopped_itself = code == 0 and child.status.drained and not child.status.signal
        if self._grace is not None or child.replaced:
            if code and child.started:
                log.error("%s", event)
                self._code = self._code or int(self._grace is not None)
            if self._failed_starts:  # its ports and locks are free now
                self._next_start = self._failed_starts = 0
        elif -code in self._forwarded and (child.started or not any(other.started for other in self._children)):
            log.info("%s; shutting down", event)  # a process that was starting may have had no handler yet
            self._code = 1
            self._stop()
        elif stopped_itself and self._flags.processes == 1:
            log.info("%s; shutting down", event)
            self._stop()
        elif code == FATAL or not child.started:
            event = event if child.worked else f"{event} during its start"
            self._handle_failed_start(event, overlaps=child.overlaps, final=child.worked)
        else:
            self._note_loss(f"{event}; starting another")
            self._next_start, self._failed_starts, self._worked = self._now + 1, 0, True

    def _handle_failed_start(self, event: str, *, overlaps: bool, final: bool = False) -> None:
        self._failed_starts += 1
        if self._sources:
            self._note_loss(f"{event}; trying again when a file changes, or in {MAX_RESTART_PAUSE:.0f} s")
            self._next_start = self._now + MAX_RESTART_PAUSE
        elif final or not self._worked or (self._flags.burst and not overlaps):
            log.error("%s; shutting down", event)
            self._code = 1
            self._stop()
        else:  # the same command has worked, so a database, a credential or a port may be back soon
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
        # A process reads the counts only when it is idle. A lease that expires at another time shows only as a delayed job.
        if self._now <= self._leases_end and any(child.status.idle is None for child in children):
            self._unseen_retries_end = self._now + RETRY_TIME
        if self._now < self._retries_end:
            return
        if self._now < self._unseen_retries_end and any(child.status.has_delayed_jobs for child in children):
            return
        if is_over(overlap(child.status.idle if child.grace is None else None for child in children)):
            log.info("no job is ready; shutting down")
            self._stop()
