"""Runs the jobs of one queue as Django's tasks."""

import asyncio
import inspect
import os
from collections.abc import Callable
from datetime import datetime
from typing import Any

from asgiref.sync import SyncToAsync, async_to_sync
from django.tasks import TaskContext, TaskResultStatus
from django.tasks.signals import task_finished, task_started
from django.utils import timezone
from django.utils.json import normalize_json
from django.utils.module_loading import import_string

from .. import _codec
from .._job import Job
from .._transport._lease import RETURN, Cause, Lease
from .._transport._results import not_stored
from .._worker._engine import Engine, WorkerOptions
from .._worker._hooks import Hook, Hooks, check_hook
from .._worker._run import Ended, Ending, NotDeployed, succeeded
from .._workflow._failures import describe, message_of
from .._workflow._retries import is_held
from ..errors import InvalidError, JobCancelledError, PermanentError
from ._backend import HoldfastBackend, _error

_FAIL = "+TERM PermanentError"


class Runner:
    """Finds each job's task by its module path. Every job has a thread, for signals and for its database connection."""

    def __init__(self, backend: HoldfastBackend, queue_name: str, options: WorkerOptions) -> None:
        self._backend, self._queue_name = backend, queue_name
        queue = backend._queue(queue_name)
        self.engine = Engine(queue, options, queue.declare("django")(self._run))
        self.engine.hooks = Hooks(self._import_hooks("on_start"), self._import_hooks("on_stop"))

    def _import_hooks(self, option: str) -> list[Hook]:
        paths = self._backend.options.get(option) or []
        try:
            paths = paths if isinstance(paths, list | tuple) else [paths]
            return [check_hook(import_string(path) if isinstance(path, str) else path) for path in paths]
        except (ImportError, InvalidError) as error:
            raise InvalidError(
                f"{option} in TASKS[{self._backend.alias!r}] must be the path of a function: {error}"
            ) from None

    def _run(
        self, job: Job, args: list[Any], kwargs: dict[str, Any], priority: int = 0, run_after: datetime | None = None
    ) -> Any:
        backend, lease = self._backend, job._lease
        try:
            task = backend._find_task(lease.subject, self._queue_name, priority, run_after)
        except ImportError as error:
            raise NotDeployed(f"this worker cannot import the task of {lease.subject}: {error}", _FAIL) from None
        now, workers = timezone.now(), [backend._client._settings.worker_name()] * job.attempt
        state = {"status": TaskResultStatus.RUNNING, "started_at": now, "last_attempted_at": now, "worker_ids": workers}
        return self._attempt(job, backend._result(task, job.id or "", args, kwargs, enqueued_at=job.enqueued_at, **state))

    def _attempt(self, job: Job, result: Any) -> Any:
        lease = job._lease
        task_started.send_robust(type(self._backend), task_result=result)
        task = result.task
        args = [TaskContext(task_result=result), *result.args] if task.takes_context else result.args
        try:
            if inspect.iscoroutinefunction(task.func):
                value = self._call_on_loop(lease, lambda: task.acall(*args, **result.kwargs))
            else:
                value = task.call(*args, **result.kwargs)
            if job._needs_workflow:  # the task has caught it
                raise job._needs_workflow
            if lease.cause is Cause.CANCELLED:  # before Django announces a success
                raise JobCancelledError(lease.cause.value)
        except BaseException as error:
            if isinstance(error, Ended) or (lease.cause and isinstance(error, asyncio.CancelledError)):
                raise
            if job._needs_workflow or is_held(error):
                raise
            if _is_unknown_argument(error, task.func, args, result.kwargs):
                raise NotDeployed(f"in this worker, {task.module_path} lacks a parameter: {error}", _FAIL) from None
            text = describe(
                error, self._backend._client._field_options.mask, f"{type(error).__module__}.{type(error).__qualname__}"
            )
            if result.attempts < self._backend._max_attempts and not isinstance(error, PermanentError):
                raise Ended(Ending(b"-NAK " + text, error=error)) from None
            self._finish(result, status=TaskResultStatus.FAILED, errors=[_error(text.decode())])
            raise Ended(Ending(b"+TERM " + text, error=error)) from None
        return self._succeed(job, result, value)

    def _succeed(self, job: Job, result: Any, value: Any) -> Any:
        """Announce the success of a task that has returned, and return its value as JSON."""
        try:
            value = normalize_json(value)
        except Exception as error:
            cause = f"it is not JSON: {self._backend._client._field_options.mask(message_of(error))}"
            raise Ended(succeeded(job, not_stored(cause))) from None
        finally:
            self._finish(result, status=TaskResultStatus.SUCCESSFUL, _return_value=value)
        return value

    def _call_on_loop(self, lease: Lease, function: Callable[[], Any]) -> Any:
        """Run a coroutine on the loop of the process. Its calls of the ORM come back to this thread."""
        guard = self.engine.guard

        async def run() -> Any:
            if not guard.enter(lease):
                raise Ended(Ending(RETURN))
            try:
                if lease.cause:
                    raise asyncio.CancelledError
                return await function()
            finally:
                await guard.leave(lease)

        # asgiref has no parameter for the loop. It uses the one on whose behalf this thread runs, or else a new one.
        state = vars(SyncToAsync.threadlocal)
        state.update(main_event_loop=guard.loop, main_event_loop_pid=os.getpid())
        try:
            guard.expect(lease)
            return async_to_sync(run)()
        finally:
            state.clear()

    def _finish(self, result: Any, **fields: object) -> None:
        for name, value in {"finished_at": timezone.now(), **fields}.items():
            object.__setattr__(result, name, value)
        task_finished.send_robust(type(self._backend), task_result=result)  # a receiver's error must not repeat the task


def _is_unknown_argument(error: BaseException, function: Any, args: list[Any], kwargs: dict[str, Any]) -> bool:
    """Report whether a call has failed on a surplus argument. Only a call can tell, since a decorator may consume it."""
    if type(error) is not TypeError or not any(f"{function.__name__}() {t}" in str(error) for t in ("got an", "takes")):
        return False
    try:
        _codec.signature_of(function).bind_partial(*args, **kwargs)
    except TypeError:
        return True
    return False
