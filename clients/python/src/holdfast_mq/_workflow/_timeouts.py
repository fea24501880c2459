"""Limits the time of one try of a step."""

import asyncio
import concurrent.futures
import contextvars
import threading
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any

from .._runtime import _io, _threads
from ..errors import Interrupted
from ._scope import StepTry

MAX_ABANDONED = 100
"""While this many functions still run after their timeouts, a further try waits for its own before it fails."""

_abandoned: set[concurrent.futures.Future[Any]] = set()


@dataclass
class TimeLimit:
    seconds: float
    is_waiting: Callable[[], bool]
    """Reports whether the try is in a durable call. If so, it gets its time again."""

    def call(self, step: StepTry, function: Callable[[], Any]) -> Any:
        """Call the function in a thread of its own, which is abandoned at the timeout."""
        future: concurrent.futures.Future[Any] = concurrent.futures.Future()
        arguments = _threads.resolve, future, function
        threading.Thread(target=contextvars.copy_context().run, args=arguments, name="holdfast-step", daemon=True).start()
        while not concurrent.futures.wait([future], self.seconds).done:
            if not self.is_waiting():
                step.timed_out = True
                _abandon(future)
                raise self._error(step)
        return future.result()

    async def wait(self, step: StepTry, work: Awaitable[Any]) -> Any:
        """Await the work in this task, which is cancelled at the timeout."""
        task, loop = asyncio.current_task(), asyncio.get_running_loop()
        assert task

        timer: asyncio.TimerHandle | asyncio.Future[None]

        def expire() -> None:
            nonlocal timer
            if self.is_waiting():
                timer = _io.call_later(loop, self.seconds, expire)
            else:
                step.timed_out = True
                task.cancel()

        timer = contextvars.Context().run(_io.call_later, loop, self.seconds, expire)  # it is no work of the handler
        try:
            return await work
        except (asyncio.CancelledError, Interrupted) as cancelled:  # the latter from `Job.check`
            if not step.timed_out:
                raise
            task.uncancel()
            raise self._error(step).with_traceback(cancelled.__traceback__) from None
        finally:
            timer.cancel()

    def _error(self, step: StepTry) -> TimeoutError:
        return TimeoutError(f"the step {step.name!r} timed out after {self.seconds:g} s")


def _abandon(future: concurrent.futures.Future[Any]) -> None:
    if len(_abandoned) >= MAX_ABANDONED:
        concurrent.futures.wait([future])
    _abandoned.add(future)
    future.add_done_callback(_abandoned.discard)
