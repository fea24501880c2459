"""Stores Django's tasks as jobs, and reads their results."""

import dataclasses
import functools
import inspect
import json
import math
import re
import uuid
from datetime import datetime
from typing import Any

from django.db import DEFAULT_DB_ALIAS, connections, transaction
from django.tasks import Task, TaskResult, TaskResultStatus
from django.tasks.backends.base import BaseTaskBackend
from django.tasks.base import TaskError
from django.tasks.exceptions import InvalidTaskBackend, TaskResultDoesNotExist
from django.tasks.signals import task_enqueued
from django.utils import timezone
from django.utils.module_loading import import_string

from .. import _task
from .._client import Holdfast, Queue
from .._handle import Info, Omitted, to_info
from .._options import to_headers
from .._transport._wire import queue_for
from ..errors import InvalidError, NoQueueError, ResultLostError, UnknownJobError
from ._limits import check_limits
from ._unsent import Enqueue, Unsent

_CLIENT_OPTIONS = tuple(inspect.signature(Holdfast).parameters)
_JOB_OPTIONS = ("max_attempts", "backoff", "timeout")
_OPTIONS = (*_CLIENT_OPTIONS, *_JOB_OPTIONS, "database", "outbox", "queue_prefix", "on_start", "on_stop")
_STATUS = {"running": "RUNNING", "done": "SUCCESSFUL", "dead": "FAILED", "cancelled": "FAILED"}

_clients: dict[str, Holdfast] = {}  # Django makes a backend for each thread


def stored(args: list[Any], kwargs: dict[str, Any], priority: int = 0, run_after: datetime | None = None) -> Any:
    """The members of a job's payload."""


class HoldfastBackend(BaseTaskBackend):  # type: ignore[misc]
    """Its OPTIONS are the arguments of `Holdfast`, and `max_attempts`, `backoff`, `timeout`, `database` and `outbox`.

    `on_start` and `on_stop` are the hooks of its workers. `queue_prefix` precedes the name of each job queue.
    """

    supports_defer = supports_async_task = supports_get_result = supports_priority = True

    def __init__(self, alias: str, params: dict[str, Any]) -> None:
        super().__init__(alias, params)
        if unknown := self.options.keys() - _OPTIONS:
            raise InvalidTaskBackend(f"TASKS[{alias!r}] has the unknown option {min(unknown)}; use {', '.join(_OPTIONS)}")
        self._max_attempts = self.options.get("max_attempts", 1)
        self._database = self.options.get("database", DEFAULT_DB_ALIAS)
        self._job_options = {name: self.options.get(name) for name in _JOB_OPTIONS}
        try:
            to_headers(self._job_options)
            if type(self._max_attempts) is not int or not 1 <= self._max_attempts <= 10000:
                raise InvalidError(f"max_attempts must be 1 to 10000, not {self._max_attempts!r}")
            if self.options.get("outbox") and connections[self._database].vendor != "postgresql":
                raise InvalidError(f"outbox needs PostgreSQL, which the database {self._database!r} is not")
        except InvalidError as error:
            raise InvalidTaskBackend(f"TASKS[{alias!r}]: {error}") from None
        if self._max_attempts == 1:
            del self._job_options["max_attempts"]  # the server still retries the task of a worker that has died
        settings = {name: self.options[name] for name in _CLIENT_OPTIONS if name in self.options}
        self._client = _clients.setdefault(repr(settings), Holdfast(**settings))
        self._unsent = Unsent(alias, self._database, self._send)

    def enqueue(self, task: Any, args: Any, kwargs: Any) -> Any:
        """Store a job. In a transaction, that happens only if it commits."""
        self.validate_task(task)
        row_id = uuid.uuid4()
        result = self._result(task, f"{task.queue_name}:{row_id.hex}", args, kwargs, enqueued_at=timezone.now())
        run_after = task.run_after
        if run_after and timezone.is_naive(run_after):
            run_after = timezone.make_aware(run_after)
        due, now = run_after and run_after.isoformat(), result.enqueued_at.isoformat()
        labels = getattr(task, "labels", None)
        enqueue = Enqueue(
            row_id.hex, task.queue_name, task.module_path, result.args, result.kwargs, int(task.priority), due, now, labels
        )
        announce = functools.partial(task_enqueued.send, type(self), task_result=result)
        if not connections[self._database].in_atomic_block:
            self._send(enqueue)
            announce()
            return result
        call = self._call(enqueue)
        check_limits(call)  # a task that the server would reject fails before the commit
        if self.options.get("outbox"):
            row = call.outbox_row()
            with connections[self._database].cursor() as cursor:
                cursor.execute(
                    "INSERT INTO holdfast_outbox (id, subject, headers, payload_text) VALUES (%s, %s, %s::jsonb, %s)",
                    [row_id, row["subject"], row["headers"], row["payload_text"]],
                )
        else:
            self._unsent.add(enqueue)
        transaction.on_commit(announce, self._database)
        return result

    def _call(self, enqueue: Enqueue) -> _task.Call[Any]:
        run_after = datetime.fromisoformat(enqueue.run_after) if enqueue.run_after else None
        return (
            _declare(self._queue(enqueue.queue), enqueue.path)
            .using(
                id=f"{enqueue.queue}:{enqueue.row_id}",
                priority=_priority(enqueue.priority),
                at=run_after,
                labels=enqueue.labels,
                **self._job_options,
            )
            .call(args=enqueue.args, kwargs=enqueue.kwargs, priority=enqueue.priority, run_after=run_after)
        )

    def _send(self, enqueue: Enqueue) -> None:
        self._queue(enqueue.queue).enqueue_many([self._call(enqueue)])

    def get_result(self, result_id: str) -> Any:
        queue_name, _, row_id = str(result_id).rpartition(":")
        if not re.fullmatch(r"[0-9a-f]{32}", row_id) or not queue_name or (self.queues and queue_name not in self.queues):
            raise TaskResultDoesNotExist(result_id)
        info = self._job_info(queue_name, result_id)
        if not info:
            info = self._row_info(row_id) if self.options.get("outbox") else self._unsent_info(row_id)
            info = info or self._job_info(queue_name, result_id)  # its row may have just become a job
        if not info:
            raise TaskResultDoesNotExist(result_id)
        status = TaskResultStatus(_STATUS.get(info.state, "READY"))
        payload = {} if isinstance(info.args, Omitted) else info.args or {}
        run_after = payload.get("run_after") and datetime.fromisoformat(payload["run_after"])
        errors = info.errors or ([info.reason or info.state] if status == TaskResultStatus.FAILED else [])
        result = self._result(
            self._find_task(info.subject, queue_name, payload.get("priority", 0), run_after),
            result_id,
            payload.get("args", []),
            payload.get("kwargs", {}),
            status=status,
            enqueued_at=info.published,
            started_at=info.started,
            last_attempted_at=info.started,
            finished_at=info.ended,
            errors=[_error(text) for text in errors],
            worker_ids=[info.worker or ""] * info.attempts,
        )
        if isinstance(info.args, Omitted):
            object.__setattr__(result, "args", info.args)
            object.__setattr__(result, "kwargs", info.args)
        value = info.result
        if info.result_error is not None:
            value = ResultLostError(f"the task has succeeded, but its return value was not stored: {info.result_error}")
        object.__setattr__(result, "_return_value", value)
        return result

    def _job_info(self, queue_name: str, result_id: str) -> Info | None:
        try:
            return self._queue(queue_name).handle(result_id).info()
        except UnknownJobError, NoQueueError:
            return None

    def _unsent_info(self, row_id: str) -> Info | None:
        if not (enqueue := self._unsent.find(row_id)):
            return None
        info = to_info({"seq": 0, "subject": f"unsent.{enqueue.path}", "state": "ready"})
        return dataclasses.replace(info, args=enqueue._asdict(), published=datetime.fromisoformat(enqueue.enqueued_at))

    def _row_info(self, row_id: str) -> Info | None:
        with connections[self._database].cursor() as cursor:
            query = "SELECT subject, payload_text, created_at, error FROM holdfast_outbox WHERE id = %s"
            cursor.execute(query, [uuid.UUID(row_id)])
            if not (row := cursor.fetchone()):
                return None
        subject, payload, created, error = row
        info = to_info({"seq": 0, "subject": subject, "state": "dead" if error else "ready", "reason": error})
        return dataclasses.replace(info, args=json.loads(payload), published=created)

    def _queue(self, name: str) -> Queue:
        return self._client.queue(queue_for(self.options.get("queue_prefix", "") + name))

    def _find_task(self, subject: str, queue_name: str, priority: int, run_after: datetime | None) -> Any:
        """Return the task of a job, or raise ImportError."""
        if not isinstance(task := import_string(path := subject.partition(".")[2]), Task):
            raise ImportError(f"{path} is not a task")
        return task.using(backend=self.alias, queue_name=queue_name, priority=priority, run_after=run_after)

    def _result(self, task: Any, result_id: str, args: Any, kwargs: Any, **fields: Any) -> Any:
        times = dict.fromkeys(["enqueued_at", "started_at", "last_attempted_at", "finished_at"])
        fields = {"status": TaskResultStatus.READY, "errors": [], "worker_ids": [], **times, **fields}
        return HoldfastTaskResult(task=task, id=result_id, args=args, kwargs=kwargs, backend=self.alias, **fields)


class HoldfastTaskResult(TaskResult):  # type: ignore[misc]
    """Its `return_value` raises an error if that was not stored. `refresh` copies the error like a value."""

    @property
    def return_value(self) -> Any:
        if isinstance(value := super().return_value, ResultLostError):
            raise value
        return value


@functools.cache
def _declare(queue: Queue, name: str) -> _task.Task[..., Any]:
    return queue.declare(name)(stored)


def _priority(priority: int) -> int:
    """Map -100 to 100 onto 0 to 9, so that only Django's default becomes the server's."""
    return 4 + (math.ceil(priority / 20) if priority > 0 else math.floor(priority / 25))


def _error(text: str) -> Any:
    path = re.match(r"\w+(\.[\w<>]+)+(?=:)", text)  # a lost worker or a cancel has no exception
    return TaskError(exception_class_path=path[0] if path else "holdfast_mq.errors.JobFailedError", traceback=text)
