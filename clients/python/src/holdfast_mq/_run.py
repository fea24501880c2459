"""Runs a handler, and turns the way it ends into a reply. Workers and the test client share it."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
from collections.abc import Callable
from typing import Any, NamedTuple

from . import _codec, _io
from ._children import Children
from ._failures import describe, follows_failed_step, is_permanent
from ._job import Job
from ._journal_link import FAILURE, JOURNAL, JournalLink, Released
from ._leases import RETURN, Cause
from ._wire import duration, or_now
from ._workflow_run import WorkflowRun
from .errors import Interrupted, InvalidError, PermanentError, RetryAfter, Snooze


class Ending(NamedTuple):
    body: bytes
    headers: bytes = b""
    error: BaseException | None = None
    """Set if the attempt has failed."""


class Ended(Exception):
    """Raised by the handler of a framework that has its own rules for failures."""

    def __init__(self, ending: Ending) -> None:
        self.ending = ending


class NotDeployed(PermanentError):
    """This process lacks a job's task or one of its parameters. A worker puts the job off, and later sends `last_reply`."""

    def __init__(self, message: str, last_reply: str = "-NAK UnknownArgument") -> None:
        super().__init__(message)
        self.last_reply = last_reply


_DONE = Ending(b"+ACK")
_RETURNED = Ending(RETURN)


def run(job: Job) -> Ending:
    """Run a `def` handler in this thread."""
    try:
        try:
            if job.task.queue._middleware:
                body = b"+ACK"  # if middleware suppresses the handler's exception
                with _middleware(job):
                    body = _ack(job, _call(job))
            else:
                body = _ack(job, _call(job))
        finally:
            if job._steps and not job.stopped:
                _io.call(job._steps.settle())
    except BaseException as error:
        return _failed(job, error)
    return _DONE if body == b"+ACK" else Ending(body)


async def arun(job: Job) -> Ending:
    """Run an `async def` handler in this task."""
    try:
        try:
            body = b"+ACK"
            with _middleware(job):
                body = _ack(job, await _call(job))
        finally:
            if job._steps and not job.stopped:  # after one step of a gather has failed, the others are still saved
                await _io.acall(job._steps.settle())
    except BaseException as error:
        return _failed(job, error)
    return Ending(body)


def _middleware(job: Job) -> contextlib.ExitStack:
    with contextlib.ExitStack() as stack:
        for middleware in job.task.queue._middleware:
            stack.enter_context(middleware.run(job))
        return stack.pop_all()


def _call(job: Job) -> Any:
    signature = job.task._signature
    if job._lease.cause:
        job.check()
    try:
        arguments = signature.decode(job._lease.payload)
    except _codec.UnknownArgument as error:
        raise NotDeployed(f"invalid arguments for {job.task.name}: {error.name}: no such parameter in this worker") from None
    except ValueError as error:
        raise PermanentError(f"invalid arguments for {job.task.name}: {error}") from None
    if job.task._is_workflow or FAILURE in (headers := job._lease.headers) or JOURNAL in headers:
        handler = functools.partial(signature.function, *[job] * signature.takes_job, **arguments)
        return (_acall_with_journal if signature.is_async else _call_with_journal)(job, handler)
    return signature.function(job, **arguments) if signature.takes_job else signature.function(**arguments)


def _call_with_journal(job: Job, handler: Callable[[], Any]) -> Any:
    workflow = _io.call(_load_journals(job))
    return workflow.run(handler) if workflow else handler()


async def _acall_with_journal(job: Job, handler: Callable[[], Any]) -> Any:
    workflow = await _load_journals(job)
    return await (workflow.arun(handler) if workflow else handler())


async def _load_journals(job: Job) -> WorkflowRun | None:
    """Read the job's own journal, and that of the job whose failure it handles."""
    task, lease = job.task, job._lease
    link = JournalLink(lease, job._channel, task.queue._endpoint)
    if FAILURE in job.headers:
        job.failure = await link.load_failure()
    if task._is_workflow:
        await link.load()
        job._calls = WorkflowRun(link, Children(task.queue, lease, of_workflow=True), asyncio.get_running_loop())
        return job._calls
    if JOURNAL in job.headers:
        raise NotDeployed(f"this worker has {task.name} as a task, but gets jobs of a workflow", "-NAK UnknownTask")
    return None


def _ack(job: Job, result: object) -> bytes:
    if result is None or (job._steps and job._steps.suspended):
        return b"+ACK"
    if job.task._signature.discard_result and not inspect.iscoroutine(result):
        return b"+ACK"
    try:
        return b"+ACK " + job.task._signature.encode_result(result)
    except ValueError as error:
        if inspect.iscoroutine(result):
            result.close()
            raise PermanentError("the handler returned a coroutine; await it in an `async def` handler") from None
        cause = f"the handler succeeded, but its result is not JSON that restores it: {error}"
        raise PermanentError(f"{cause}; if nobody reads it, give the task discard_result=True") from None


def _failed(job: Job, error: BaseException) -> Ending:
    if isinstance(error, Ended):
        return error.ending
    stack = error.__traceback__
    while stack and stack.tb_frame.f_globals is globals():  # so that the stack starts at the handler
        stack = stack.tb_next
    BaseException.with_traceback(error, stack)  # an assignment fails for a frozen dataclass
    cause = job._lease.cause
    suspended = isinstance(error, Released) or (job._steps and job._steps.suspended)
    if suspended or cause in (Cause.SHUTDOWN, Cause.NOT_RENEWED, Cause.BLOCKED):
        return _RETURNED  # a suspended job's outcome is not sent
    if cause:
        if isinstance(error, Interrupted | asyncio.CancelledError):
            stopped = TimeoutError(cause.value) if cause is Cause.TIMEOUT else Interrupted(cause.value)
            error = stopped.with_traceback(error.__traceback__)
        return Ending(b"-NAK " + describe(error), error=None if cause is Cause.CANCELLED else error)
    try:
        if isinstance(error, Snooze):
            return Ending(f"+SNOOZE {duration(or_now(error.delay))}".encode())
        headers = f"Holdfast-Retry-After: {duration(or_now(error.delay))}\r\n" if isinstance(error, RetryAfter) else ""
    except InvalidError as invalid:
        error, headers = invalid, ""
    permanent = is_permanent(error) or follows_failed_step(error)
    return Ending((b"+TERM " if permanent else b"-NAK ") + describe(error), headers.encode(), error)
