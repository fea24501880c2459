"""Reads the delay of a `RetryAfter`. The delay of a hold usually comes from an upstream's reply, so any value must work."""

from __future__ import annotations

import contextlib
import math
import time
from datetime import datetime, timedelta, timezone
from email.utils import parsedate_to_datetime

from .._runtime import _io
from .._transport._wire import or_now, seconds
from ..errors import RetryAfter

DEFAULT_HOLD = 1.0
"""The seconds of a hold without a usable delay."""
_MAX_DELAY = 366 * 86400


def find_hold(error: BaseException) -> RetryAfter | None:
    if type(error).__name__ == "ExceptionGroup":  # from asyncio.TaskGroup
        return next((held for member in getattr(error, "exceptions", ()) if (held := find_hold(member)) is not None), None)
    return error if isinstance(error, RetryAfter) and error._holdfast_hold else None


def uses_no_attempt(error: BaseException) -> bool:
    if type(error).__name__ == "ExceptionGroup":
        return all(map(uses_no_attempt, getattr(error, "exceptions", ())))
    return isinstance(error, RetryAfter) and not error._holdfast_uses_attempt


def delay_of(error: BaseException) -> float | None:
    """Return the seconds until the retry, or None if the usual backoff applies."""
    if not isinstance(error, RetryAfter):
        delays = map(delay_of, getattr(error, "exceptions", ())) if uses_no_attempt(error) else ()
        return max(filter(None, delays), default=None)
    if not error._holdfast_hold and error._holdfast_uses_attempt:
        return seconds(or_now(error.delay))
    delay = _upstream_seconds(error.delay)
    return min(max(delay, 0.001), _MAX_DELAY) if 0 < delay < math.inf else None


def hold_advice(error: BaseException) -> bytes:
    """Return the line that follows the report of a last attempt or try. It is empty unless the error has a hold."""
    if find_hold(error) is None:
        return b""
    return b"\nThis hold has used the last attempt. With uses_attempt=False, a hold uses none."


def _upstream_seconds(value: object) -> float:
    if isinstance(value, timedelta):
        return value.total_seconds()
    if isinstance(value, datetime):
        return value.timestamp() - time.time()
    if not value:
        return 0
    with contextlib.suppress(TypeError, ValueError, OverflowError):
        return float(value)  # type: ignore[arg-type]
    with contextlib.suppress(ValueError):
        if ":" not in (text := str(value)):
            return seconds(text)
        date = parsedate_to_datetime(text)
        return date.replace(tzinfo=date.tzinfo or timezone.utc).timestamp() - time.time()  # HTTP's dates are in UTC
    _io.warn_once("the delay of a hold is not a number, a duration, a datetime or an HTTP date, so the hold lasts 1 s")
    return 0
