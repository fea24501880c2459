"""Decides whether and when a failed call of a model is tried again."""

import math

from .._job import Job
from .._workflow._scope import current_try
from ..errors import PermanentError, RetryAfter

MAX_RETRY_AFTER = 3600.0
NO_FINISH_REASON = "the model's stream has ended without a finish reason"
_TRANSIENT_STATUSES = (408, 409, 429)


class ModelCallError(Exception):
    """The call may succeed later."""


class ModelRejectedError(PermanentError):
    """The call would fail again."""


def is_rejection(status_code: int | None) -> bool:
    return status_code is not None and 400 <= status_code < 500 and status_code not in _TRANSIENT_STATUSES


def lacked_finish_reason(job: Job) -> bool:
    """Report whether the last try of the running step has failed with NO_FINISH_REASON.

    Some servers never send one, and their streams look like truncated ones. A reply that is not streamed is always whole.
    """
    step = current_try(job._lease)
    last_try = job._durable("step").saved_calls.get(step.name) if step else None
    return last_try is not None and NO_FINISH_REASON.encode() in last_try.value


def unsupported_call(error: NotImplementedError) -> Exception:
    return ModelRejectedError(f"the model does not support the call: {error}; if it cannot stream, pass topic=None")


def step_error(message: str, *, rejected: bool, retry_after: float | None = None, **fields: object) -> Exception:
    """Return the error for the model's step. Its `StepFailedError` has the fields."""
    error: Exception
    if rejected:
        error = ModelRejectedError(message)
    elif retry_after is not None and 0 < retry_after < math.inf:
        error = RetryAfter(min(retry_after, MAX_RETRY_AFTER), message)
    else:
        error = ModelCallError(message)
    vars(error).update({name: value for name, value in fields.items() if value is not None})
    return error
