"""The exceptions that the library raises, and those with which a handler chooses its job's outcome."""

import datetime as _datetime


class HoldfastError(Exception):
    """The base of the library's errors."""

    not_stored = False
    """True if an enqueue has certainly stored nothing, so that it is safe to repeat."""


class InvalidError(HoldfastError, ValueError):
    """A name, an option or a value is not valid. Nothing was stored."""

    not_stored = True


class RejectedError(HoldfastError):
    """The server rejected a job or a request. `code` is its error code."""

    def __init__(self, message: str, code: int = 0) -> None:
        super().__init__(message)
        self.code = code


class UnconfirmedError(HoldfastError):
    """The server did not confirm a job or a request within the client's `request_timeout`.

    It may have taken effect, unless `not_stored` is set.
    """


class NoQueueError(HoldfastError):
    """No job queue takes the job's subject."""


class PermissionDeniedError(HoldfastError):
    """The server did not accept the credentials, or the user may not use a subject."""


class ServerTooOldError(HoldfastError):
    """The server, or a node of its cluster, is too old for this library."""


class UnknownJobError(HoldfastError):
    """The job does not exist, or its record has left the queue's history."""


class JobFailedError(HoldfastError):
    """A job ended without a result. `reason` is the server's, and `last_error` that of the last failed attempt."""

    _permanent = False

    def __init__(self, message: str, seq: int = 0, reason: str = "", last_error: str = "") -> None:
        super().__init__(message)
        self.seq, self.reason, self.last_error = seq, reason, last_error


class JobDeadError(JobFailedError):
    """The job is a dead letter."""


class JobCancelledError(JobFailedError):
    """The job was cancelled, replaced or expired."""


class PermanentError(Exception):
    """Raise it in a handler to make the job a dead letter without further attempts."""


class RetryAfter(Exception):
    """Raise it in a handler to fail the attempt, and retry after `delay` instead of the usual backoff."""

    def __init__(self, delay: float | str | _datetime.timedelta, message: str = "") -> None:
        super().__init__(message or f"retry after {delay}")
        self.delay = delay


class Snooze(Exception):
    """Raise it in a handler to run the job again after `delay`, without using an attempt."""

    def __init__(self, delay: float | str | _datetime.timedelta) -> None:
        super().__init__(delay)
        self.delay = delay


class Interrupted(BaseException):
    """Unwinds a handler whose job was suspended or told to stop. Let it pass: catching it does not resume the job."""
