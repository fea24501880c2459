"""Runs the jobs of one queue as Django's tasks."""

from __future__ import annotations

import functools
import time
from datetime import datetime
from typing import Any

from django.db import close_old_connections, reset_queries
from django.tasks import TaskContext, TaskResultStatus
from django.tasks.signals import task_finished, task_started
from django.utils import timezone
from django.utils.json import normalize_json

from .._client import Queue
from .._io import log
from .._job import Job
from .._run import Ended, Ending, describe
from .._worker import UNKNOWN_TASK_PATIENCE
from ..errors import PermanentError, Snooze
from ._backend import HoldfastBackend, _error


def prepare(backend: HoldfastBackend, queue_name: str) -> Queue:
    """Return a queue whose workers find each job's task by its module path."""
    queue = backend._queue(queue_name)

    def run(job: Job, args: list[Any], kwargs: dict[str, Any], priority: int = 0, run_after: datetime | None = None) -> Any:
        try:
            task = backend._find_task(job._lease.subject, queue_name, priority, run_after)
        except ImportError as error:
            if time.monotonic() - _first_missed(job._lease.subject) > UNKNOWN_TASK_PATIENCE:
                raise PermanentError(f"this worker has no such task: {error}") from None
            raise Snooze("15s") from None
        now, workers = timezone.now(), [backend._client._settings.worker_name()] * job.attempt
        state = {"status": TaskResultStatus.RUNNING, "started_at": now, "last_attempted_at": now, "worker_ids": workers}
        close_old_connections()
        try:
            return _attempt(backend, backend._result(task, job.id or "", args, kwargs, **state))
        finally:
            reset_queries()
            close_old_connections()

    queue._fallback = queue.declare("django")(run)
    return queue


@functools.lru_cache(maxsize=1000)
def _first_missed(subject: str) -> float:
    log.warning("this worker cannot import the task of %s; its jobs are put off for up to an hour", subject)
    return time.monotonic()


def _attempt(backend: HoldfastBackend, result: Any) -> Any:
    task_started.send_robust(type(backend), task_result=result)
    context = [TaskContext(task_result=result)] if result.task.takes_context else []
    try:
        value = normalize_json(result.task.call(*context, *result.args, **result.kwargs))
    except BaseException as error:
        text = describe(error, f"{type(error).__module__}.{type(error).__qualname__}")
        if result.attempts < backend._max_attempts and not isinstance(error, PermanentError):
            raise Ended(Ending(b"-NAK " + text, error=error)) from None
        _finish(backend, result, status=TaskResultStatus.FAILED, errors=[_error(text.decode())])
        raise Ended(Ending(b"+TERM " + text, error=error)) from None
    _finish(backend, result, status=TaskResultStatus.SUCCESSFUL, _return_value=value)
    return value


def _finish(backend: HoldfastBackend, result: Any, **fields: object) -> None:
    for name, value in {"finished_at": timezone.now(), **fields}.items():
        object.__setattr__(result, name, value)
    task_finished.send_robust(type(backend), task_result=result)  # a receiver's error must not repeat the task
