"""Connects the threads and asyncio tasks of a workflow's handler to the rules in `_rules`."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import math
import queue
import sys
import threading
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import Future
from typing import Any, NamedTuple

from .._runtime import _io, _threads
from .._transport._endings import Unreadable
from ..errors import Interrupted, PermanentError, ResultLostError, StepFailedError
from ._activity import Activity, RaceWatch, catch_up
from ._calls import Durable, Map, Restart, Step, Wait, inside_step, misfit
from ._children import Children
from ._failures import failed_steps
from ._journal import Entry
from ._journal_link import JournalLink
from ._pools import current_branch, expecting_tasks
from ._rules import LINGER_TIME, Workflow

OVER = "the job is suspended, or its run is over"
WAITS_IN_THREAD = (
    "waits in a secondary thread, so the job may be suspended before another thread starts its step, which then stays "
    "unrun until the wait ends; wait in the handler's own thread, or await the calls in an `async def` handler"
)


class _InStep(NamedTuple):
    run: WorkflowRun
    name: str
    token: object


_scope: contextvars.ContextVar[WorkflowRun | _InStep | None] = contextvars.ContextVar("holdfast_workflow", default=None)


class _Thread:
    """A blocking call. Its inbox gets True to start, its outcome, or False for an interruption."""

    def __init__(self, call: Durable) -> None:
        self.call, self.thread = call, threading.current_thread()
        self.inbox: queue.SimpleQueue[Entry | bool] = queue.SimpleQueue()  # looked up late, since gevent replaces it
        self.put = _threads.relay(self.inbox.put)
        self.resolved = False

    def start(self) -> None:
        self.put(True)

    def resolve(self, outcome: Entry) -> None:
        self.resolved = True
        self.put(outcome)

    def has_lost_race(self) -> bool:
        return False


class _Coroutine:
    """An awaited call. Its function has a task of its own, so that a cancellation takes as many turns as in a replay."""

    def __init__(self, call: Durable, spawn: Callable[[Any], asyncio.Task[Any]]) -> None:
        self.call, self._spawn, self._context = call, spawn, contextvars.copy_context()
        self.outcome: asyncio.Future[Entry] = asyncio.get_running_loop().create_future()
        self.work: asyncio.Task[Any] | None = None
        self._race = RaceWatch(asyncio.current_task()) if isinstance(call, Wait) and call.topics else None

    def start(self) -> None:
        self.work = self._context.run(self._spawn, self.call)

    def resolve(self, outcome: Entry) -> None:
        if not self.outcome.done():
            self.outcome.set_result(outcome)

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
        self._futures: set[asyncio.Future[Entry]] = set()
        self._threads: dict[threading.Thread, _Thread] = {}  # with the latest call of each
        self._unwinding = self._unwound = False
        self._interrupted: set[object] = set()  # threads, and the tasks of asyncio and of pools
        self._reused: set[threading.Thread] = set()  # whose next task is not a reaction to the unwinding

    @property
    def replaying(self) -> bool:
        return self._workflow.replaying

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
        """Run an `async def` handler."""
        rules = _io.spawn(self._workflow.run())
        self._root, scope, failure = asyncio.current_task(), _scope.set(self), None
        try:
            return await handler()
        except BaseException as raised:
            failure = failed_steps(raised)
            raise
        finally:
            self._root = None
            _scope.reset(scope)
            self._workflow.end(failure)
            while not rules.done():
                with contextlib.suppress(asyncio.CancelledError):  # the steps of a stopped run are still saved
                    await asyncio.shield(rules)
            if error := rules.result():
                raise error from error.__cause__

    def call(self, call: Durable) -> Any:
        if outer := self._outer_step(call):
            assert isinstance(call, Step)
            saved = self._saved_inner(call, outer)
            return self._decode(call, saved or self._save_inner(call, call.call_function(self._link)))
        caller = _Thread(call)
        if caller.thread is not self._root_thread and isinstance(call, Wait | Map):
            self._link.warn_once("thread", f"{call.name!r} {WAITS_IN_THREAD}")
        self._post(self._open_blocking, caller, self._may_be_busy())
        while (message := caller.inbox.get()) is True:
            assert isinstance(call, Step | Map)
            self._post(self._workflow.report, call, self._try(call))
        if message:
            with contextlib.suppress(Interrupted):
                return self._decode(call, message)
        self._interrupted.add(current_branch() if caller.thread in self._reused else caller.thread)
        raise Interrupted(self._link.cause or OVER)

    async def acall(self, call: Durable) -> Any:
        if outer := self._outer_step(call):
            assert isinstance(call, Step)
            saved = self._saved_inner(call, outer)
            return self._decode(call, saved or self._save_inner(call, await call.await_function(self._link)))
        task = asyncio.current_task()
        if task is None or task.get_loop() is not self._loop:
            raise self.abort(PermanentError(f"{call.name!r} is awaited on another event loop; use an `async def` handler"))
        if self._unwinding:
            if self._unwound and self._may_be_busy(task):
                _io.spawn(self._workflow.wake())
            self._interrupted.add(task)
            await asyncio.sleep(0)
            raise asyncio.CancelledError(OVER)
        if task not in self._tasks:
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)
        caller = _Coroutine(call, self._spawn_try)
        self._futures.add(caller.outcome)
        self._workflow.open(caller)
        try:
            return self._decode(call, await caller.outcome)
        except asyncio.CancelledError:
            self._workflow.drop(call.name)
            if caller.work:
                caller.work.cancel()
            raise
        finally:
            self._futures.discard(caller.outcome)

    def abort(self, error: BaseException) -> BaseException:
        """End the run with an error, and return the exception that takes the caller past its `except` blocks."""
        self._post(self._workflow.fail, error)
        return Interrupted(OVER)

    async def catch_up(self) -> None:
        if not self._root_thread:
            await catch_up(_scope, self)

    def linger_time(self) -> float:
        blocked = [thread for thread, caller in self._threads.items() if not caller.resolved]
        if blocked or not self._root:
            return 0 if blocked == list(self._threads) == [self._root_thread] else LINGER_TIME
        if Activity([self._root, *self._tasks], self._futures).busy:
            return math.inf
        return 0 if self._tasks == {self._root} else LINGER_TIME

    async def check(self, wait: Wait, entry: Entry) -> None:
        if self._root_thread and any(kind is not Any for kind in [*wait.signals.values(), *wait.topics.values()]):
            await asyncio.to_thread(wait.decode, entry)  # a validator may block
        else:
            wait.decode(entry)

    async def unwind(self) -> None:
        if self._unwinding:
            return
        self._unwinding = True
        self._interrupted.update(self._tasks)
        blocked = [thread for thread, caller in self._threads.items() if not caller.resolved]
        self._reused = expecting_tasks(set(blocked), self._root_thread)
        for thread in blocked:
            self._threads[thread].put(False)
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
        if not self._unwinding:
            self._threads[caller.thread] = caller
            self._workflow.open(caller)
        elif may_be_busy:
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

    def _try(self, call: Step | Map) -> bytes | BaseException | None:
        scope = _scope.set(_InStep(self, call.name, object()))
        try:
            if isinstance(call, Step):
                return self._encode(call, call.call_function(self._link))
            self._children.enqueue(call, self._link.journal.calls[call.name].head)
            return b""
        except BaseException as error:
            return self._failed(call, error)
        finally:
            _scope.reset(scope)

    async def _atry(self, call: Step | Map) -> bytes | BaseException | None:
        try:
            if isinstance(call, Step):
                return self._encode(call, await call.await_function(self._link))
            await self._children.aenqueue(call, self._link.journal.calls[call.name].head)
            return b""
        except BaseException as error:
            return self._failed(call, error)

    def _spawn_try(self, call: Step | Map) -> asyncio.Task[Any]:
        _scope.set(_InStep(self, call.name, object()))
        task = _io.spawn(self._atry(call))
        self._adopt(task)
        task.add_done_callback(lambda _: self._workflow.report(call, None if task.cancelled() else task.result()))
        return task

    def _failed(self, call: Step | Map, error: BaseException) -> BaseException | None:
        """Return the error if it can be a step's failed try. Any other one ends the run."""
        if isinstance(error, asyncio.CancelledError) or (isinstance(call, Step) and isinstance(error, Exception)):
            return error if isinstance(call, Step) else None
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
        """Return the step whose function makes this call. An inner step runs at once, and fails as a part of that one."""
        scope = _scope.get()
        if not isinstance(scope, _InStep) or scope.run is not self:
            return None
        if not isinstance(call, Step) or call.policy:
            raise self.abort(inside_step(call.name))
        return scope

    def _saved_inner(self, step: Step, outer: _InStep) -> Entry | None:
        with self._aborting():
            saved = self._workflow.reach(step, outer.name, outer.token)
        return saved if saved and saved.is_value else None

    def _save_inner(self, step: Step, value: object) -> Entry:
        self._post(self._workflow.report, step, data := self._encode(step, value))
        return Entry({}, data)
