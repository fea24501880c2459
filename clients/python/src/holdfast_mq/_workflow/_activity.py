"""Finds out what the asyncio tasks of a handler are doing. This is the only module that reads asyncio's internals."""

import asyncio
import gc
import traceback
from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from contextvars import ContextVar
from types import FrameType
from typing import Any

MAX_TURNS = 100


async def catch_up(variable: ContextVar[Any], is_own: Callable[[Any], bool]) -> None:
    """Let the loop run the callbacks in whose context the variable has such a value, and all that follow from them.

    An outcome needs a few turns for each `gather` or `wait` around it. uvloop hides its callbacks, but has cheap turns.
    """
    ready: Any = getattr(asyncio.get_running_loop(), "_ready", None)
    for _ in range(MAX_TURNS):
        if ready is not None and not any(is_own(handle._context.get(variable)) for handle in ready.copy()):
            return
        await asyncio.sleep(0)


def has_timer(variable: ContextVar[Any], is_own: Callable[[Any], bool], within: float) -> bool:
    """Report whether a timer is due within some seconds, in whose context the variable has such a value."""
    loop: Any = asyncio.get_running_loop()
    timers = [timer for timer in getattr(loop, "_scheduled", ()) if timer.when() < loop.time() + within]
    return any(not timer.cancelled() and is_own(timer._context.get(variable)) for timer in timers)


def is_under_timeout(variable: ContextVar[Any], value: object) -> bool:
    """Report whether an `asyncio.timeout` surrounds the running task, and has begun while the variable had this value.

    That of `asyncio.wait_for` does not count, because it shows as work and so delays a suspension.
    """
    loop: Any = asyncio.get_running_loop()
    running = asyncio.current_task()
    for timer in getattr(loop, "_scheduled", ()):
        timeout = getattr(timer._callback, "__self__", None)
        if not isinstance(timeout, asyncio.Timeout) or timer._context.get(variable) is not value:
            continue
        task = vars(timeout)["_task"]
        frames = (frame for frame, _ in traceback.walk_stack(None)) if task is running else _frames(task.get_coro())
        if any(frame.f_code is asyncio.wait_for.__code__ and frame.f_locals["timeout"] is not None for frame in frames):
            continue
        if task is running or running in Activity([task], ()).reached:
            return True
    return False


def _frames(awaitable: Any) -> Iterator[FrameType]:
    """Yield the frames of a suspended coroutine and of all that it awaits, outermost first."""
    while True:
        if type(awaitable).__name__ == "async_generator_asend":  # it has no attribute for its generator
            generator = gc.get_referents(awaitable)[0]
            frame, awaitable = generator.ag_frame, generator.ag_await
        else:
            frame, awaitable = getattr(awaitable, "cr_frame", None), getattr(awaitable, "cr_await", None)
        if frame is None:
            return
        yield frame


class Activity:
    """All that some tasks await, directly or through other tasks.

    A suspension cancels the handler, so work outside a step has to be found beforehand: it could not show itself later.
    """

    def __init__(self, tasks: Iterable[asyncio.Future[Any]], durable: Container[object]) -> None:
        self.busy = False
        """Whether a task awaits anything but a durable call or another task, such as a socket or a timer."""
        self.awaits_thread = False
        self.locks: list[asyncio.Lock | asyncio.Semaphore] = []
        self.detached: list[asyncio.Future[Any]] = []
        """The members of `asyncio.wait`, to which it does not pass a cancellation."""
        self._todo: list[Any] = list(tasks)
        self._awaited: list[object] = []  # events, conditions and queues
        self._variables: list[tuple[object, list[Any]]] = []  # of each task, with the one of those that it awaits
        self.reached: set[object] = set()
        while self._todo:
            future = self._todo.pop()
            if future not in self.reached and future not in durable and not future.done():
                self.reached.add(future)
                if isinstance(future, asyncio.Task):
                    self._visit(future)
                elif children := getattr(future, "_children", None):  # of gather
                    self._todo += children
                else:
                    self.busy = True
                    callbacks = getattr(future, "_callbacks", None) or ()
                    self.awaits_thread |= any(getattr(f, "__name__", "") == "_call_check_cancel" for f, _ in callbacks)
        self.busy = self.busy or not all(map(self._is_shared, self._awaited))

    def _is_shared(self, awaited: object) -> bool:
        """Report whether another of the tasks has this event or queue. If not, something else feeds it, such as a socket."""
        for value in (value for own, values in self._variables if own is not awaited for value in values):
            parts = value if type(value) in (dict, list) else getattr(value, "__dict__", {})
            if value is awaited or any(part is awaited for part in (parts.values() if type(parts) is dict else parts)):
                return True
        return False

    def _visit(self, task: Any) -> None:
        modules, function, graph = [""], "", None
        variables: Mapping[str, Any] = {}
        values: list[Any] = []
        for frame in _frames(task.get_coro()):
            function, variables = frame.f_code.co_name, frame.f_locals
            modules.append(frame.f_globals.get("__name__", ""))
            self.busy |= modules[-1] == "asyncio.tasks" and variables.get("timeout") is not None
            values += variables.values()
            graph = variables["self"] if frame.f_code.co_qualname == "_GraphIterator.iter_graph" else graph
        self._todo += [t for value in values if type(value).__name__ == "TaskGroup" for t in getattr(value, "_tasks", ())]
        owner = variables.get("self")
        self._variables.append((owner, values))
        if task._fut_waiter is None or task._fut_waiter.done():
            self.busy = True
        elif modules[-1] == "asyncio.tasks" and function == "_wait":
            self._todo += variables["fs"]
            self.detached += variables["fs"]
        elif graph and "anyio.streams.memory" in modules:  # Pydantic AI awaits the tasks of its nodes through a stream
            self._todo += graph.task_group._tasks
        elif isinstance(owner, asyncio.Lock | asyncio.Semaphore):
            self.locks.append(owner)
        elif modules[-1] in ("asyncio.locks", "asyncio.queues"):
            if modules[-2] != "asyncio.tasks":  # as_completed has a queue for its tasks
                self._awaited.append(owner)
        elif type(owner).__name__ != "TaskGroup":
            self._todo.append(task._fut_waiter)


class RaceWatch:
    """Finds out whether a task that only waits for a message or an answer has lost an `asyncio.wait`.

    Nobody would read the result of such a task. One with other code gets its value in any case.
    """

    def __init__(self, task: Any) -> None:
        frame = getattr(task.get_coro(), "cr_frame", None)
        self._task = task if frame and frame.f_globals.get("__name__") == "holdfast_mq._job" else None
        self._has_raced = False
        self.has_lost()

    def has_lost(self) -> bool:
        """Call it whenever the handler has run, because a race shows only while it lasts."""
        callbacks = self._task._callbacks if self._task else None
        # The callback `discard` only removes the task from a set.
        listeners = {getattr(callback, "__name__", "") for callback, _ in callbacks or ()} - {"discard"}
        self._has_raced |= "_on_completion" in listeners
        return self._has_raced and not listeners
