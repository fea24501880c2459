"""The client and its queues."""

import asyncio
import base64
import concurrent.futures
import contextlib
import copy
import os
import re
import secrets
import weakref
from collections.abc import Callable, Coroutine, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager
from typing import Any, ClassVar, Concatenate, Literal, Protocol, Unpack, overload

from . import _codec
from ._codec._changes import Guard
from ._codec._redaction import FieldOptions
from ._handle import ANY_TENANT, Handle, reference
from ._job import Job
from ._limit import LimitHandle
from ._manage import _OMITTED, Management
from ._options import Options
from ._runtime import _io
from ._runtime._secrets import Mask
from ._task import Call, Task, check_failure_task
from ._tenant import TenantHandle
from ._transport._connection import Connection
from ._transport._endpoint import FROM_HANDLER, TENANT, Endpoint
from ._transport._producer import Outcome, Outgoing, Producer
from ._transport._settings import DEFAULT_TIMEOUT, Settings
from ._transport._wire import Duration, check_token, seconds
from ._worker import Worker
from ._worker._handler import current_run
from ._worker._health import KeptProbes
from ._worker._hooks import Hook, Hooks, check_hook
from ._workflow._workflow_options import WorkflowOptions
from .errors import HoldfastError, InvalidError
lazy from ._testing._memory import Memory
lazy from ._worker._engine import Engine, WorkerOptions

_ErrorHook = Callable[[BaseException, Job | None], object]
MAX_DECLARED = 1000  # the server checks no more schedules against a worker's code


class Middleware:
    """Wraps enqueues and runs. Override either method, usually with `contextlib.contextmanager`.

    Both run in the thread or asyncio task of the code that they wrap, and see its exception.
    """

    def enqueue(self, call: Call[Any]) -> AbstractContextManager[object]:
        """Wrap the enqueue of one job. It may change `call.headers`."""
        return contextlib.nullcontext()

    def run(self, job: Job) -> AbstractContextManager[object]:
        """Wrap one run of a handler. A suspension passes through it as `Interrupted`."""
        return contextlib.nullcontext()


class _Decorator(Protocol):
    @overload
    def __call__[**P, R](self, function: Callable[Concatenate[Job, P], Coroutine[Any, Any, R]], /) -> Task[P, R]: ...
    @overload
    def __call__[**P, R](self, function: Callable[Concatenate[Job, P], R], /) -> Task[P, R]: ...
    @overload
    def __call__[**P, R](self, function: Callable[P, Coroutine[Any, Any, R]], /) -> Task[P, R]: ...
    @overload
    def __call__[**P, R](self, function: Callable[P, R], /) -> Task[P, R]: ...


def _paths(option: str, names: Sequence[str]) -> tuple[str, ...]:
    paths = tuple(names) if isinstance(names, Iterable) and not isinstance(names, str) else ("",)
    if not all(isinstance(path, str) and path for path in paths):
        raise InvalidError(f'{option} must be a list of names, such as ["detail", "response.text"]')
    return paths


class Holdfast:
    """A client. It connects at its first use, and again in a forked process. Threads and event loops can share it.

    An argument that is left out comes from the variable of the nats command: NATS_URL, NATS_USER, NATS_CA and so on.
    `url` may list several servers with commas. `creds`, `nkey`, `ca`, `cert` and `key` are paths, which are read at each
    connect. `tls_first` is for a server with `handshake_first`, and `js_domain` for nodes behind other NATS servers.
    `request_timeout` is how long an enqueue or another request is retried without progress.

    A dependency's exception stores only numbers, booleans and codes as its fields, and no exception stores credentials.
    `keep_error_fields` names further fields to store, such as "detail" or "response.text", and `omit_error_fields` further
    ones to leave out. Stored messages, stacks and the lines of `JobLogHandler` have *** in place of the credentials in URLs,
    SQLAlchemy's parameters, and each match of the regular expressions in `secret_patterns`.
    """

    _stand_in: Memory | None = None  # the test client sets it on one instance, or on the class
    _redirect: ClassVar[Callable[[Holdfast], Connection] | None] = None  # a test node supplies all connections

    def __init__(
        self,
        url: str | None = None,
        *,
        name: str | None = None,
        user: str | None = None,
        password: str | None = None,
        token: str | None = None,
        creds: str | None = None,
        nkey: str | None = None,
        ca: str | None = None,
        cert: str | None = None,
        key: str | None = None,
        inbox_prefix: str | None = None,
        js_domain: str | None = None,
        tls_first: bool | None = None,
        request_timeout: Duration = DEFAULT_TIMEOUT,
        middleware: Sequence[Middleware] = (),
        keep_error_fields: Sequence[str] = (),
        omit_error_fields: Sequence[str] = (),
        secret_patterns: Sequence[str | re.Pattern[str]] = (),
    ) -> None:
        if not (timeout := seconds(request_timeout)):
            raise InvalidError("request_timeout must be more than zero")
        self._settings = Settings(
            url, user, password, token, creds, nkey, ca, cert, key, inbox_prefix, name, js_domain, tls_first, timeout
        )
        self._middleware = tuple(middleware)
        self._field_options = FieldOptions(
            _paths("keep_error_fields", keep_error_fields),
            _paths("omit_error_fields", omit_error_fields),
            Mask.of(secret_patterns),
        )
        self._queues: dict[str, Queue] = {}
        self._workers: set[Engine] = set()
        self._probes = KeptProbes()
        self._own: Connection | None = None

    def queue(self, name: str, *, tenant_token: int | None = None) -> Queue:
        """Return a queue, which the server creates at its first use.

        With `tenant_token=2`, subjects are `<queue>.<tenant>.<task>`, so that permissions can confine a user to a tenant.
        """
        queue = self._queues.get(name) or self._queues.setdefault(name, Queue(self, name))
        if tenant_token is not None and tenant_token != queue._tenant_token:
            if queue._tenant_token is not None or not 2 <= tenant_token <= 16:
                raise InvalidError(f"tenant_token must be 2 to 16, and the same in each use of the queue {name}")
            queue._tenant_token, queue._cached = tenant_token, None
        return queue

    def close(self) -> None:
        """Shut the workers down, and disconnect. A program can exit without it."""
        workers = [w for w in list(self._workers) if w.endpoint.connection.loop is _io.loop()]  # not those of a parent
        for worker in workers:
            worker.stop()
        concurrent.futures.wait([worker.start() for worker in workers])
        self._probes.close()
        connection, self._own = self._own, None
        if connection and connection.loop is _io.loop():
            _io.call(connection.close())

    def __enter__(self) -> Holdfast:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _connection(self) -> Connection:
        if self._stand_in:
            return self._stand_in
        if Holdfast._redirect:
            return Holdfast._redirect(self)
        if (own := self._own) is None or own.loop is not _io.loop():
            with _io.lock():
                if (own := self._own) is None or own.loop is not _io.loop():
                    own = self._own = Connection(self._settings)
                    weakref.finalize(self, _disconnect, weakref.ref(own), os.getpid()).atexit = False
        return own


class Queue(Management):
    """A named queue with its tasks. `Holdfast.queue` returns one."""

    def __init__(self, client: Holdfast, name: str) -> None:
        self.name = check_token("a queue name", name)
        self._client, self._middleware = client, client._middleware
        self._workers, self._probes = client._workers, client._probes
        self._field_options = client._field_options
        self._tenant_token: int | None = None
        self._handlers: dict[str, Task[..., Any]] = {}
        self._versions: dict[str, int] = {}  # of the workflows that have one
        self._hooks = Hooks()
        self._crons: dict[str, tuple[str, str | None]] = {}
        self._schedules: set[str] = set()
        self._cached: Producer | None = None
        self._guard = Guard(f"the queue {name}", self._is_strict)

    def __repr__(self) -> str:
        return f"<Queue {self.name}>"

    def task(
        self,
        name: str,
        *,
        cron: str | None = None,
        time_zone: str | None = None,
        on_failure: Task[..., Any] | None = None,
        discard_result: bool = False,
        **options: Unpack[Options],
    ) -> _Decorator:
        """Return a decorator that makes a `def` or `async def` function the handler of a task.

        Its arguments and result are stored as JSON, and decoded by their annotations. Its first parameter may be a `Job`.
        `options` are the defaults of its jobs. With `cron`, each worker declares a schedule of this name when it starts.
        When a job dies, is cancelled or expires, `on_failure` is enqueued with the same arguments; see `Job.failure`.
        With `discard_result`, what the handler returns is ignored, and the job's result is None.
        """
        return self._registrar(name, self._declarer(name, options, discard_result), cron, time_zone, on_failure, None)

    def workflow(
        self,
        name: str,
        *,
        cron: str | None = None,
        time_zone: str | None = None,
        on_failure: Task[..., Any] | None = None,
        discard_result: bool = False,
        version: int | None = None,
        children: Literal["cancel", "keep"] | None = None,
        on_unread: Literal["restart"] | None = None,
        on_replace: Literal["finish", "cancel"] | None = None,
        suspend: Literal["always"] | None = None,
        **options: Unpack[Options],
    ) -> _Decorator:
        """Like `task`, for a handler with steps, which behaves as if it ran once.

        Each run sees the same values and failures in the same order. `max_attempts` and `backoff` apply to each step.

        A job saves the code's `version` with its first step or wait, and code of a lower version does not run it; see
        `Job.version`. Any end of a job cancels its descendants, and `on_failure` waits until they have stopped. With
        `children="keep"`, they outlive the job. A message that just misses the handler's last `receive` withdraws its
        timeout, and other unread messages become a dead letter. With `on_unread="restart"`, the job starts again instead.

        A job that has saved a step continues although a debounce replaces it, and the new job runs as well. If it restarts
        or waits without a deadline, it is cancelled, and `on_failure` runs. With `on_replace="finish"`, a job that has saved
        anything runs to its end. With "cancel", it is cancelled where it stands.

        An `async def` handler that seems busy outside a step may continue for 60 s after its job is suspended. With
        `suspend="always"`, it is cancelled at once.
        """
        declare = self._declarer(name, options, discard_result)
        workflow = WorkflowOptions(version, children, on_unread, suspend, on_replace)
        return self._registrar(name, declare, cron, time_zone, on_failure, workflow)

    def _registrar(
        self,
        name: str,
        declare: _Decorator,
        cron: str | None,
        time_zone: str | None,
        on_failure: Task[..., Any] | None,
        workflow: WorkflowOptions | None,
    ) -> _Decorator:
        if time_zone and not cron:
            raise InvalidError("time_zone needs cron")

        def register(function: Callable[..., Any], /) -> Task[Any, Any]:
            task: Task[Any, Any] = declare(function)
            task._is_workflow, task._on_failure = workflow is not None, on_failure
            task._workflow_options = workflow or WorkflowOptions()
            if on_failure is not None:
                check_failure_task(task, on_failure)
            other = self._handlers.get(name)
            if other and _origin(other.function) != _origin(function):  # a reloaded module may replace its own task
                raise InvalidError(f"the task {name} of {self.name} has a handler already: {_origin(other.function)}")
            self._handlers[name] = task
            if workflow and workflow.version:
                self._versions[name] = workflow.version
            else:
                self._versions.pop(name, None)
            if cron:
                self._crons[name] = cron, time_zone
            return task

        return register

    def declare(self, name: str, **options: Unpack[Options]) -> _Decorator:
        """Like `task`, for a task whose handler is in another program. Only the function's signature is used."""
        return self._declarer(name, options, discard_result=False)

    def _declarer(self, name: str, options: Options, discard_result: bool) -> _Decorator:
        if not isinstance(name, str):
            raise InvalidError('a task needs a name that stays the same across deploys: @queue.task("name")')

        def make(function: Callable[..., Any], /) -> Task[Any, Any]:
            return Task(self, name, function, options, discard_result)

        return make

    def enqueue_many[R](self, calls: Iterable[Call[R]]) -> list[Handle[R]]:
        """Store many jobs, and return their handles. Jobs with the same key keep their order.

        If any is not stored, this raises the first error, whose `outcomes` has a handle or an error for each call. The
        other jobs stay stored.
        """
        with _Batch(self, calls) as batch:
            producer = self._producer
            outcome = producer.enqueue_directly(batch.jobs[0]) if len(batch.jobs) == 1 else None
            results = batch.finish([outcome] if outcome else _io.call(producer.enqueue(batch.jobs)))
        return self._check_outcomes(results)

    async def aenqueue_many[R](self, calls: Iterable[Call[R]]) -> list[Handle[R]]:
        """Like `enqueue_many`, for asyncio."""
        with _Batch(self, calls) as batch:
            results = batch.finish(await _io.acall(self._producer.enqueue(batch.jobs)))
        return self._check_outcomes(results)

    def fan_out[R](self, calls: Iterable[Call[object]], *, then: Call[R]) -> Handle[R]:
        """Store jobs, and the job `then`, which runs when they are done and reads their results with `Job.results`.

        If one cannot be stored, this raises its error without storing `then`; the others still run.
        """
        members, join = self._fan_out(calls, then)
        self.enqueue_many(members)
        return self.enqueue_many([join])[0]

    async def afan_out[R](self, calls: Iterable[Call[object]], *, then: Call[R]) -> Handle[R]:
        """Like `fan_out`, for asyncio."""
        members, join = self._fan_out(calls, then)
        await self.aenqueue_many(members)
        return (await self.aenqueue_many([join]))[0]

    def schedule(
        self, name: str, pattern: str, call: Call[object], *, time_zone: str | None = None, overlap: bool = False
    ) -> None:
        """Store a job at each time of a cron pattern, or of one such as "@every 90s". It is safe to repeat.

        Each tenant has its own names. A firing is skipped while the previous job is stored, unless `overlap` is set.
        """
        self._check_own(call)
        _io.call(self._put_schedule(name, pattern, call, time_zone, {"overlap": True} if overlap else {}))

    def unschedule(self, name: str, *, tenant: str | None = ANY_TENANT) -> None:
        """Delete a schedule. Removing `cron` from a task does not.

        `tenant` is needed if several tenants have the name. None stands for the schedule without a tenant.
        """
        owner = {} if tenant is ANY_TENANT else {"tenant": "" if tenant is None else str(tenant)}
        _io.call(self._endpoint.request("SCHEDULE", {"action": "delete", "name": name} | owner))

    def handle(
        self, job: str | None = None, *, id: str | int | None = None, seq: int | None = None, tenant: str | None = ANY_TENANT
    ) -> Handle[Any]:
        """Return the handle of a job by its ID or its sequence. Its result is plain JSON; `Task.handle` decodes it.

        Text as the first argument is an ID. With `tenant`, the jobs of other tenants are unknown to the handle, and None
        stands for the jobs without a tenant.
        """
        return Handle(self, _codec.loads, reference(job, id, seq), tenant)

    def on_start[H: Hook](self, hook: H) -> H:
        """A decorator for a function that each worker process calls before its first job. An exception prevents the start.

        An `async def` function runs on the event loop of the handlers, so it can open a pool for them.
        """
        self._hooks.start.append(check_hook(hook))
        return hook

    def on_stop[H: Hook](self, hook: H) -> H:
        """Like `on_start`, after the last job. These hooks run in reverse order, and their exceptions are logged."""
        self._hooks.stop.append(check_hook(hook))
        return hook

    def work(self, *, on_error: _ErrorHook | None = None, **options: Unpack[WorkerOptions]) -> None:
        """Run this queue's jobs until SIGTERM or Ctrl-C, and then shut down gracefully.

        The options are `concurrency` (10), `grace` (25 s), `service`, `name`, `health_listen` and `keep_health_port`.
        `on_error` is called after each failed attempt, and with None for a problem of the worker.
        """
        self.worker(on_error=on_error, **options).run()

    def worker(self, *, on_error: _ErrorHook | None = None, **options: Unpack[WorkerOptions]) -> Worker:
        """Return a worker for a `with` or `async with` block, to run jobs beside other code. See `work`."""
        return Worker(self, on_error=on_error, **options)

    @property
    def _producer(self) -> Producer:
        connection, producer = self._client._connection(), self._cached
        if producer is None or producer.endpoint.connection is not connection:
            token = self._tenant_token
            if memory := self._client._stand_in:
                memory.queues[self], token = None, None  # the test client keeps tenants in headers
            producer = self._cached = Producer(Endpoint(connection, self.name, token))
        return producer

    @property
    def _endpoint(self) -> Endpoint:
        return self._producer.endpoint

    def _is_strict(self) -> bool:
        """Report whether a test client has the jobs. It rejects the values that would otherwise get a warning."""
        return self._client._stand_in is not None

    def tenant(self, name: str) -> TenantHandle:
        """Return a handle that gives one tenant limits of its own, pauses it or erases it. It sends nothing."""
        return TenantHandle(self, name)

    def limit(self, name: str, value: str = _OMITTED) -> LimitHandle:
        """Return a handle that limits the jobs of some tasks, or those with one value of its label. It sends nothing.

        queue.limit("sites").configure(tasks=[fetch], by="site", max_running=3)
        """
        return LimitHandle(self, name, value)

    def _check_outcomes(self, outcomes: list[Any]) -> list[Handle[Any]]:
        if not (errors := [outcome for outcome in outcomes if isinstance(outcome, HoldfastError)]):
            return outcomes
        error = copy.copy(errors[0])  # the jobs of several callers may share one
        error._outcomes = outcomes
        if len(outcomes) > 1:
            count = f"{len(errors)} of {len(outcomes)} jobs were not enqueued in {self.name}"
            error.args = (f"{count}; the first error: {errors[0]}",)
            error.not_stored = sum(e.not_stored for e in errors) == len(outcomes)
        raise error

    def _check_own(self, call: Call[object]) -> None:
        if not isinstance(call, Call) or call.task.queue.name != self.name:
            raise InvalidError(f"expected task.call(...) for a task of the queue {self.name}, not {call!r:.80}")
        call._check_new()

    @contextlib.contextmanager
    def _enqueueing[R](self, call: Call[R]) -> Iterator[Call[R]]:
        """Run the enqueue middleware around a copy of the call."""
        call = call._with({})
        is_child, tenant = "Holdfast-Parent" in call.headers, call.headers.get(TENANT, "")
        with contextlib.ExitStack() as stack:
            for middleware in self._middleware:
                stack.enter_context(middleware.enqueue(call))
            if is_child and (changed := call.headers.get(TENANT, "")) != tenant:
                raise InvalidError(f"middleware has given it the tenant {changed!r}, but it must keep its parent's tenant")
            yield call

    def _fan_out[R](self, calls: Iterable[Call[object]], then: Call[R]) -> tuple[list[Call[object]], Call[R]]:
        batch, members = secrets.token_hex(12), list(calls)
        for call in [then, *members]:
            self._check_own(call)
            if call.headers.get(TENANT) != then.headers.get(TENANT):
                raise InvalidError("the jobs of a fan-out and its join must have the same tenant")
        headers = {"Holdfast-After": ",".join(filter(None, [batch, then.headers.get("Holdfast-After")]))}
        if not members:
            headers["Holdfast-Empty"] = batch
        return [call._member(batch, position, {}) for position, call in enumerate(members)], then._with(headers)

    async def _declare_cron(self, name: str) -> None:
        pattern, time_zone = self._crons[name]
        await self._put_schedule(name, pattern, self._handlers[name].call(), time_zone, {})

    async def _put_schedule(
        self, name: str, pattern: str, call: Call[object], time_zone: str | None, fields: dict[str, Any]
    ) -> None:
        if len(self._schedules) < MAX_DECLARED:
            self._schedules.add(name)
        await self._endpoint.declare()
        subject, headers = await self._endpoint.route(call.task.name, call.headers)
        request = {"name": name, "pattern": pattern, "subject": subject, "headers": headers, **fields}
        if time_zone:
            request["time_zone"] = time_zone
        payload = self._endpoint.storable(call.payload)
        await self._endpoint.request("SCHEDULE", request | {"data": base64.b64encode(payload).decode()})


class _Batch(contextlib.ExitStack):
    """The jobs of one enqueue call, with their middleware entered. Each job's middleware sees that job's error."""

    def __init__(self, queue: Queue, calls: Iterable[Call[Any]]) -> None:
        super().__init__()
        self._queue, self._calls = queue, list(calls)
        self._outcomes: list[Outcome] = []
        with contextlib.ExitStack() as stack:
            for i, call in enumerate(self._calls):
                queue._check_own(call)
                if queue._middleware:
                    self._calls[i] = stack.enter_context(self._wrap(i, call))
            self.push(stack.pop_all())
        self.jobs = [Outgoing(call.task.name, _mark_from_handler(call.headers), call.payload) for call in self._calls]

    @contextlib.contextmanager
    def _wrap(self, i: int, call: Call[Any]) -> Iterator[Call[Any]]:
        own = None
        try:
            with self._queue._enqueueing(call) as changed:
                yield changed
                if self._outcomes and isinstance(outcome := self._outcomes[i], HoldfastError):
                    own = copy.copy(outcome)
                    raise own
        except HoldfastError as error:
            if error is not own:
                raise

    def finish(self, outcomes: list[Outcome]) -> list[Handle[Any] | HoldfastError]:
        self._outcomes = outcomes
        results: list[Handle[Any] | HoldfastError] = []
        for call, outcome in zip(self._calls, outcomes, strict=True):
            if isinstance(outcome, HoldfastError):
                results.append(outcome)
            else:
                read, guard = call.task._signature.read_result, call.task._signature.guard
                handle: Handle[Any] = Handle(self._queue, read, outcome.seq, guard=guard)
                handle._bind(outcome)
                results.append(handle)
        return results


def _mark_from_handler(headers: dict[str, str]) -> dict[str, str]:
    """Return a job's headers, with a mark if the caller runs for a job of the same tenant."""
    run = current_run.get()
    if run and not run._over and run.tenant and run.tenant == headers.get(TENANT):
        return headers | {FROM_HANDLER: "true"}
    return headers


def _disconnect(reference: weakref.ref[Connection], pid: int) -> None:
    """Close the connection of a client that was garbage collected, such as one that served a single request."""
    if (connection := reference()) and pid == os.getpid():
        asyncio.run_coroutine_threadsafe(connection.close(), connection.loop)


def _origin(function: object) -> str:
    return f"{getattr(function, '__module__', '')}.{getattr(function, '__qualname__', '')}"
