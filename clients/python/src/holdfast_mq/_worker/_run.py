"""Runs a handler, and turns the way it ends into a reply. Workers and the test client share it."""

import asyncio
import contextlib
import functools
import inspect
from collections.abc import Callable
from typing import Any, NamedTuple

from .. import _codec
from .._journal_link import Released
from .._runtime import _io
from .._transport._endings import (
    CAN_TRUNCATE,
    HELD,
    NO_FAILURE_JOB,
    SMALL_RESULT,
    TRUNCATED,
    Unreadable,
    describe_lost_result,
)
from .._transport._lease import RETURN, Cause
from .._transport._output_buffer import OutputBuffer
from .._transport._results import NOT_STORED, not_stored
from .._transport._wire import duration, or_now
from .._workflow._calls import fields_header
from .._workflow._children import Children
from .._workflow._failures import describe, follows_failed_step, follows_lost_result, is_permanent, message_of
from .._workflow._holds import ahold, hold
from .._workflow._journal_link import FAILURE, JOURNAL, JournalLink
from .._workflow._retries import delay_of, is_held
from .._workflow._workflow_run import WorkflowRun
from ..errors import Interrupted, InvalidError, PermanentError, Snooze
from . import _loop
from ._handler import Run, current_run


class Ending(NamedTuple):
    body: bytes
    headers: bytes = b""
    error: BaseException | None = None
    """Set if the attempt has failed, or the job is `Unreadable`."""

    @property
    def size(self) -> int:
        return len(self.body) + len(self.headers)


class Ended(Exception):
    """Raised by the handler of a framework that has its own rules for failures."""

    def __init__(self, ending: Ending) -> None:
        self.ending = ending


class NotDeployed(PermanentError):
    """This process lacks a job's task or one of its parameters. A worker puts the job off, and later sends `last_reply`."""

    def __init__(self, message: str, last_reply: str = "-NAK UnknownArgument") -> None:
        super().__init__(message)
        self.last_reply = last_reply


PUT_OFF = b"+SNOOZE 15s"
PUT_OFF_FOR_WORKFLOW = b"+SNOOZE 1h"  # each run repeats the code before the first durable call
_DONE = Ending(b"+ACK")
_RETURNED = Ending(RETURN)


def run(job: Run) -> Ending:
    """Run a `def` handler in this thread."""
    outer = current_run.set(job)
    ending = _run_handler(job)
    current_run.reset(outer)
    if error := ending.error:
        hold(job._channel, job._lease, error)
    if buffer := _excess_output(job, ending):
        _io.call(buffer.make_room(ending.size))
    return _with_output(job, ending)


async def arun(job: Run) -> Ending:
    """Run an `async def` handler in this task."""
    outer = current_run.get()
    current_run.set(job)
    ending = await _arun_handler(job)
    if current_run.get() is job:  # the garbage collector closes an abandoned coroutine in any context
        current_run.set(outer)
    if error := ending.error:
        with contextlib.suppress(asyncio.CancelledError):  # the outcome stands
            await ahold(job._channel, job._lease, error)
    if buffer := _excess_output(job, ending):
        with contextlib.suppress(asyncio.CancelledError):  # the outcome stands, and the lines become a gap
            await _io.acall(buffer.make_room(ending.size))
    return _with_output(job, ending)


def _excess_output(job: Run, ending: Ending) -> OutputBuffer | None:
    """Take no more lines, and return their buffer if the outcome cannot carry them."""
    job._over = True
    if not (buffer := job._lease.output):
        return None
    buffer.closed = True
    return None if buffer.fits(ending.size) else buffer


def _with_output(job: Run, ending: Ending) -> Ending:
    buffer = job._lease.output
    return ending._replace(headers=ending.headers + buffer.finish(ending.size)) if buffer else ending


def _run_handler(job: Run) -> Ending:
    try:
        if job.task.queue._middleware:
            result = b""  # if middleware suppresses the handler's exception
            with _middleware(job):
                result = _encode_result(job, _call(job))
        else:
            result = _encode_result(job, _call(job))
    except BaseException as error:
        return _put_off_for_workflow(job) or _failed(job, error)
    return _put_off_for_workflow(job) or succeeded(job, result)


async def _arun_handler(job: Run) -> Ending:
    job._root = asyncio.current_task()
    try:
        result = b""
        with _middleware(job):
            result = _encode_result(job, await _call(job))
    except BaseException as error:
        return _put_off_for_workflow(job) or _failed(job, error)
    finally:
        job._root = None
    return _put_off_for_workflow(job) or succeeded(job, result)


def _put_off_for_workflow(job: Run) -> Ending | None:
    if (error := job._needs_workflow) is None:
        return None
    return Ending(PUT_OFF_FOR_WORKFLOW, error.header(job.task.queue._field_options.mask), error)


def _middleware(job: Run) -> contextlib.ExitStack:
    with contextlib.ExitStack() as stack:
        for middleware in job.task.queue._middleware:
            stack.enter_context(middleware.run(job))
        return stack.pop_all()


def _call(job: Run) -> Any:
    signature = job.task._signature
    if cause := job._lease.cause:
        raise Interrupted(cause.value)
    if (job.task._is_workflow or JOURNAL in job._lease.headers) and (mismatch := _mismatch(job)):
        raise Unreadable(mismatch)
    try:
        arguments = signature.decode(job._lease.payload)
    except Exception as error:
        unknown = f"{error.name}: no such parameter in this worker" if isinstance(error, _codec.UnknownArgument) else ""
        problem = f"invalid arguments for {job.task.name}: {unknown or message_of(error)}"
        if job._has_entries:
            raise Unreadable(problem) from None
        if unknown:
            raise NotDeployed(problem) from None
        if isinstance(error, ValueError):
            raise PermanentError(problem) from None
        raise
    if job.task._is_workflow or FAILURE in job._lease.headers:
        handler = functools.partial(signature.function, *[job] * signature.takes_job, **arguments)
        return (_acall_with_journal if signature.is_async else _call_with_journal)(job, handler)
    return signature.function(job, **arguments) if signature.takes_job else signature.function(**arguments)


def _mismatch(job: Run) -> str | None:
    """Return why this handler must not run a workflow's job."""
    task, options = job.task, job.task._workflow_options
    if not task._is_workflow:
        return f"this worker has {task.name} as a task, but gets jobs of a workflow"
    if job.version > (version := options.version or 0):
        return f"the job has version {job.version}, and this code has version {version}"
    return None


def _call_with_journal(job: Run, handler: Callable[[], Any]) -> Any:
    workflow = _io.call(_load_journals(job))
    return workflow.run(handler) if workflow else handler()


async def _acall_with_journal(job: Run, handler: Callable[[], Any]) -> Any:
    workflow = await _load_journals(job)
    return await (workflow.arun(handler) if workflow else handler())


async def _load_journals(job: Run) -> WorkflowRun | None:
    """Read the job's own journal, and that of the job whose failure it handles."""
    task, lease = job.task, job._lease
    link = JournalLink(lease, job._channel, task.queue._endpoint, task)
    if FAILURE in job.headers:
        job.failure = await link.load_failure()
    if task._is_workflow:
        await link.load()
        job._link = link
        children = Children(task.queue, lease)
        job._calls = WorkflowRun(link, children, asyncio.get_running_loop(), _loop.adopt)
        return job._calls
    return None


def succeeded(job: Run, result: bytes) -> Ending:
    """Return the outcome of a handler that has returned, also if its result cannot be stored."""
    headers = CAN_TRUNCATE if len(result) > SMALL_RESULT else b""
    if result.startswith(NOT_STORED):
        job.task._warn_once("result", f"job {job.seq} {describe_lost_result(result)}")
        headers = TRUNCATED
    if job._link:
        return Ending(job._link.done(result), headers)
    return Ending(b"+ACK " + result, headers) if result else _DONE


def _encode_result(job: Run, result: object) -> bytes:
    if inspect.iscoroutine(result):
        result.close()
        raise PermanentError("the handler returned a coroutine; await it in an `async def` handler")
    if result is None or job.task._signature.discard_result:
        return b""
    try:
        return job.task.queue._endpoint.storable(job.task._signature.encode_result(result))
    except Exception as error:
        return not_stored(f"it is not JSON that restores it: {job.task.queue._field_options.mask(message_of(error))}")


def _failed(job: Run, error: BaseException) -> Ending:
    if isinstance(error, Ended):
        return error.ending
    stack = error.__traceback__
    while stack and stack.tb_frame.f_globals is globals():  # so that the stack starts at the handler
        stack = stack.tb_next
    BaseException.with_traceback(error, stack)  # an assignment fails for a frozen dataclass
    cause, mask = job._lease.cause, job.task.queue._field_options.mask
    if isinstance(error, Released) or cause in (Cause.SHUTDOWN, Cause.NOT_RENEWED, Cause.BLOCKED):
        return _RETURNED  # a suspended job's outcome is not sent
    if cause:
        if isinstance(error, Interrupted | asyncio.CancelledError):
            text = cause.value + job._lease.timeout_detail
            stopped = TimeoutError(text) if cause is Cause.TIMEOUT else Interrupted(text)
            error = stopped.with_traceback(error.__traceback__)
        return Ending(b"-NAK " + describe(error, mask), error=None if cause is Cause.CANCELLED else error)
    if isinstance(error, Unreadable):
        return Ending(PUT_OFF, error.header(mask), error)
    try:
        if isinstance(error, Snooze):
            return Ending(f"+SNOOZE {duration(or_now(error.delay))}".encode())
        delay = delay_of(error)
        headers = "" if delay is None else f"Holdfast-Retry-After: {duration(delay)}\r\n"
    except InvalidError as invalid:
        error, headers = invalid, ""
    permanent = is_permanent(error) or follows_failed_step(error)
    marks = fields_header(error, job.task._error_fields)
    if is_held(error):
        marks += HELD
    elif follows_lost_result(error):
        permanent, marks = True, marks + NO_FAILURE_JOB
    return Ending((b"+TERM " if permanent else b"-NAK ") + describe(error, mask), headers.encode() + marks, error)
