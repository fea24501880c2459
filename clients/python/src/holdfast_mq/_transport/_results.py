"""Turns the server's description of an ended job into its result or its error."""

from __future__ import annotations

import base64
from typing import Any

from .._codec import Reader
from ..errors import HoldfastError, JobCancelledError, JobDeadError, JobFailedError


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
    try:
        if job.get("result_truncated"):
            raise ValueError("its worker has cut it")
        return read(base64.b64decode(job.get("result") or ""))
    except ValueError as error:
        raise HoldfastError(f"job {job.get('seq')} is done, but its result does not decode: {error}") from None
