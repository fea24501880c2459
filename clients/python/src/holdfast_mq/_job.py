"""The running job, as its handler sees it."""

import asyncio
import functools
import inspect
import secrets
import threading
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Any, Literal, NoReturn, cast, overload

from . import _codec
from ._ask import Ask
from ._calls import Received
from ._codec._changes import Guard
from ._runtime import _io, _threads
from ._transport._results import MAX_VALUE, failure, result_of
from ._transport._wire import Duration, check_text, milliseconds, or_now, seconds
from ._worker._handler import Run, current_run
from ._worker._log_arguments import join_line, progress_line, read_level
from ._workflow._calls import QUARANTINED, Durable, Key, Map, Question, Restart, Step, Wait
from ._workflow._journal import Entry
from ._workflow._scope import current_try
from .errors import HoldfastError, Interrupted, InvalidError, JobFailedError, PermanentError, ResultLostError
lazy from ._task import Call, Task

MAX_WAIT = 366 * 86_400_000
_METHODS = {"signal": "wait_for", "any": "wait_for_any"}  # the kinds of calls that are not named like their methods

Sources = Iterable[str] | Mapping[str, Any]
Notify = Callable[[Ask], object]


class Job(Run):
    """One run of a job. A handler gets it if its first parameter has this type.

    A workflow starts from the top in every run, so put its side effects into steps. Sleeps, waits and maps suspend the job,
    which frees the worker and uses no attempt. Each of these needs a name that is unique within the handler.

    Only a workflow has steps, sleeps, waits, asks, maps and restarts. In a plain task, these calls put the job off.
    """

    task: Task[..., Any]

    def __repr__(self) -> str:
        return f"<Job {self.task.queue.name} {self.task.name} {self.seq}>"

    @property
    def max_attempts(self) -> int | None:
        """The job's limit of attempts, or else its queue's. It is None without a limit."""
        return self._attempt_limit

    @property
    def last_attempt(self) -> bool:
        """Whether the job is dead if this attempt fails. A workflow's attempts start again with each saved step."""
        return (limit := self.max_attempts) is not None and self.attempt >= limit

    @property
    def enqueued_at(self) -> datetime:
        """When the job was stored, or redriven."""
        return datetime.fromtimestamp(int(self._lease.ack.rsplit(b".", 2)[1]) // 1000 / 1e6, UTC)

    @functools.cached_property
    def scheduled_at(self) -> datetime | None:
        """The time of the schedule's firing that has enqueued the job, in UTC, or None for any other job.

        Retries and redrives keep it, so it can name a billing period or be an idempotency key.
        """
        time = self.headers.get("X-Holdfast-Scheduled-At")
        return _codec.parse_time(time) if time else None

    @property
    def key(self) -> str | None:
        return self.headers.get("Holdfast-Key")

    @property
    def progress(self) -> str | None:
        """The last progress report, also from an earlier attempt."""
        return self.headers.get("Holdfast-Progress") if self._lease.progress is None else self._lease.progress

    def set_progress(self, text: str | float | dict[str, Any]) -> None:
        """Report progress, without waiting. A number or a dict becomes its JSON. The text becomes one line of 512 bytes."""
        self._lease.progress = progress_line(text)

    def emit(self, topic: str, value: object) -> None:
        """Stream a value to the callers of `Handle.follow`. It never waits, so `async def` handlers call it too.

        If the step or the task's attempt that emits it fails, the value is withdrawn. Outside its steps, a workflow emits
        each value once, however often it replays. A value that is not JSON or exceeds 64 KiB is dropped with a warning,
        and followers get a gap.
        """
        self._add_value(topic, value)

    def log(
        self,
        /,
        text: str = "",
        level: Literal["debug", "info", "warn", "warning", "error"] = "info",
        *details: object,
        **fields: object,
    ) -> None:
        """Add a line to the job's log, without waiting. The lines of failed tries stay. See also `JobLogHandler`.

        It never raises an exception. Any argument that is not a level is appended to the text.
        """
        known_level = read_level(level)
        if known_level is None:
            details = (level, *details)
            problem = "the second argument of job.log is not a level, so it is appended to the text"
            self.task._warn_once("log level", f"{problem}; the levels are debug, info, warn and error")
        self._add_log_line(join_line([text, *details], fields), known_level or "info")

    def check(self, wait: Duration = 0) -> None:
        """Raise `Interrupted` if the handler should stop, now or within `wait`, for which it blocks the thread."""
        if wait:
            with _io.lock():
                if self._stop_event is None:
                    self._stop_event = threading.Event()
                    self._lease.on_stop = self._lease.on_stop or _threads.relay(self._stop_event.set)
            if not self.stopped:
                self._stop_event.wait(seconds(wait))
        if self.stopped:
            raise Interrupted(cause.value if (cause := self._lease.cause) else "the step timed out")

    def step[**P, T](self, name: str, function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T:
        """Return the saved value of the step, or call the function and save its value. It runs at least once.

        The value passes through JSON, and is decoded to the function's return annotation. A lambda has none, so its
        value stays plain JSON. A function that fails is retried, and the step raises StepFailedError after the last try.
        """
        return Retrying(self._call, self._acall, self.task._signature.guard, {}).step(name, function, *args, **kwargs)

    @overload
    async def astep[**P, T](
        self, name: str, function: Callable[P, Awaitable[T]], /, *args: P.args, **kwargs: P.kwargs
    ) -> T: ...
    @overload
    async def astep[**P, T](self, name: str, function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T: ...
    async def astep(self, name: str, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        """Like `step`, for an `async def` handler. Steps may run concurrently, as with `asyncio.gather`."""
        return await self._acall(Step(name, functools.partial(function, *args, **kwargs), self.task._signature.guard))

    def step_key(self) -> str:
        """Return the idempotency key of the step whose function calls this, for example for a payment provider.

        The key is equal in every try of the step, also after a redrive. It differs between steps, jobs and restarts.
        It is saved as the step "<name>:key" before it is returned, so a failure task finds it too.
        """
        name = self._key_name()
        if name not in self._step_keys:
            self._step_keys[name] = self._call("astep_key", Key(name))
        return self._step_keys[name]

    async def astep_key(self) -> str:
        """Like `step_key`, for an `async def` function."""
        name = self._key_name()
        if name not in self._step_keys:
            self._step_keys[name] = await self._acall(Key(name))
        return self._step_keys[name]

    def retrying(
        self,
        *,
        attempts: int | None = None,
        backoff: Duration | tuple[Duration, Duration] | None = None,
        timeout: Duration | None = None,
    ) -> Retrying:
        """Replace the workflow's `max_attempts` or `backoff` for a step: `job.retrying(attempts=3).step(...)`.

        A try that outlasts `timeout` fails with TimeoutError. `astep` cancels its function. `step` then runs the function
        in a thread of its own, and abandons that at the timeout; `check` raises `Interrupted` there.
        """
        pauses = () if backoff is None else backoff if isinstance(backoff, tuple) else (backoff,)
        policy = dict(zip(["base", "max"], map(self._span, pauses), strict=False))
        if attempts is not None:
            if type(attempts) is not int or attempts < 1:
                raise self._misuse(f"attempts must be at least 1, not {attempts!r}")
            policy["attempts"] = attempts
        if (ms := self._timeout(timeout)) is not None:
            if not ms:
                raise self._misuse(f"the timeout of a step must be above 0, not {timeout!r}")
            policy["timeout"] = ms
        return Retrying(self._call, self._acall, self.task._signature.guard, policy)

    def sleep(self, name: str, delay: Duration) -> None:
        """Suspend the job for up to 366 days. `Handle.run_now` ends the sleep."""
        self._call("asleep", Wait("sleep", name, self._span(delay)))

    async def asleep(self, name: str, delay: Duration) -> None:
        """Like `sleep`, for an `async def` handler."""
        await self._acall(Wait("sleep", name, self._span(delay)))

    @overload
    def wait_for[T](self, name: str, timeout: Duration | None = None, *, type: type[T]) -> T | None: ...
    @overload
    def wait_for(self, name: str, timeout: Duration | None = None, *, type: Any = Any, default: Any = None) -> Any: ...
    def wait_for(self, name: str, timeout: Duration | None = None, *, type: Any = Any, default: Any = None) -> Any:
        """Suspend the job until `Handle.signal` gives it a value, and return that as `type`, or `default` on timeout."""
        return self._call("await_for", self._wait("signal", name, timeout, {name: type}, {}, default))

    @overload
    async def await_for[T](self, name: str, timeout: Duration | None = None, *, type: type[T]) -> T | None: ...
    @overload
    async def await_for(
        self, name: str, timeout: Duration | None = None, *, type: Any = Any, default: Any = None
    ) -> Any: ...
    async def await_for(self, name: str, timeout: Duration | None = None, *, type: Any = Any, default: Any = None) -> Any:
        """Like `wait_for`, for an `async def` handler."""
        return await self._acall(self._wait("signal", name, timeout, {name: type}, {}, default))

    @overload
    def receive[T](self, name: str, topic: str, timeout: Duration | None = None, *, type: type[T]) -> T | None: ...
    @overload
    def receive(
        self, name: str, topic: str, timeout: Duration | None = None, *, type: Any = Any, default: Any = None
    ) -> Any: ...
    def receive(
        self, name: str, topic: str, timeout: Duration | None = None, *, type: Any = Any, default: Any = None
    ) -> Any:
        """Take the oldest message that `Handle.send` has sent to a topic. It waits and returns like `wait_for`."""
        return self._call("areceive", self._wait("receive", name, timeout, {}, {topic: type}, default))

    @overload
    async def areceive[T](self, name: str, topic: str, timeout: Duration | None = None, *, type: type[T]) -> T | None: ...
    @overload
    async def areceive(
        self, name: str, topic: str, timeout: Duration | None = None, *, type: Any = Any, default: Any = None
    ) -> Any: ...
    async def areceive(
        self, name: str, topic: str, timeout: Duration | None = None, *, type: Any = Any, default: Any = None
    ) -> Any:
        """Like `receive`, for an `async def` handler. As the loser of `asyncio.wait`, it takes no message."""
        return await self._acall(self._wait("receive", name, timeout, {}, {topic: type}, default))

    @overload
    def receive_all[T](self, name: str, topic: str, duration: Duration, *, type: type[T]) -> list[T]: ...
    @overload
    def receive_all(self, name: str, topic: str, duration: Duration, *, type: Any = Any) -> list[Any]: ...
    def receive_all(self, name: str, topic: str, duration: Duration, *, type: Any = Any) -> list[Any]:
        """Wait for `duration`, or until a topic has 500 messages or 1 MiB, and take up to that many, oldest first."""
        return cast(list[Any], self._call("areceive_all", self._wait_for_all(name, topic, duration, type)))

    @overload
    async def areceive_all[T](self, name: str, topic: str, duration: Duration, *, type: type[T]) -> list[T]: ...
    @overload
    async def areceive_all(self, name: str, topic: str, duration: Duration, *, type: Any = Any) -> list[Any]: ...
    async def areceive_all(self, name: str, topic: str, duration: Duration, *, type: Any = Any) -> list[Any]:
        """Like `receive_all`, for an `async def` handler."""
        return cast(list[Any], await self._acall(self._wait_for_all(name, topic, duration, type)))

    def wait_for_any(
        self, name: str, *, signals: Sources = (), topics: Sources = (), timeout: Duration | None = None
    ) -> Received | None:
        """Return the first of several signals and messages, or None on timeout.

        Give a list of names for plain JSON, or a dict with their types: `topics={"chat": Question}`.
        """
        return cast(Received | None, self._call("await_for_any", self._wait("any", name, timeout, signals, topics)))

    async def await_for_any(
        self, name: str, *, signals: Sources = (), topics: Sources = (), timeout: Duration | None = None
    ) -> Received | None:
        """Like `wait_for_any`, for an `async def` handler."""
        return cast(Received | None, await self._acall(self._wait("any", name, timeout, signals, topics)))

    @overload
    def ask(
        self, name: str, question: object = None, timeout: Duration | None = None, *, notify: Notify | None = None
    ) -> bool | None: ...
    @overload
    def ask[T](
        self,
        name: str,
        question: object = None,
        timeout: Duration | None = None,
        *,
        type: type[T],
        notify: Notify | None = None,
    ) -> T | None: ...
    @overload
    def ask(
        self,
        name: str,
        question: object = None,
        timeout: Duration | None = None,
        *,
        type: Any = bool,
        default: Any = None,
        notify: Notify | None = None,
    ) -> Any: ...
    def ask(
        self,
        name: str,
        question: object = None,
        timeout: Duration | None = None,
        *,
        type: Any = bool,
        default: Any = None,
        notify: Notify | None = None,
    ) -> Any:
        """Open a question that takes one answer, and return that as `type`, or `default` on timeout.

        Use it for every approval: a second or late answer is told so, and never reaches another ask. The question is any
        value of up to 8 KiB as JSON, which `Queue.asks` lists. Once the ask is open, `notify` gets its `Ask` in the step
        "<name>:notify", for example to mail a link. An answer or the timeout ends the retries of that step.

        The server rejects an answer whose kind of JSON does not fit `type`. After any other answer that does not fit, the
        ask takes another, and `notify` runs again.
        """
        saved = self._call("aask", self._question(name, question, timeout, type))
        announced, answer = "", QUARANTINED
        with self._durable("ask").closing_on_error(name):
            while answer is QUARANTINED:
                if notify and saved.notify_step != announced:
                    announced = saved.notify_step
                    self._call("aask", self._notice(saved, type, _notify, notify))
                else:
                    answer = self._call("aask", self._answer(saved, type, default))
        return answer

    @overload
    async def aask(
        self, name: str, question: object = None, timeout: Duration | None = None, *, notify: Notify | None = None
    ) -> bool | None: ...
    @overload
    async def aask[T](
        self,
        name: str,
        question: object = None,
        timeout: Duration | None = None,
        *,
        type: type[T],
        notify: Notify | None = None,
    ) -> T | None: ...
    @overload
    async def aask(
        self,
        name: str,
        question: object = None,
        timeout: Duration | None = None,
        *,
        type: Any = bool,
        default: Any = None,
        notify: Notify | None = None,
    ) -> Any: ...
    async def aask(
        self,
        name: str,
        question: object = None,
        timeout: Duration | None = None,
        *,
        type: Any = bool,
        default: Any = None,
        notify: Notify | None = None,
    ) -> Any:
        """Like `ask`, for an `async def` handler. `notify` may be `async def` too. Cancelling the call closes the ask."""
        saved = await self._acall(self._question(name, question, timeout, type))
        announced, answer = "", QUARANTINED
        with self._durable("ask").closing_on_error(name):
            while answer is QUARANTINED:
                if notify and saved.notify_step != announced:
                    announced = saved.notify_step
                    await self._acall(self._notice(saved, type, _anotify, notify))
                else:
                    answer = await self._acall(self._answer(saved, type, default))
        return answer

    @overload
    def map[T](self, name: str, calls: Iterable[Call[T]], *, settled: Literal[False] = False) -> list[T]: ...
    @overload
    def map[T](self, name: str, calls: Iterable[Call[T]], *, settled: bool) -> list[T | JobFailedError]: ...
    def map[T](self, name: str, calls: Iterable[Call[T]], *, settled: bool = False) -> Any:
        """Run calls as child jobs of the same queue, suspend until they have ended, and return their results in order.

        If a child has failed, it raises JobFailedError, which makes this job a dead letter unless the handler catches it.
        That error is also a StepFailedError, and with `settled` it takes the place of the child's result.
        """
        return self._call("amap", self._map(name, calls, settled))

    @overload
    async def amap[T](self, name: str, calls: Iterable[Call[T]], *, settled: Literal[False] = False) -> list[T]: ...
    @overload
    async def amap[T](self, name: str, calls: Iterable[Call[T]], *, settled: bool) -> list[T | JobFailedError]: ...
    async def amap[T](self, name: str, calls: Iterable[Call[T]], *, settled: bool = False) -> Any:
        """Like `map`, for an `async def` handler."""
        return await self._acall(self._map(name, calls, settled))

    def restart(self, /, *args: Any, **kwargs: Any) -> NoReturn:
        """Start the workflow again with these arguments and no saved steps. It keeps its ID and its unread messages."""
        self._call("arestart", self._restart(args, kwargs))
        raise AssertionError

    async def arestart(self, /, *args: Any, **kwargs: Any) -> NoReturn:
        """Like `restart`, for an `async def` handler."""
        await self._acall(self._restart(args, kwargs))
        raise AssertionError

    def results[T](self, task: Task[..., T]) -> list[T]:
        """In the join of `Queue.fan_out`, return the results of its jobs in order, decoded as those of `task`."""
        self._check_may_block("aresults")
        return _results(_io.call(self._joined()), task)

    async def aresults[T](self, task: Task[..., T]) -> list[T]:
        """Like `results`, for an `async def` handler."""
        return _results(await _io.acall(self._joined()), task)

    async def _joined(self) -> list[dict[str, Any]]:
        batch = self.headers.get("Holdfast-After", "").split(",")[0]
        if not batch:
            raise PermanentError("this job has no results to read, because it is not the join of a fan_out")
        if batch in self.headers.get("Holdfast-Empty", "").split(","):
            return []
        endpoint = self.task.queue._endpoint
        members, pending = await endpoint.results(batch, self.tenant)
        if pending:
            raise HoldfastError("some jobs of the fan-out have not ended")
        for member in members:
            if member["state"] != "done":
                error = failure(member)
                error._permanent = True
                raise error
        return members

    def _call(self, twin: str, call: Durable) -> Any:
        workflow = self._durable(_METHODS.get(call.kind, call.kind))
        self._check_may_block(twin)
        outer = current_run.set(self)  # a pool's thread lacks the handler's context
        try:
            return workflow.call(call)
        finally:
            current_run.reset(outer)

    def _acall(self, call: Durable) -> Awaitable[Any]:
        return self._durable(_METHODS.get(call.kind, call.kind)).acall(call)

    @functools.cached_property
    def _step_keys(self) -> dict[str, str]:
        return {}

    def _key_name(self) -> str:
        self._durable("step_key")
        if not (step := current_try(self._lease)):
            raise self._misuse("step_key needs a step; call it inside the step's function")
        return f"{step.name}:key"

    def _misuse(self, problem: str) -> BaseException:
        error = PermanentError(problem)
        return self._calls.abort(error) if self._calls else error

    def _check_may_block(self, twin: str) -> None:
        if self.task._signature.is_async and asyncio._get_running_loop():
            raise self._misuse(f"in an `async def` handler, use `await job.{twin}(...)`")

    def _span(self, span: Duration) -> int:
        if (ms := milliseconds(or_now(span))) > MAX_WAIT:
            raise self._misuse(f"a wait may last at most 366 days, not {span!r}; use several")
        return ms

    def _timeout(self, timeout: Duration | None) -> int | None:
        return None if timeout is None or timeout == "forever" else self._span(timeout)

    def _question(self, name: str, question: object, timeout: Duration | None, kind: Any) -> Question:
        try:
            data = _codec.encode(question)
        except Exception as error:
            raise self._misuse(f"the question of {name!r} is not JSON: {error}") from None
        return Question(name, f"{self.seq}-{secrets.token_hex(16)}", data, self._timeout(timeout), kind)

    def _answer(self, saved: Entry, kind: Any, default: Any) -> Wait:
        return Wait("ask", saved.name, None, default=default, guard=self.task._signature.guard, answer_type=kind)

    def _notice(self, saved: Entry, kind: Any, call: Callable[[Notify, Ask], object], notify: Notify) -> Step:
        function = functools.partial(call, notify, self._describe_ask(saved))
        return Step(saved.notify_step, function, self.task._signature.guard, ask=self._answer(saved, kind, None))

    def _describe_ask(self, saved: Entry) -> Ask:
        head, asked, date = saved.head, saved.time or 0, self._channel.connection.date
        return Ask(
            id=head["ask"],
            name=saved.name,
            question=_codec.loads(saved.value),
            asked=date(asked),
            deadline=None if saved.deadline is None else date(saved.deadline),
            task=self.task.name,
            seq=self.seq,
            tenant=self.tenant,
            _queue=self.task.queue,
        )

    def _wait(
        self, kind: str, name: str, timeout: Duration | None, signals: Sources, topics: Sources, default: Any = None
    ) -> Wait:
        ms = self._timeout(timeout)
        wait = Wait(kind, name, ms, self._types(signals), self._types(topics), default, self.task._signature.guard)
        if not wait.sources():
            raise self._misuse(f"{name!r} needs at least one signal or topic")
        return wait

    def _wait_for_all(self, name: str, topic: str, duration: Duration, kind: Any) -> Wait:
        return replace(self._wait("receive", name, duration, {}, {topic: kind}, []), all=True)

    def _types(self, sources: Sources) -> Mapping[str, Any]:
        if isinstance(sources, str):
            raise self._misuse(f"signals and topics are lists of names, as in [{sources!r}]")
        types = sources if isinstance(sources, Mapping) else dict.fromkeys(sources, Any)
        for name in types:
            if check_text("the name of a signal or topic", name).split() != [name]:
                raise self._misuse(f"the name of a signal or topic cannot be empty or have spaces: {name!r}")
        return types

    def _map[T](self, name: str, calls: Iterable[Call[T]], settled: bool) -> Map:
        children = list(calls)
        if any(child.task.queue.name != self.task.queue.name for child in children):
            raise self._misuse(f"the children of the map {name!r} must be tasks of the queue {self.task.queue.name}")
        return Map(name, children, settled)

    def _restart(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Restart:
        try:
            call = self.task.call(*args, **kwargs)
            call._check_new()
            if (size := len(call.payload)) > MAX_VALUE:
                remedy = "trim what grows in each round, such as a chat's history, or pass a reference"
                raise InvalidError(f"its arguments of {size} bytes are too large (the limit is 4 MiB); {remedy}")
            return Restart(call.payload)
        except InvalidError as error:
            raise self._misuse(f"the job was not restarted: {error}") from None


@dataclass(frozen=True)
class Retrying:
    """Makes steps with their own retry settings. `Job.retrying` returns one."""

    _call: Callable[[str, Step], Any]
    _acall: Callable[[Step], Awaitable[Any]]
    _guard: Guard
    _policy: Mapping[str, int]

    def step[**P, T](self, name: str, function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T:
        """See `Job.step`."""
        return cast(
            T, self._call("astep", Step(name, functools.partial(function, *args, **kwargs), self._guard, self._policy))
        )

    @overload
    async def astep[**P, T](
        self, name: str, function: Callable[P, Awaitable[T]], /, *args: P.args, **kwargs: P.kwargs
    ) -> T: ...
    @overload
    async def astep[**P, T](self, name: str, function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T: ...
    async def astep(self, name: str, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        """See `Job.astep`."""
        return await self._acall(Step(name, functools.partial(function, *args, **kwargs), self._guard, self._policy))


def _notify(notify: Notify, ask: Ask) -> None:
    if inspect.iscoroutine(result := notify(ask)):
        result.close()
        raise PermanentError("notify has returned a coroutine; use `await job.aask(...)` in an `async def` handler")


async def _anotify(notify: Notify, ask: Ask) -> None:
    if inspect.isawaitable(result := notify(ask)):
        await result


def _results[T](members: list[dict[str, Any]], task: Task[..., T]) -> list[T]:
    try:
        return [result_of(member, task._signature.read_result) for member in members]
    except ResultLostError:
        raise
    except HoldfastError as error:
        raise PermanentError(str(error)) from None
