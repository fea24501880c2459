"""Turns the server's description of an ended job into its result or its error."""

import base64
from typing import Any

from .._codec import Reader
from ..errors import HoldfastError, JobCancelledError, JobDeadError, JobFailedError, ResultLostError

NOT_STORED = b"not stored: "
"""With a cause, it takes the place of a result or a step's value. It is not JSON, so no reader takes it for a value."""
MAX_VALUE = 4 << 20
"""The most bytes in a step's value, a result, or the arguments of a restart."""


def not_stored(cause: str) -> bytes:
    """Return what is stored in place of a value."""
    line = " ".join(cause.split()).encode(errors="backslashreplace")
    return NOT_STORED + line[:1024].decode(errors="ignore").encode()


def too_large(value: bytes) -> bytes:
    limit = "(the limit is 4 MiB)" if len(value) > MAX_VALUE else "for the server"
    return not_stored(f"its {len(value)} bytes are too large {limit}; store it elsewhere, and return a reference")


def cause_of_loss(stored: bytes) -> str | None:
    return stored.removeprefix(NOT_STORED).decode(errors="replace") if stored.startswith(NOT_STORED) else None


def lost_result(job: dict[str, Any]) -> str | None:
    """Return why a job that is done has no result, if it has none."""
    cause = cause_of_loss(base64.b64decode(job.get("result") or ""))
    return "its worker has truncated it" if cause is None and job.get("result_truncated") else cause


def failure(job: dict[str, Any]) -> JobFailedError:
    """Return the error for a job that has ended without a result, from its info or its place in a batch."""
    last = (job.get("errors") or [{"text": job.get("error", ""), "fields": job.get("error_fields")}])[-1]
    last_error = last.get("text", "")
    seq, state, reason = job.get("seq", 0), job["state"], job.get("reason", "")
    message = f"job {seq} is {state}" + (f" ({reason})" if reason else "") + (f": {last_error}" if last_error else "")
    error = (JobDeadError if state == "dead" else JobCancelledError)(message, seq, reason, last_error)
    error.fields = last.get("fields") or {}
    return error


def result_of(job: dict[str, Any], read: Reader) -> Any:
    name = f"job {job['seq']}" if job.get("seq") else "the job"
    if (cause := lost_result(job)) is not None:
        raise ResultLostError(f"{name} is done, but its result was not stored: {cause}")
    try:
        return read(base64.b64decode(job.get("result") or ""))
    except ValueError as error:
        if not job.get("seq") and "position" in job:  # a journal saves the results of a map without sequences
            name = f"the child for item {job['position']}"
        raise HoldfastError(f"{name} is done, but its result does not decode: {error}") from None
