"""Decides whether and when a failed call of a model is tried again."""

import math
import re

from ..errors import PermanentError, RetryAfter

MAX_RETRY_AFTER = 3600.0
_TRANSIENT_STATUSES = (408, 409, 429)
_STATUSES = {
    "invalid_request_error": 400,
    "context_length_exceeded": 400,
    "invalid_prompt": 400,
    "authentication_error": 401,
    "invalid_api_key": 401,
    "permission_error": 403,
    "not_found_error": 404,
    "model_not_found": 404,
    "rate_limit_error": 429,
    "rate_limit_exceeded": 429,
    "insufficient_quota": 429,
    "api_error": 500,
    "server_error": 500,
    "server_is_overloaded": 503,
    "overloaded_error": 529,
}


class ModelCallError(Exception):
    """The call may succeed later."""


class ModelRejectedError(PermanentError):
    """The call would fail again."""


def is_rejection(status_code: int | None) -> bool:
    return status_code is not None and 400 <= status_code < 500 and status_code not in _TRANSIENT_STATUSES


def status_of(*codes: object) -> int | None:
    """Return the status that the first known code or type of an error stands for. It came in a reply with the status 200."""
    statuses = (int(code) if re.fullmatch(r"[45]\d\d", code) else _STATUSES.get(code) for code in map(str, codes))
    return next(filter(None, statuses), None)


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
