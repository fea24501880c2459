"""Reports how each task ends. Celery tells a broker only whether to keep the message, and may do so before the task runs."""

import functools
import sys
from typing import Any

from celery.exceptions import Ignore, Reject, Retry, Terminated, TimeLimitExceeded, WorkerLostError
from celery.worker import state
from kombu.exceptions import DecodeError
from kombu.transport import base

from .._runtime._secrets import Mask
from .._workflow._failures import describe
from . import _retries
from ._sources import CANCELLED_OUTCOME, JobReceipt, Receipt

_REPLACED = b"X-Holdfast-Outcome: replaced\r\n"


class Message(base.Message):  # type: ignore[misc]
    """The first outcome that its receipt gets is the one that counts."""

    receipt: Receipt
    mask: Mask
    observed = False
    """Set if its request reports the outcome, in place of the acknowledgement."""

    def on_ack(self) -> None:
        if self.observed:
            return
        if isinstance(error := sys.exc_info()[1], DecodeError):
            self.receipt.finish(b"+TERM " + describe(error, self.mask))
        else:
            self.receipt.finish(b"+ACK", CANCELLED_OUTCOME if str(self.headers.get("id")) in state.revoked else b"")

    def on_reject(self, requeue: bool) -> None:
        error = sys.exc_info()[1]  # Celery rejects a message that it cannot run while it handles the cause
        cause = describe(error, self.mask) if error else b"the worker has rejected the task"
        if isinstance(error, KeyError) and error.args == (self.headers.get("task"),):
            cause = f"NotRegistered: the worker has no task {error}; import it there, and redrive the job".encode()
        if not self.observed:
            self.receipt.finish((b"-NAK " if requeue else b"+TERM ") + cause)


def observe(request: Any, **_: object) -> None:
    """Extend a request that a worker has received. Celery's other signals are sent in the processes of the pool."""
    if isinstance(getattr(request.message, "receipt", None), JobReceipt):
        request.__class__ = _observed(request.__class__)
        request.request_dict["properties"][_retries.PROPERTY] = request.message.receipt.place(
            acks_late=request.task.acks_late
        )


def report_internal_error(task_id: str, exception: BaseException, **_: object) -> None:
    """A pool without processes forgets a task whose failure cannot be stored, which would then keep its lease for ever."""
    request = state.requests.get(task_id)
    if request and request.time_start and isinstance(request.message, Message):  # a forked copy has not started
        request.message.receipt.finish(b"+TERM " + describe(exception, request.message.mask))


@functools.lru_cache(maxsize=4096)  # each task has a class
def _observed(request_class: Any) -> Any:
    class Request(request_class):  # type: ignore[misc]
        _holdfast_events: dict[str, Any] | None = None

        def revoked(self) -> Any:
            if self.message.receipt.cancelled:
                state.revoked.add(self.id)
            return super().revoked()

        def send_event(self, type: str, **fields: Any) -> None:
            if self._holdfast_events is not None:
                self._holdfast_events[type] = fields
            super().send_event(type, **fields)

        def on_accepted(self, *args: Any, **kwargs: Any) -> None:
            self.message.observed = not self.task.acks_late and self.message.receipt.forbid_rerun()
            super().on_accepted(*args, **kwargs)

        def on_success(self, result: Any, **kwargs: Any) -> Any:
            if hasattr(
                result, "exception"
            ):  # pools without processes report sys.exit() like this, and Celery cannot read it
                return self.on_failure(result)
            if not result[0]:
                self.message.receipt.has_returned = True
                self.message.receipt.finish(b"+ACK")
            return super().on_success(result, **kwargs)

        def on_timeout(self, soft: bool, timeout: float) -> None:
            self.message.observed |= not soft
            try:
                super().on_timeout(soft, timeout)
            finally:
                if not soft:
                    self.message.receipt.finish(_timed_out(self.task, timeout))

        def on_failure(self, exc_info: Any, *args: Any, **kwargs: Any) -> Any:
            self.message.observed, self._holdfast_events = True, (events := dict[str, Any]())
            previous = _retries.failing_request.set(self._context)
            try:
                return super().on_failure(exc_info, *args, **kwargs)
            finally:
                _retries.failing_request.reset(previous)
                _report_failure(self, exc_info, events)

        def _announce_revoked(self, *args: Any, **kwargs: Any) -> None:
            self.message.observed = True
            try:
                super()._announce_revoked(*args, **kwargs)
            finally:
                self.message.receipt.finish(b"+ACK", CANCELLED_OUTCOME)

    return Request


def _timed_out(task: Any, limit: object) -> bytes:
    """Celery 5.6 also requeues such a task for the setting about failures, although it has stored its failure."""
    cause = f"TimeLimitExceeded: the task was killed at its time limit of {limit} s".encode()
    is_retried = (
        task.acks_late and task.acks_on_failure_or_timeout is not False and not getattr(task, "acks_on_timeout", True)
    )
    return (b"-NAK " if is_retried else b"+TERM ") + cause


def _is_expected(task: Any, exc_info: Any, error: BaseException) -> bool:
    """Report whether the task's `throws` lists the exception, which Celery then does not treat as an error."""
    if not task.throws or exc_info.internal or isinstance(error, Reject | WorkerLostError):
        return False
    # Celery replaces an exception that it cannot pickle, but keeps its class.
    return isinstance(error, task.throws) or issubclass(exc_info.type, task.throws)


def _report_failure(request: Any, exc_info: Any, events: dict[str, Any]) -> None:
    """Report a run that has raised an exception. Celery's events show what it has made of that."""
    finish, error = request.message.receipt.finish, exc_info.exception
    if type(error).__name__ == "ExceptionWithTraceback":
        error = error.exc
    if isinstance(error, Retry) and error.exc:
        error = error.exc
    text = describe(error, request.message.mask, stack=str(exc_info.traceback))
    if "task-retried" in events:
        finish(b"+ACK " + text, _REPLACED)
    elif "task-succeeded" in events or isinstance(error, Ignore):
        finish(b"+ACK")
    elif getattr(error, "holdfast_has_returned", False):  # only its result cannot be stored, so it must not run again
        finish(b"+ACK " + text)
    elif isinstance(error, TimeLimitExceeded) and error.args:
        finish(_timed_out(request.task, error.args[0]))
    elif request.acknowledged and not events.get("task-rejected", {}).get("requeue"):
        if _is_expected(request.task, exc_info, error):
            finish(b"+ACK " + text)
        else:
            finish(b"+TERM " + text)
    elif not isinstance(error, Terminated | SystemExit):  # a cold shutdown returns its tasks without using an attempt
        finish(b"-NAK " + text)
