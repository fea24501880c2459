"""Classifies and describes the errors of handlers and steps."""

import traceback

from .._runtime._secrets import Mask
from ..errors import JobFailedError, PermanentError, ResultLostError, StepFailedError


def is_permanent(error: BaseException) -> bool:
    if type(error) is ExceptionGroup:  # from asyncio.TaskGroup
        return any(map(is_permanent, error.exceptions))
    return isinstance(error, PermanentError) or (isinstance(error, JobFailedError) and error._permanent)


def follows_failed_step(error: BaseException, depth: int = 20) -> bool:
    """Report whether an error is a StepFailedError, was raised from one, or is a group that has one."""
    causes = [error.__cause__, *(error.exceptions if type(error) is ExceptionGroup else ())]
    return isinstance(error, StepFailedError) or any(follows_failed_step(c, depth - 1) for c in causes if c and depth)


def follows_lost_result(error: BaseException, depth: int = 20) -> bool:
    """Like `follows_failed_step`, for a ResultLostError and for the failure of a step that has raised one."""
    if isinstance(error, ResultLostError):
        return True
    if isinstance(error, StepFailedError):
        return error.type == ResultLostError.__name__
    causes = [error.__cause__, *(error.exceptions if type(error) is ExceptionGroup else ())]
    return any(follows_lost_result(cause, depth - 1) for cause in causes if cause and depth)


def failed_steps(error: BaseException | None, depth: int = 20) -> list[str]:
    """Return the names of the failed calls that an error follows. For a PermanentError, that needs no `from`."""
    if error is None or not depth:
        return []
    if isinstance(error, StepFailedError):
        return [error.step]
    cause = error.__cause__ or (error.__context__ if isinstance(error, PermanentError) else None)
    members = error.exceptions if type(error) is ExceptionGroup else ()
    return [name for other in (cause, *members) for name in failed_steps(other, depth - 1)]


def message_of(error: BaseException) -> str:
    try:
        return str(error)
    except Exception:
        return "<str() failed>"


def describe(error: BaseException, mask: Mask, type_name: str = "", stack: str = "") -> bytes:
    """Return an error's type, message and stack. The server keeps the start, so this keeps the end of a long stack."""
    head = f"{type_name or type(error).__name__}: {mask(message_of(error))}".encode(errors="backslashreplace")[:2000]
    frames = (mask(stack) if stack else _masked_stack(error, mask)).rstrip().encode(errors="backslashreplace")
    return (head + b"\n" + frames[len(head) - 8000 :]).decode(errors="ignore").rstrip().encode()


def _masked_stack(error: BaseException, mask: Mask) -> str:
    """Return the stack without its last entry, which repeats the message. That entry can identify a secret in a cause."""
    entries = traceback.format_exception(error)
    return mask("".join(entries)).removesuffix(mask("".join(entries[-1:])))
