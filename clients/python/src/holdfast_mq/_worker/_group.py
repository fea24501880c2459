"""The life of workers in a process: their hooks, their probe, and their shutdown."""

import asyncio
import concurrent.futures
import contextlib
import math
import threading
from collections.abc import Callable, Sequence

from .._runtime import _clock as time
from .._runtime import _io
from ..errors import HoldfastError
from . import _health, _subprocesses
from ._engine import Engine
from ._exit import ensure_exit
from ._health import Health, KeptProbes
from ._hooks import Hooks
from ._leases import TICK
from ._signals import StopSignals


class Group:
    """The workers of several queues, which start and stop together."""

    def __init__(
        self,
        engines: Sequence[Engine],
        health_listen: str | None = None,
        kept_probes: KeptProbes | None = None,
        *,
        supervised: bool = False,
    ) -> None:
        self.engines, self.supervised = engines, supervised
        self._address, self._kept_probes = health_listen, kept_probes
        self.signals: StopSignals | None = None
        self.mark: int | None = None
        """The mark of the subprocesses, if the workers run in the main thread."""
        self._drained = math.inf
        self._hooks: Hooks | None = None  # set from the end of the start hooks until the stop hooks
        self._probe = contextlib.ExitStack()

    def health(self) -> Health:
        return _health.combine(engine.leases.health for engine in self.engines)

    def grace_end(self) -> float:
        """Return the monotonic end of the grace period. If the jobs had no deadline, it starts after the last of them."""
        return min(min(engine.leases.grace_end, self._drained + engine.grace) for engine in self.engines)

    def open(self) -> None:
        """Serve the probe, and run the start hooks."""
        if self._hooks is None:
            with self._listen() as probe:
                hooks = Hooks.merge(engine.hooks for engine in self.engines)
                hooks.run_start(self.engines[0].guard.choose_loop)
                self._hooks, self._probe = hooks, probe.pop_all()

    async def aopen(self) -> None:
        """Like `open`, with hooks and handlers on the running loop."""
        if self._hooks is None:
            for engine in self.engines:
                engine.guard.use(asyncio.get_running_loop())
            with self._listen() as probe:
                hooks = Hooks.merge(engine.hooks for engine in self.engines)
                await hooks.arun_start()
                self._hooks, self._probe = hooks, probe.pop_all()

    def start(self) -> list[concurrent.futures.Future[None]]:
        return [engine.start() for engine in self.engines]

    def stop(self, grace: float | None = None) -> None:
        for engine in self.engines:
            engine.stop(grace)

    def close(self) -> None:
        """Wait for the workers, run the stop hooks, and raise the error that has stopped a worker."""
        with self._probe:
            concurrent.futures.wait(futures := self.start())
            self._drained = time.monotonic()
            hooks, self._hooks = self._hooks, None
            if hooks:
                hooks.run_stop(
                    self.engines[0].guard.choose_loop, loop_hung=any(engine.guard.hung for engine in self.engines)
                )
        for future in futures:
            future.result()

    async def aclose(self) -> None:
        with self._probe:
            await asyncio.wait(futures := [asyncio.wrap_future(future) for future in self.start()])
            hooks, self._hooks = self._hooks, None
            if hooks:
                await hooks.arun_stop()
        for future in futures:
            future.result()

    def run(self, poll: Callable[[], object] = lambda: None) -> None:
        """Work until a signal arrives or a worker ends. `poll` is called before the first job, and then at every tick."""
        self.open()
        owns_process = threading.current_thread() is threading.main_thread()
        may_exit = owns_process and not self.supervised
        self.mark = _subprocesses.mark() if owns_process else None
        self.signals = StopSignals(self.stop, lambda: self.stop(0), self.grace_end)
        with self.signals:
            poll()
            running, alive = set(self.start()), time.monotonic()
            while running:
                # The timeout also lets Python run a signal handler if another thread has received the signal.
                done, running = concurrent.futures.wait(running, TICK)
                if any(future.exception() for future in done) or (done and not self._all_stopping()):
                    self.stop()
                if not (may_exit and (cause := self.health().dead)):
                    alive = time.monotonic()
                elif time.monotonic() - alive > min(e.patience() for e in self.engines) and not self._all_stopping():
                    self._give_up(cause)
                    may_exit = False
                poll()
            if self.mark and not self.supervised and any(engine.leases.unfinished for engine in self.engines):
                _subprocesses.terminate_at_exit(self.mark)
            self.close()

    def _all_stopping(self) -> bool:
        return all(engine.leases.stopping for engine in self.engines)

    def _give_up(self, cause: str) -> None:
        ensure_exit(1, grace_end=self.grace_end)
        error = HoldfastError(f"{cause}; restart the process, or use the command holdfast-mq, which replaces it")
        for engine in self.engines:
            _io.loop().call_soon_threadsafe(engine.leases.fail, error, engine.grace)

    def _listen(self) -> contextlib.ExitStack:
        probe = contextlib.ExitStack()
        if self._address:
            probe.callback(_health.serve(self._address, self.health))
            if self._kept_probes:
                self._kept_probes.keep(self._address)
                probe.push(self._release_after_failure)
        return probe

    def _release_after_failure(self, raised: object, *_: object) -> None:
        """Close the probe of a worker that has failed, so that the liveness check fails too."""
        if self._kept_probes and self._address and (raised or self.health().dead):
            self._kept_probes.release(self._address)
