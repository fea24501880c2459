"""Reads the delay of a `RetryAfter`. The delay of a hold usually comes from an upstream's reply, so any value must work."""

import contextlib
import math
import random
import time
from datetime import UTC, datetime, timedelta
lazy from email.utils import parsedate_to_datetime

from .._runtime import _io
from .._transport._wire import or_now, seconds
from ..errors import RetryAfter

DEFAULT_HOLD = 1.0
"""The seconds of a hold without a usable delay."""
MAX_HELD_TIME = 3 * 86_400_000
"""The milliseconds for which a job or a step may be held."""
_MAX_HELD_WAIT = 300_000
_MAX_DELAY = 366 * 86400
_RECENT = 60


def find_hold(error: BaseException) -> RetryAfter | None:
    if type(error) is ExceptionGroup:  # from asyncio.TaskGroup
        return next((held for member in error.exceptions if (held := find_hold(member)) is not None), None)
    return error if isinstance(error, RetryAfter) and error._holdfast_hold else None


def is_held(error: BaseException) -> bool:
    """Report whether an error is a hold that uses no attempt."""
    if type(error) is ExceptionGroup:
        return all(map(is_held, error.exceptions))
    return isinstance(error, RetryAfter) and bool(error._holdfast_hold) and not error._holdfast_uses_attempt


def held_wait(delay: int, holds: int) -> int:
    """Return the milliseconds that a step waits after a number of holds. They are random, to spread the steps."""
    return random.randint(longest_held_wait(delay, max(holds - 1, 1)), longest_held_wait(delay, holds))


def longest_held_wait(delay: int, holds: int) -> int:
    """Return the longest wait of a job or a step after a number of holds. The delay doubles, up to five minutes."""
    return max(delay, min(delay << min(holds - 1, 20), _MAX_HELD_WAIT))


def delay_of(error: BaseException) -> float | None:
    """Return the seconds until the retry, or None if the usual backoff applies."""
    if not isinstance(error, RetryAfter):
        delays = map(delay_of, getattr(error, "exceptions", ())) if is_held(error) else ()
        return max(filter(None, delays), default=None)
    if not error._holdfast_hold:
        return seconds(or_now(error.delay))
    delay = _upstream_seconds(error.delay)
    return min(max(delay, 0.001), _MAX_DELAY) if 0 < delay < math.inf else None


def _seconds_until(date: datetime) -> float:
    """A date that has just passed is the reply of a slow call or another clock, which is no reason to back off."""
    left = date.timestamp() - time.time()
    return DEFAULT_HOLD if -_RECENT < left <= 0 else left


def _upstream_seconds(value: object) -> float:
    if isinstance(value, timedelta):
        return value.total_seconds()
    if isinstance(value, datetime):
        return _seconds_until(value)
    if not value:
        return 0
    with contextlib.suppress(TypeError, ValueError, OverflowError):
        return float(value)  # type: ignore[arg-type]
    with contextlib.suppress(ValueError):
        if ":" not in (text := str(value)):
            return seconds(text)
        date = parsedate_to_datetime(text)
        return _seconds_until(date.replace(tzinfo=date.tzinfo or UTC))  # HTTP's dates are in UTC
    _io.warn_once("the delay of a hold is not a number, a duration, a datetime or an HTTP date, so the hold lasts 1 s")
    return 0
