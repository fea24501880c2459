"""Queues, tasks and jobs as a worker sees them. The public classes `Queue`, `Task` and `Job` add the application's side."""

import asyncio
import threading
from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager
from contextvars import ContextVar
from typing import Any, ClassVar, Protocol

from .._codec._redaction import FieldOptions
from .._codec._signature import Signature
from .._journal_link import Failure
from .._runtime import _io
from .._transport._endings import NeedsWorkflow
from .._transport._endpoint import Endpoint
from .._transport._labels import labels_of
from .._transport._lease import Lease
from .._workflow._channel import Channel
from .._workflow._children import Enqueuer
from .._workflow._fields import ErrorFields
from .._workflow._journal_link import JOURNAL, VERSION, JournalLink
from .._workflow._scope import current_try
from .._workflow._workflow_options import WorkflowOptions
from ..errors import Interrupted
from ._health import KeptProbes
from ._hooks import Hooks
from ._output import Output
lazy from .._workflow._workflow_run import WorkflowRun

DECLARED_HEADERS = {"Holdfast-Max-Attempts", "Holdfast-Backoff", "Holdfast-Timeout", "Holdfast-Priority"}

current_run: ContextVar[Run | None] = ContextVar("holdfast_job", default=None)


class RunMiddleware(Protocol):
    def run(self, job: Any) -> AbstractContextManager[object]: ...


class Registry(Enqueuer, Protocol):
    """The part of `Queue` that workers and the test client use: what the application has registered, and its endpoint."""

    name: str
    _hooks: Hooks
    _versions: dict[str, int]
    _crons: dict[str, tuple[str, str | None]]
    _schedules: set[str]
    _probes: KeptProbes
    _field_options: FieldOptions

    @property
    def _handlers(self) -> Mapping[str, Handler]: ...
    @property
    def _middleware(self) -> Sequence[RunMiddleware]: ...
    @property
    def _workers(self) -> set[Any]:
        """The client's running engines, which it stops when it is closed."""

    @property
    def _endpoint(self) -> Endpoint: ...
    async def _declare_cron(self, name: str) -> None: ...


class Handler:
    """The base of `Task`: a function with the settings by which its jobs run."""

    queue: Registry
    name: str
    _signature: Signature
    _headers: dict[str, str]
    _warned: set[str]
    _job_class: ClassVar[type[Run]]
    _is_workflow = False
    _workflow_options = WorkflowOptions()
    _on_failure: Handler | None = None

    @property
    def _error_fields(self) -> ErrorFields:
        module = getattr(self._signature.function, "__module__", None) or ""
        return ErrorFields(self.queue._field_options, module, self._warn_once)

    def _warn_once(self, kind: str, text: str) -> None:
        if kind not in self._warned:
            self._warned.add(kind)
            _io.log.warning("task %s in queue %s: %s", self.name, self.queue.name, text)


class Run:
    """The base of `Job`: the state of one run, which the worker and the handler's durable calls share."""

    failure: Failure | None = None
    """The job that has failed, if this one runs as its `on_failure`."""
    _calls: WorkflowRun | None = None  # of a workflow
    _link: JournalLink | None = None  # of a workflow
    _needs_workflow: NeedsWorkflow | None = None  # the outcome, whatever the handler does afterwards
    _root: asyncio.Task[Any] | None = None  # while an `async def` handler runs
    _stop_event: threading.Event | None = None
    _output: Output | None = None
    _over = False  # the handler and the middleware have returned

    def __init__(self, task: Handler, lease: Lease, channel: Channel) -> None:
        self.task = task
        self._lease, self._channel = lease, channel

    @property
    def seq(self) -> int:
        """The job's number in its queue."""
        return self._lease.seq

    @property
    def attempt(self) -> int:
        """1 at first, and one more after each failure."""
        return self._lease.attempt

    @property
    def id(self) -> str | None:
        """The ID that the job was enqueued with, or else one that the server has given it. It stays through a redrive."""
        return self.headers.get("Holdfast-Id") or self.headers.get("X-Holdfast-Alias") or None

    @property
    def tenant(self) -> str | None:
        return self.headers.get("Holdfast-Tenant")

    @property
    def labels(self) -> Mapping[str, str]:
        """Those of its enqueue, and for a child also those of its parent."""
        return labels_of(self.headers)

    @property
    def headers(self) -> Mapping[str, str]:
        return self._lease.headers

    @property
    def version(self) -> int:
        """The workflow's `version` when this job began or last restarted, or 0. Branch on it to keep old jobs on course."""
        return int(self.headers.get(VERSION, 0)) if self._has_entries else self.task._workflow_options.version or 0

    @property
    def _attempt_limit(self) -> int | None:
        given = self.headers.get("Holdfast-Max-Attempts") or self.headers.get("X-Holdfast-Queue-Attempts")
        return max(int(given or self._channel.max_attempts), 0) or None

    @property
    def _has_entries(self) -> bool:
        """Whether the job has saved something that a workflow would read."""
        return JOURNAL in self.headers or (self.task._is_workflow and bool(self.headers.get("Holdfast-Checkpoint")))

    @property
    def stopped(self) -> bool:
        """Whether the handler should stop, after a cancel, a timeout of the job or its step, a lost lease or a shutdown.

        An `async def` handler is cancelled then. A thread gets `Interrupted` from its next step or `check`.
        """
        step = current_try(self._lease)
        return self._lease.cause is not None or (step is not None and step.timed_out)

    def _open_output(self) -> Output:
        if self._output:
            return self._output
        with _io.lock():
            if self._output is None:
                self._output = Output(self._lease, self._channel, self.task._warn_once)
                self._lease.output = self._output.buffer
                if self._over:
                    self._output.buffer.closed = True
            return self._output

    def _add_value(self, topic: str, value: object) -> None:
        if self._calls and not self._over and current_run.get() is not self and not current_try(self._lease):
            problem = "job.emit was called without the handler's context, so a failed step cannot withdraw the value"
            self.task._warn_once("output context", f"{problem}; start the thread with contextvars.copy_context().run")
        self._open_output().emit(topic, value, in_workflow=self.task._is_workflow)

    def _add_log_line(self, text: str, level: str) -> None:
        self._open_output().log(text, level, replaying=self._calls is not None and self._calls.replaying)

    def _durable(self, method: str) -> WorkflowRun:
        """Return the workflow that serves a durable call. In a plain task, unwind the handler and put the job off."""
        if self._calls:
            return self._calls
        if cause := self._lease.cause:
            raise Interrupted(cause.value)
        problem = f'task "{self.task.name}" calls {method}, which only a workflow can do'
        error = NeedsWorkflow(f"{problem}; declare the task with workflow")
        if self._needs_workflow is None:
            self._needs_workflow = error
            # Otherwise `wait` or `gather(return_exceptions=True)` would take the error for a result.
            if (root := self._root) and not (asyncio._get_running_loop() and asyncio.current_task() is root):
                root.get_loop().call_soon_threadsafe(lambda: self._root and self._root.cancel())
        raise error


def declare_options(task: Handler) -> dict[str, str]:
    """Return the options of a task that the server can give to a job, in the form of DECLARE."""
    return {name: value for name, value in task._headers.items() if name in DECLARED_HEADERS}


def declare_failure_task(task: Handler) -> dict[str, Any] | None:
    """Return a task's failure task in the form of DECLARE."""
    if not (other := task._on_failure):
        return None
    headers = declare_options(other)
    return {"task": other.name, "headers": headers} if headers else {"task": other.name}


def calling_job(queue: str) -> int:
    """Return the sequence of the running job of this queue for which the caller runs, or 0."""
    run = current_run.get()
    return run.seq if run and not run._over and run.task.queue.name == queue else 0
