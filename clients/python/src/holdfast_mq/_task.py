"""Tasks, and their calls with arguments."""

import copy
import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Generic, ParamSpec, TypeVar, Unpack

from . import _codec
from ._codec._changes import Guard
from ._codec._signature import Signature
from ._handle import ANY_TENANT, Handle, UniqueHandle, reference
from ._job import Job
from ._options import Options, to_headers
from ._runtime import _io
from ._transport._endpoint import NO_TENANT
from ._transport._labels import check_labels
from ._transport._wire import check_token
from ._worker._handler import DECLARED_HEADERS, Handler
from .errors import InvalidError
lazy from ._client import Queue

P = ParamSpec("P")
R_co = TypeVar("R_co", covariant=True)

HAS_FAILURE_TASK = {"X-Holdfast-Failure-Task": "true"}  # for a job that ends before any worker has declared that task


def _takes_job(function: Callable[..., Any]) -> bool:
    parameter = next(iter(_codec.signature_of(function).parameters.values()), None)
    if parameter is None:
        return False
    if parameter.annotation is parameter.empty:
        return parameter.name == "job"
    try:
        return _codec.resolve(parameter.annotation, function, {"Job": Job}) is Job
    except NameError:
        return False


class Task(Handler, Generic[P, R_co]):  # noqa: UP046 (the variance is part of the API)
    """A kind of job, with the parameters `P` and the result `R_co`. The decorators of `Queue` make one."""

    queue: Queue
    _job_class = Job

    def __init__(
        self, queue: Queue, name: str, function: Callable[..., Any], options: Mapping[str, Any], discard_result: bool = False
    ) -> None:
        for token in name.split("."):
            check_token(f"each part of the task name {name!r}", token)
        check_token("a task name", name.replace(".", "_"))
        self.queue, self.name = queue, name
        self.function = function
        """The undecorated function."""
        self.__doc__ = function.__doc__
        guard = Guard(f"the task {name} of {queue.name}", queue._is_strict)
        self._signature = Signature(function, discard_result, guard, _takes_job(function))
        self._options, self._headers = options, to_headers(options)
        self._warned: set[str] = set()

    def __repr__(self) -> str:
        return f"<Task {self.queue.name} {self.name}>"

    def using(self, **options: Unpack[Options]) -> Task[P, R_co]:
        """Return this task with other options: `ship.using(priority="high").enqueue(17)`."""
        task = copy.copy(self)
        replaced = {"delay": None, "at": None} if options.get("delay") is not None or options.get("at") else {}
        task._options = {**self._options, **replaced, **options}
        if (labels := options.get("labels")) is not None:  # the copy keeps later changes of the mapping out
            task._options["labels"] = {**(self._options.get("labels") or {}), **check_labels(labels)}
        task._headers = to_headers(task._options, self._signature.guard)
        return task

    def enqueue(self, /, *args: P.args, **kwargs: P.kwargs) -> Handle[R_co]:
        """Store a job, and return when it is durable. It is stored once, also if that takes retries."""
        return self.queue.enqueue_many([self.call(*args, **kwargs)])[0]

    async def aenqueue(self, /, *args: P.args, **kwargs: P.kwargs) -> Handle[R_co]:
        """Like `enqueue`, for asyncio. If it is cancelled, the job may be stored."""
        return (await self.queue.aenqueue_many([self.call(*args, **kwargs)]))[0]

    def call(self, /, *args: P.args, **kwargs: P.kwargs) -> Call[R_co]:
        """Describe a job without storing it, for `Queue.enqueue_many`, `fan_out`, `schedule` or `Job.map`."""
        try:
            headers = self._headers | HAS_FAILURE_TASK if self._on_failure else dict(self._headers)
            return Call(self, headers, *self._signature.encode(args, kwargs))
        except ValueError as error:
            misplaced = (kwargs.keys() & Options.__annotations__.keys()) - self._signature._signature.parameters.keys()
            hint = f"; a job's options go into .using({min(misplaced)}=...)" if misplaced else ""
            raise InvalidError(f"invalid arguments for {self.name}: {error}{hint}") from None

    def handle(
        self,
        job: str | None = None,
        *,
        id: str | int | None = None,
        seq: int | None = None,
        unique: str | None = None,
        tenant: str | None = ANY_TENANT,
    ) -> Handle[R_co]:
        """Return the handle of a job of this task, by its ID or its sequence. See `Queue.handle`.

        With `unique`, it is the waiting or running job that has this unique name or debounce at the handle's first use.
        """
        read, guard = self._signature.read_result, self._signature.guard
        if tenant in (ANY_TENANT, None, "") and "tenant" in self._options:
            tenant = self._options["tenant"]
        if unique is None:
            return Handle(self.queue, read, reference(job, id, seq), tenant, guard=guard)
        if (job, id, seq) != (None, None, None):
            raise InvalidError("name the job by only one of id, seq and unique")
        return UniqueHandle(self.queue, read, guard, self.name, str(unique), tenant)


def check_failure_task(task: Task[..., Any], other: object) -> None:
    if not isinstance(other, Task) or other.queue.name != task.queue.name or other.name == task.name:
        raise InvalidError(f"on_failure must be another task of the queue {task.queue.name}, not {other!r}")
    if not other._signature.accepts_arguments_of(task._signature):
        raise InvalidError(f"{other.name} gets the arguments of {task.name}, so it needs the same parameters and defaults")
    if other._headers.keys() - DECLARED_HEADERS:
        _io.warn_once(f"as a failure task, {other.name} uses only its options max_attempts, backoff, timeout and priority")


@dataclass(frozen=True)
class Call(Generic[R_co]):  # noqa: UP046 (the variance is part of the API)
    """A job that is not stored yet. `Task.call` makes one."""

    task: Task[..., R_co]
    headers: dict[str, str]
    """The job's headers, which middleware may change."""
    payload: bytes
    """The arguments as JSON."""
    _problem: str = field(default="", repr=False)
    """Why no new job may have these arguments. `Task.call` does not raise it, because each replay of a map calls that."""

    def outbox_row(self) -> dict[str, str]:
        """Return the columns `subject`, `headers` (JSON text) and `payload_text` for an INSERT into the outbox table."""
        self._check_new()
        queue = self.task.queue
        with queue._enqueueing(self) as call:
            endpoint = queue._endpoint
            subject, headers = _io.call(endpoint.route(call.task.name, call.headers))
            if endpoint.tenant_token is None and "." in call.task.name and not queue._client._stand_in:
                headers = headers | NO_TENANT
            to_headers({"headers": headers})
        payload = queue._endpoint.storable(self.payload)
        return {"subject": subject, "headers": json.dumps(headers), "payload_text": payload.decode()}

    @property
    def _read_result(self) -> _codec.Reader:
        return self.task._signature.read_result

    def _check_new(self) -> None:
        if self._problem:
            raise InvalidError(f"invalid arguments for {self.task.name}: {self._problem}")

    def _with(self, headers: dict[str, str]) -> Call[R_co]:
        return replace(self, headers=self.headers | headers)

    def _member(self, batch: str, position: int, headers: dict[str, str]) -> Call[R_co]:
        batches = ",".join(filter(None, [batch, self.headers.get("Holdfast-Batch")]))
        member = {**self.headers, **headers, "Holdfast-Batch": batches, "Holdfast-Position": str(position)}
        return replace(self, headers=member, _problem="")  # a batch is checked before it begins
