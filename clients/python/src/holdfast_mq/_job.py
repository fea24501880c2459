"""The running job, as its handler sees it."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import threading
import warnings
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Iterator, Mapping
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any, ParamSpec, TypeVar, overload

from . import _codec, _io
from ._handle import result_of
from ._leases import Cause, Lease
from ._shapes import is_record, shape_of
from ._steps import Channel, Entry, Steps
from ._wire import Duration, Seq, check_text, duration, seconds
from .errors import HoldfastError, Interrupted, InvalidError, PermanentError

if TYPE_CHECKING:
    from ._task import Call, Task

P = ParamSpec("P")
T = TypeVar("T")

MAX_PROGRESS = 512
_in_step: ContextVar[Job | None] = ContextVar("holdfast_step", default=None)


class Job:
    """One run of a job. A handler gets it if its first parameter has this type.

    A handler starts from the top in every run, so put its side effects into steps. `sleep`, `wait_for` and `map` suspend
    the job, which frees the worker and uses no attempt. Each of these needs a name that is unique within the handler.
    """

    _steps: Steps | None = None
    _stop_event: threading.Event | None = None

    def __init__(self, task: Task[..., Any], lease: Lease, channel: Channel) -> None:
        self.task = task
        self._lease, self._channel = lease, channel

    def __repr__(self) -> str:
        return f"<Job {self.task.queue.name} {self.task.name} {self.seq}>"

    @property
    def seq(self) -> int:
        """The job's number in its queue."""
        return Seq(self._lease.seq)

    @property
    def attempt(self) -> int:
        """1 at first, and one more after each failure."""
        return self._lease.attempt

    @property
    def id(self) -> str | None:
        return self.headers.get("Holdfast-Id")

    @property
    def tenant(self) -> str | None:
        return self.headers.get("Holdfast-Tenant")

    @property
    def key(self) -> str | None:
        return self.headers.get("Holdfast-Key")

    @property
    def headers(self) -> Mapping[str, str]:
        return self._lease.headers

    @property
    def progress(self) -> str | None:
        """The last progress report, also from an earlier attempt."""
        return self.headers.get("Holdfast-Progress") if self._lease.progress is None else self._lease.progress

    def set_progress(self, text: str) -> None:
        """Report progress in up to 512 bytes. It does not wait for the server."""
        if len(check_text("progress", text).encode()) > MAX_PROGRESS:
            raise InvalidError(f"progress may have at most {MAX_PROGRESS} bytes")
        self._lease.progress = text

    @property
    def stopped(self) -> bool:
        """Whether the handler should stop, after a cancel, a timeout, a lost lease or a shutdown.

        An `async def` handler is cancelled then. A thread gets `Interrupted` from its next step or `check`.
        """
        return self._lease.cause is not None

    def check(self, wait: Duration = 0) -> None:
        """Raise `Interrupted` if the handler should stop, now or within `wait`, for which it blocks the thread."""
        if wait:
            with _io.lock():
                if self._stop_event is None:
                    self._stop_event = threading.Event()
                    self._lease.on_stop = self._lease.on_stop or self._stop_event.set
            if not self.stopped:
                self._stop_event.wait(seconds(wait))
        if cause := self._lease.cause:
            raise Interrupted(cause.value)

    def step(self, name: str, function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T:
        """Return the saved value of the step, or call the function and save its value. It runs at least once.

        The value passes through JSON, and is decoded to the function's return annotation. A lambda has none, so its
        value stays plain JSON.
        """
        steps, kind = self._blocking("astep"), _codec.return_type(function)
        with self._executing() as token:
            entry = _io.call(steps.begin(name, "step", token, nested=_in_step.get() is self))
            if entry is None:
                with self._inside_step():
                    entry = _step_entry(name, kind, function(*args, **kwargs))
                _io.call(steps.save(entry))
        return _value(entry, kind)  # type: ignore[no-any-return]

    @overload
    async def astep(self, name: str, function: Callable[P, Awaitable[T]], /, *args: P.args, **kwargs: P.kwargs) -> T: ...
    @overload
    async def astep(self, name: str, function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T: ...
    async def astep(self, name: str, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        """Like `step`, for an `async def` handler. Steps may run concurrently, as with `asyncio.gather`."""
        steps, kind = self._load(), _codec.return_type(function)
        with self._executing() as token:
            entry = await _io.acall(steps.begin(name, "step", token, nested=_in_step.get() is self))
            if entry is None:
                with self._inside_step():
                    value = function(*args, **kwargs)
                    entry = _step_entry(name, kind, await value if inspect.isawaitable(value) else value)
                await _uninterrupted(steps.save(entry))
        return _value(entry, kind)

    def sleep(self, name: str, delay: Duration) -> None:
        """Suspend the job for up to 366 days. `Handle.run_now` ends the sleep."""
        self._outside_step(name)
        _io.call(self._blocking("asleep").sleep(name, duration(delay)))

    async def asleep(self, name: str, delay: Duration) -> None:
        """Like `sleep`, for an `async def` handler."""
        self._outside_step(name)
        await _uninterrupted(self._load().sleep(name, duration(delay)))

    @overload
    def wait_for(self, name: str, timeout: Duration | None = None, *, type: type[T]) -> T | None: ...
    @overload
    def wait_for(self, name: str, timeout: Duration | None = None, *, type: Any = Any, default: Any = None) -> Any: ...
    def wait_for(self, name: str, timeout: Duration | None = None, *, type: Any = Any, default: Any = None) -> Any:
        """Suspend the job until `Handle.signal` gives it a value, and return that as `type`, or `default` on timeout."""
        entry = _io.call(self._blocking("await_for").wait_for(name, self._signal_timeout(name, timeout)))
        return _value(entry, type) if entry["state"] == "received" else default

    @overload
    async def await_for(self, name: str, timeout: Duration | None = None, *, type: type[T]) -> T | None: ...
    @overload
    async def await_for(
        self, name: str, timeout: Duration | None = None, *, type: Any = Any, default: Any = None
    ) -> Any: ...
    async def await_for(self, name: str, timeout: Duration | None = None, *, type: Any = Any, default: Any = None) -> Any:
        """Like `wait_for`, for an `async def` handler."""
        entry = await _uninterrupted(self._load().wait_for(name, self._signal_timeout(name, timeout)))
        return _value(entry, type) if entry["state"] == "received" else default

    def map(self, name: str, calls: Iterable[Call[T]]) -> list[T]:
        """Run calls as child jobs of the same queue, suspend until they have ended, and return their results in order.

        If a child has failed, it raises JobFailedError, which makes this job a dead letter unless the handler catches it.
        """
        steps, children = self._blocking("amap"), self._children(name, calls)
        with self._executing() as token:
            entry = _io.call(steps.begin_map(name, len(children), token))
            if not children:
                return []
            if entry["state"] == "starting":
                with self._starting_children():
                    self.task.queue.enqueue_many(self._members(entry, children), strict=True)
        return _results(_io.call(steps.join(entry)), [child.task for child in children])

    async def amap(self, name: str, calls: Iterable[Call[T]]) -> list[T]:
        """Like `map`, for an `async def` handler."""
        steps, children = self._load(), self._children(name, calls)
        with self._executing() as token:
            entry = await _io.acall(steps.begin_map(name, len(children), token))
            if not children:
                return []
            if entry["state"] == "starting":
                with self._starting_children():
                    await self.task.queue.aenqueue_many(self._members(entry, children), strict=True)
        return _results(await _uninterrupted(steps.join(entry)), [child.task for child in children])

    def results(self, task: Task[..., T]) -> list[T]:
        """In the join of `Queue.fan_out`, return the results of its jobs in order, decoded as those of `task`."""
        return _results(_io.call(self._joined(self._blocking("aresults"))), [task])

    async def aresults(self, task: Task[..., T]) -> list[T]:
        """Like `results`, for an `async def` handler."""
        return _results(await _io.acall(self._joined(self._load())), [task])

    async def _joined(self, steps: Steps) -> list[dict[str, Any]]:
        batch = self.headers.get("Holdfast-After", "").split(",")[0]
        if not batch:
            raise PermanentError("this job has no results to read, because it is not the join of a fan_out")
        if batch in self.headers.get("Holdfast-Empty", "").split(","):
            return []
        if (members := await steps.results(batch)) is None:
            raise HoldfastError("some jobs of the fan-out have not ended")
        return members

    def _load(self) -> Steps:
        with _io.lock():
            if self._steps is None:
                self._steps = Steps(self._lease, self._channel, self.task.queue._endpoint)
            return self._steps

    def _blocking(self, twin: str) -> Steps:
        if self.task._signature.is_async and asyncio._get_running_loop():
            raise PermanentError(f"in an `async def` handler, use `await job.{twin}(...)`")
        return self._load()

    @contextlib.contextmanager
    def _executing(self) -> Iterator[object]:
        steps, token = self._load(), object()
        try:
            yield token
        finally:
            _io.loop().call_soon_threadsafe(steps.end, token)

    @contextlib.contextmanager
    def _inside_step(self) -> Iterator[None]:
        previous = _in_step.set(self)
        try:
            yield
        finally:
            _in_step.reset(previous)

    def _outside_step(self, name: str) -> None:
        if _in_step.get() is self:
            raise PermanentError(f"{name!r} would suspend the job inside a step; move it out of the step's function")

    def _signal_timeout(self, name: str, timeout: Duration | None) -> str:
        self._outside_step(name)
        if check_text("the name of a signal", name).split() != [name]:
            raise PermanentError(f"the name of a signal cannot be empty or have spaces: {name!r}")
        return "forever" if timeout is None or timeout == "forever" else duration(timeout)

    def _children(self, name: str, calls: Iterable[Call[T]]) -> list[Call[T]]:
        self._outside_step(name)
        children = list(calls)
        if any(child.task.queue.name != self.task.queue.name for child in children):
            raise PermanentError(f"the children of the map {name!r} must be tasks of the queue {self.task.queue.name}")
        return children

    def _members(self, entry: Entry, children: list[Call[T]]) -> list[Call[T]]:
        headers = {"Holdfast-Parent": self._lease.ack.decode()} | ({"Holdfast-Tenant": self.tenant} if self.tenant else {})
        return [child._member(entry["batch"], position, headers) for position, child in enumerate(children)]

    @contextlib.contextmanager
    def _starting_children(self) -> Iterator[None]:
        try:
            yield
        except HoldfastError as error:
            if isinstance(error, InvalidError):
                raise PermanentError(f"a child job is not valid: {error}") from None
            if "lease lost" in str(error):
                _io.call(_stop(self._lease))
                self.check()
            raise


async def _stop(lease: Lease) -> None:
    lease.stop(Cause.LOST)


async def _uninterrupted(work: Coroutine[Any, Any, T]) -> T:
    """Let a write finish even if the handler is cancelled, so that a later write cannot overtake it."""
    return await asyncio.shield(asyncio.wrap_future(_io.submit(work)))


def _step_entry(name: str, kind: Any, value: object) -> Entry:
    try:
        entry = {"name": name, "kind": "step", "value": _codec.loads(_codec.encode_as(shape_of(kind), value))}
    except ValueError as error:
        raise PermanentError(f"the step {name!r} ran, but its value is not JSON that restores it: {error}") from None
    if kind is Any and is_record(value):
        text = f"the step {name!r} returns a dict; for a {type(value).__name__}, pass a function with a return annotation"
        warnings.warn(text, stacklevel=3)
    return entry


def _value(entry: Entry, kind: Any) -> Any:
    try:
        value = entry.get("value")
        return _codec.decode_signal(kind, value) if entry["kind"] == "signal" else _codec.decoder(kind)(value)
    except ValueError as error:
        raise PermanentError(f"the saved value of {entry['name']!r} does not fit its type: {error}") from None


def _results(members: list[dict[str, Any]], tasks: list[Task[..., T]]) -> list[T]:
    last = len(tasks) - 1
    try:
        return [result_of(member, tasks[min(i, last)]._signature.decode_result) for i, member in enumerate(members)]
    except HoldfastError as error:
        raise PermanentError(str(error)) from None
