"""Connects the threads and asyncio tasks of a workflow's handler to the rules in `_rules`."""

import asyncio
import contextlib
import contextvars
import math
import queue
import sys
import threading
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import Future
from dataclasses import dataclass
from typing import Any

from .._journal_link import Released
from .._runtime import _clock, _io, _threads
from .._transport._endings import Unreadable
from ..errors import Interrupted, PermanentError, ResultLostError, StepFailedError
from . import _parking
from ._activity import Activity, RaceWatch, catch_up, has_timer, is_under_timeout
from ._calls import Durable, Key, Map, Restart, Step, Wait, inside_step, misfit, takes_input, under_timeout
from ._children import Children
from ._failures import failed_steps
from ._journal import Entry
from ._journal_link import JournalLink
from ._pools import current_branch, expecting_tasks
from ._rules import LINGER_TIME, Workflow
from ._timeouts import TimeLimit

OVER = "the job is suspended, or its run is over"
TRY_IS_OVER = "the try of the step around this call has ended"
WAITS_IN_THREAD = (
    "waits in a secondary thread, so the job may be suspended before another thread starts its step, which then stays "
    "unrun until the wait ends; wait in the handler's own thread, or await the calls in an `async def` handler"
)


@dataclass(eq=False)
class _InStep:
    """One try of a step."""

    run: WorkflowRun
    name: str
    nests: bool
    outer: _InStep | None
    has_ended: bool = False
    """Set once the try has returned or was cancelled, although threads and tasks that it has started may continue."""
    is_interrupted: bool = False
    """Set if a suspension has unwound the try, which then has no outcome."""

    @property
    def is_over(self) -> bool:
        return self.has_ended or self.is_interrupted or (self.outer is not None and self.outer.is_over)


_scope: contextvars.ContextVar[WorkflowRun | _InStep | None] = contextvars.ContextVar("holdfast_workflow", default=None)


class _Thread:
    """A blocking call. Its inbox gets True to start, its outcome, or False for an interruption."""

    def __init__(self, call: Durable, outer: _InStep | None) -> None:
        self.call, self.outer, self.thread = call, outer, threading.current_thread()
        self.inbox: queue.SimpleQueue[Entry | bool] = queue.SimpleQueue()  # looked up late, since gevent replaces it
        self.put = _threads.relay(self.inbox.put)
        self.resolved = False

    def start(self) -> None:
        self.put(True)

    def resolve(self, outcome: Entry) -> None:
        self.resolved = True
        self.put(outcome)

    def cancel(self) -> None:
        self.resolved = True
        self.put(False)

    def has_lost_race(self) -> bool:
        return False


class _Coroutine:
    """An awaited call. Its function has a task of its own, so that a cancellation takes as many turns as in a replay."""

    def __init__(self, call: Durable, spawn: Callable[[Any], asyncio.Task[Any]], race: RaceWatch | None) -> None:
        self.call, self._spawn, self._context = call, spawn, contextvars.copy_context()
        self.outcome: asyncio.Future[Entry] = asyncio.get_running_loop().create_future()
        self.work: asyncio.Task[Any] | None = None
        self._race = race

    def start(self) -> None:
        self.work = self._context.run(self._spawn, self.call)

    def resolve(self, outcome: Entry) -> None:
        if not self.outcome.done():
            self.outcome.set_result(outcome)

    def cancel(self) -> None:
        self.outcome.cancel()

    def has_lost_race(self) -> bool:
        return self._race is not None and self._race.has_lost()


class WorkflowRun:
    """The rules run on `loop`: that of an `async def` handler, or else that of `_io`.

    `adopt` gets each asyncio task in which a step's function runs, so that the worker knows its job.
    """

    def __init__(
        self,
        link: JournalLink,
        children: Children,
        loop: asyncio.AbstractEventLoop,
        adopt: Callable[[asyncio.Task[Any]], None],
    ) -> None:
        self._link, self._children, self._loop = link, children, loop
        self._adopt = adopt
        self._workflow = Workflow(link.journal, link, self, loop)
        self._root: asyncio.Task[Any] | None = None  # while an `async def` handler runs
        self._root_thread: threading.Thread | None = None  # of a `def` handler
        self._tasks: set[asyncio.Task[Any]] = set()  # those that have made a durable call
        self._steps: dict[asyncio.Task[Any], _InStep] = {}  # those in which the functions of steps run
        self._races: dict[asyncio.Task[Any], RaceWatch] = {}  # an ask is several calls of one task
        self._futures: set[asyncio.Future[Entry]] = set()
        self._threads: set[threading.Thread] = set()  # those that have made a durable call
        self._blocking_calls: list[_Thread] = []
        self._unwinding = self._unwound = False
        self._interrupted: set[object] = set()  # threads, and the tasks of asyncio and of pools
        self._reused: set[threading.Thread] = set()  # whose next task is not a reaction to the unwinding
        self._needs_no_slot = asyncio.Event()
        self._spot: _parking.Spot | None = None
        self._has_moved = False  # since the job's suspension was decided

    @property
    def replaying(self) -> bool:
        return self._workflow.replaying

    @property
    def calls_reached(self) -> int:
        return self._workflow.calls_reached

    @property
    def saved_calls(self) -> dict[str, Entry]:
        return self._link.journal.calls

    def run(self, handler: Callable[[], Any]) -> Any:
        """Run a `def` handler."""
        self._root_thread, failure = threading.current_thread(), None
        rules = _io.submit(self._workflow.run())
        try:
            return handler()
        except BaseException as raised:
            failure = failed_steps(raised)
            raise
        finally:
            if error := _io.call(self._end(rules, failure, self._may_be_busy())):
                raise error from error.__cause__

    async def arun(self, handler: Callable[[], Awaitable[Any]]) -> Any:
        """Run an `async def` handler. It has a task of its own, which outlasts this call if it is parked."""
        _parking.evict_job(self._link)
        task = _io.spawn(self._capture(handler))
        self._adopt(task)
        task.add_done_callback(lambda _: self._needs_no_slot.set())
        while not self._needs_no_slot.is_set():
            try:
                await self._needs_no_slot.wait()
            except asyncio.CancelledError as cancelled:
                task.cancel(*cancelled.args[:1])
        value, error = task.result() if task.done() else (None, Released("the job is suspended"))
        if error:
            raise error
        return value

    async def _capture(self, handler: Callable[[], Awaitable[Any]]) -> tuple[Any, BaseException | None]:
        try:
            return await self._arun(handler), None
        except BaseException as error:  # SystemExit would end the event loop
            return None, error

    async def _arun(self, handler: Callable[[], Awaitable[Any]]) -> Any:
        rules = _io.spawn(self._workflow.run())
        self._root, scope, failure = asyncio.current_task(), _scope.set(self), None
        try:
            return await handler()
        except BaseException as raised:
            failure = failed_steps(raised)
            raise
        finally:
            self._root = None
            self._note_move()
            _scope.reset(scope)
            self._workflow.end(failure)
            while not rules.done():
                with contextlib.suppress(asyncio.CancelledError):  # the steps of a stopped run are still saved
                    await asyncio.shield(rules)
            if error := rules.result():
                raise error from error.__cause__

    def call(self, call: Durable) -> Any:
        if (outer := self._outer_step(call)) and not outer.nests and isinstance(call, Step):
            saved = self._saved_inner(call, outer)
            return self._decode(
                call, saved or self._save_inner(call, call.call_function(self._link, self._time_limit(call)))
            )
        if not outer and (saved := self._replay_in_thread(call)):
            return self._decode(call, saved)
        caller = _Thread(call, outer)
        if caller.thread is not self._root_thread and not outer and isinstance(call, Wait | Map):
            self._link.warn_once("thread", f"{call.name!r} {WAITS_IN_THREAD}")
        self._post(self._open_blocking, caller, self._may_be_busy())
        while (message := caller.inbox.get()) is True:
            assert isinstance(call, Step | Map)
            scope = self._new_try(call)
            self._post(self._report, call, scope, self._try(call, scope))
        if message:
            with contextlib.suppress(Interrupted):
                return self._decode(call, message)
        self._interrupted.add(current_branch() if caller.thread in self._reused else caller.thread)
        raise Interrupted(self._link.cause or OVER)

    async def acall(self, call: Durable) -> Any:
        if (outer := self._outer_step(call)) and not outer.nests and isinstance(call, Step):
            saved = self._saved_inner(call, outer)
            return self._decode(
                call, saved or self._save_inner(call, await call.await_function(self._link, self._time_limit(call)))
            )
        task = asyncio.current_task()
        if task is None or task.get_loop() is not self._loop:
            raise self.abort(PermanentError(f"{call.name!r} is awaited on another event loop; use an `async def` handler"))
        if outer and outer.is_over:
            raise asyncio.CancelledError(TRY_IS_OVER)
        self._note_move()
        if self._unwinding:
            if self._unwound and self._may_be_busy(task):
                _io.spawn(self._workflow.wake())
            self._interrupted.add(task)
            await asyncio.sleep(0)
            raise asyncio.CancelledError(OVER)
        is_new_wait = not isinstance(call, Step | Key | Restart) and call.name not in self.saved_calls
        if is_new_wait and is_under_timeout(_scope, self):
            raise self.abort(under_timeout(call.name))
        if task not in self._tasks:
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)
        caller = _Coroutine(call, self._spawn_try, self._watch_race(task) if takes_input(call) else None)
        self._futures.add(caller.outcome)
        self._open(caller, outer)
        try:
            return self._decode(call, await caller.outcome)
        except asyncio.CancelledError:
            if not (outer and outer.is_over):  # else the call is dropped already, and the next try may have its name
                self._workflow.drop(call.name)
            if caller.work in self._steps:
                self._steps[caller.work].has_ended = True
                caller.work.cancel()
            raise
        finally:
            self._futures.discard(caller.outcome)

    @contextlib.contextmanager
    def closing_on_error(self, name: str) -> Iterator[None]:
        """Close an ask if its call ends without an outcome."""
        try:
            yield
        except Exception, asyncio.CancelledError:
            self._post(self._workflow.close_ask, name)
            raise

    def abort(self, error: BaseException) -> BaseException:
        """End the run with an error, and return the exception that takes the caller past its `except` blocks."""
        self._post(self._workflow.fail, error)
        return Interrupted(OVER)

    async def catch_up(self) -> None:
        if not self._root_thread:
            await catch_up(_scope, self._is_workflow_code)

    def linger_time(self) -> float:
        blocked = self._blocked()
        if not self._root or any(caller.outer is None for caller in blocked):
            return 0 if {caller.thread for caller in blocked} == self._threads == {self._root_thread} else LINGER_TIME
        if self._activity().busy:
            return math.inf
        return 0 if self._tasks == {self._root} else LINGER_TIME

    async def park(self) -> bool:
        if not self._root:
            return True
        self._has_moved, self._spot = False, _parking.Spot(self._link)
        self._interrupt_steps_in_threads()
        if self._link.channel.parks_handlers:
            await self._spot.wait(self._needs_no_slot.set)
        else:
            await self._await_visible_work()
        return self._has_moved and not self._link.cause

    async def check(self, wait: Wait, entry: Entry) -> None:
        if self._root_thread and any(kind is not Any for kind in [*wait.signals.values(), *wait.topics.values()]):
            await asyncio.to_thread(wait.decode, entry)  # a validator may block
        else:
            wait.decode(entry)

    async def unwind(self) -> None:
        while self._link._lease.defers_cancel:
            self._interrupt_steps_in_threads()  # or a tool would wait for this, in a durable call
            await _io.acall(asyncio.sleep(LINGER_TIME))
        if self._unwinding:
            return
        self._unwinding = True
        self._interrupted.update(self._tasks)
        blocked = self._blocked()
        self._reused = expecting_tasks({caller.thread for caller in blocked}, self._root_thread)
        for caller in blocked:
            caller.put(False)
        # From the top down, so that neither `wait` nor `gather(return_exceptions=True)` takes it for a result.
        activity = Activity([self._root] if self._root else [], self._futures)
        if self._root:
            self._interrupted.add(self._root)
            for task in activity.detached if self._link.cause else [self._root, *activity.detached]:
                task.cancel(OVER)  # after a stop, the worker cancels the handler itself
        await self.catch_up()
        for future in self._futures:
            future.cancel(OVER)
        await self.catch_up()
        self._unwound = True
        if any(lock.locked() for lock in activity.locks):  # a branch was waiting for another job
            await self._workflow.wake(certain=True)

    def _replay_in_thread(self, call: Durable) -> Entry | None:
        """Return a saved value without the passage to the loop and back, if the handler's thread is the only caller."""
        root = self._root_thread
        if threading.current_thread() is not root or not isinstance(call, Step | Wait) or call.kind == "ask":
            return None
        # In this order, because another thread is added before its call counts as reached.
        if self._workflow.is_next_value(call) and self._threads <= {root}:
            return self._workflow.reach(call)
        return None

    def _watch_race(self, task: asyncio.Task[Any]) -> RaceWatch:
        if task not in self._races:
            self._races[task] = RaceWatch(task)
        return self._races[task]

    def _is_workflow_code(self, scope: WorkflowRun | _InStep | None) -> bool:
        return scope is self or (isinstance(scope, _InStep) and scope.run is self and scope.nests)

    def _blocked(self) -> list[_Thread]:
        return [caller for caller in self._blocking_calls if not caller.resolved]

    def _activity(self) -> Activity:
        """A step whose thread is in a durable call awaits that thread, which is no work."""
        assert self._root
        in_threads = {caller.outer for caller in self._blocked()}
        idle = {task for task, scope in self._steps.items() if scope.is_over or scope in in_threads}
        return Activity({self._root, *self._tasks, *self._steps} - idle, self._futures)

    def _interrupt_steps_in_threads(self) -> None:
        """A parked handler must not hold the threads of a pool, which its children may need. Their steps never return."""
        for caller in self._blocked():
            if caller.outer:
                caller.outer.is_interrupted = True
                caller.cancel()

    async def _await_visible_work(self) -> None:
        """Park in a test, which cannot spend a minute on a hidden wait. Other work almost always has a timer or a thread."""
        deadline = _clock.monotonic() + _parking.PARK_TIME
        while not self._has_moved and (left := deadline - _clock.monotonic()) > 0:
            await self.catch_up()
            if not self._root or not (has_timer(_scope, self._is_workflow_code, left) or self._activity().awaits_thread):
                return
            await _io.acall(asyncio.sleep(LINGER_TIME))

    def _note_move(self) -> None:
        if self._spot and not self._has_moved:
            self._has_moved = True
            self._spot.end()

    def _open(self, caller: _Thread | _Coroutine, outer: _InStep | None) -> None:
        self._workflow.open(caller, outer.name if outer else "", outer)

    def _post(self, function: Callable[..., object], *args: object) -> None:
        if asyncio._get_running_loop() is self._loop:
            function(*args)
        else:
            self._loop.call_soon_threadsafe(function, *args)

    def _may_be_busy(self, task: object = None) -> bool:
        """Report whether the caller can have come here without noticing a suspension."""
        noticed = isinstance(sys.exc_info()[1], Interrupted | asyncio.CancelledError)
        if noticed or not self._interrupted:
            return not noticed
        return self._interrupted.isdisjoint([task] if task else [threading.current_thread(), current_branch()])

    def _open_blocking(self, caller: _Thread, may_be_busy: bool) -> None:
        if may_be_busy:
            self._note_move()
        if not self._unwinding and not (caller.outer and caller.outer.is_over):
            self._threads.add(caller.thread)
            self._blocking_calls = [*self._blocked(), caller]
            self._open(caller, caller.outer)
        elif self._unwinding and may_be_busy:
            _io.spawn(self._workflow.wake()).add_done_callback(lambda _: caller.put(False))
        else:
            caller.put(False)

    async def _end(
        self, rules: Future[BaseException | None], failure: list[str] | None, may_be_busy: bool
    ) -> BaseException | None:
        self._workflow.end(failure)
        if may_be_busy:
            await self._workflow.wake()
        return await asyncio.wrap_future(rules)

    def _current_try(self) -> _InStep | None:
        scope = _scope.get()
        return scope if isinstance(scope, _InStep) and scope.run is self else None

    def _time_limit(self, step: Step) -> TimeLimit | None:
        if "timeout" not in step.policy:
            return None
        return TimeLimit(step.policy["timeout"] / 1000, lambda: self._workflow.has_inner_call(step.name))

    def _new_try(self, call: Step | Map) -> _InStep:
        return _InStep(self, call.name, isinstance(call, Step) and call.nests, self._current_try())

    def _report(self, call: Step | Map, scope: _InStep, result: bytes | BaseException | None) -> None:
        if scope.is_interrupted:
            return
        scope.has_ended = True
        self._note_move()
        self._workflow.report(call, result)

    def _try(self, call: Step | Map, scope: _InStep) -> bytes | BaseException | None:
        outer = _scope.set(scope)
        try:
            if isinstance(call, Step):
                return self._encode(call, call.call_function(self._link, self._time_limit(call)))
            self._children.enqueue(call, self._link.journal.calls[call.name].head)
            return b""
        except BaseException as error:
            return self._failed(call, error)
        finally:
            _scope.reset(outer)

    async def _atry(self, call: Step | Map) -> bytes | BaseException | None:
        try:
            if isinstance(call, Step):
                return self._encode(call, await call.await_function(self._link, self._time_limit(call)))
            await self._children.aenqueue(call, self._link.journal.calls[call.name].head)
            return b""
        except BaseException as error:
            return self._failed(call, error)

    def _spawn_try(self, call: Step | Map) -> asyncio.Task[Any]:
        _scope.set(scope := self._new_try(call))
        task = _io.spawn(self._atry(call))
        self._adopt(task)
        self._steps[task] = scope
        task.add_done_callback(self._steps.pop)
        task.add_done_callback(lambda _: self._report(call, scope, None if task.cancelled() else task.result()))
        return task

    def _failed(self, call: Step | Map, error: BaseException) -> BaseException | None:
        """Return the error if it can be a step's failed try. Any other one ends the run."""
        if isinstance(error, asyncio.CancelledError) or (isinstance(call, Step) and isinstance(error, Exception)):
            return error if isinstance(call, Step) else None
        if not (isinstance(call, Step) and call.nests and type(error) is Interrupted):  # else an inner call was interrupted
            self.abort(error)
        return None

    @contextlib.contextmanager
    def _aborting(self) -> Iterator[None]:
        try:
            yield
        except (Exception, Unreadable) as error:
            raise self.abort(error) from None

    def _encode(self, step: Step, value: object) -> bytes:
        with self._aborting():
            return step.encode(value, self._link.error_fields.options.mask)

    def _decode(self, call: Durable, outcome: Entry) -> Any:
        assert not isinstance(call, Restart)
        try:
            return call.decode(outcome)
        except StepFailedError:
            raise
        except ResultLostError as error:  # an `except` block might undo the finished work
            raise self.abort(error) from None
        except Exception as error:
            raise self.abort(Unreadable(str(misfit(call.name, error)))) from None

    def _outer_step(self, call: Durable) -> _InStep | None:
        """Return the try that makes this call. Unless that nests, an inner step runs at once, and fails as a part of it."""
        if not (scope := self._current_try()):
            return None
        runs_at_once = isinstance(call, Step) and (call.nests or not call.policy)
        if isinstance(call, Restart) or not (scope.nests or runs_at_once or isinstance(call, Key)):
            raise self.abort(inside_step(call.name))
        return scope

    def _saved_inner(self, step: Step, outer: _InStep) -> Entry | None:
        with self._aborting():
            saved = self._workflow.reach(step, outer.name, outer)
        return saved if saved and saved.is_value else None

    def _save_inner(self, step: Step, value: object) -> Entry:
        self._post(self._workflow.report, step, data := self._encode(step, value))
        return Entry({}, data)
