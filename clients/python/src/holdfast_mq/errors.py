"""The exceptions that the library raises, and those with which a handler chooses its job's outcome."""

import datetime as _datetime
import typing as _typing


class HoldfastError(Exception):
    """The base of the library's errors."""

    not_stored = False
    """True if an enqueue has certainly stored nothing, so that it is safe to repeat."""
    _outcomes: _typing.Sequence[_typing.Any] = ()

    @property
    def outcomes(self) -> list[_typing.Any]:
        """If an enqueue has raised this error, the handle or the error of each of its jobs, in the order of the calls."""
        return list(self._outcomes)

    def __reduce__(self) -> tuple[_typing.Any, ...]:
        # A handle belongs to a connection, and cannot be pickled.
        return type(self), self.args, {name: value for name, value in vars(self).items() if name != "_outcomes"}


class InvalidError(HoldfastError, ValueError):
    """A name, an option or a value is not valid. Nothing was stored."""

    not_stored = True


class RejectedError(HoldfastError):
    """The server rejected a job or a request. `code` is its error code."""

    _reason = ""

    def __init__(self, message: str, code: int = 0) -> None:
        super().__init__(message)
        self.code = code


class TenantFullError(RejectedError):
    """A job was not stored, because its tenant has as many stored jobs as it may. It can succeed once some have ended."""


class UnconfirmedError(HoldfastError):
    """The server did not confirm a job or a request within the client's `request_timeout`.

    It may have taken effect, unless `not_stored` is set.
    """


class NoQueueError(HoldfastError):
    """No job queue takes the job's subject. If the user may not declare queues, the queue may only be unavailable."""


class PermissionDeniedError(HoldfastError):
    """The server did not accept the credentials, or the user may not use a subject."""


class ServerTooOldError(HoldfastError):
    """The server, or a node of its cluster, is too old for this library."""


class UnknownJobError(HoldfastError):
    """The job does not exist, or its record has left the queue's history."""


class JobFailedError(HoldfastError):
    """A job ended without a result. `reason` is the server's, and `last_error` that of the last failed attempt.

    `fields` has the public attributes of that attempt's exception that are JSON and safe to store.
    """

    _permanent = False

    def __init__(self, message: str, seq: int = 0, reason: str = "", last_error: str = "") -> None:
        super().__init__(message)
        self.seq, self.reason, self.last_error = seq, reason, last_error
        self.fields: dict[str, _typing.Any] = {}


class JobDeadError(JobFailedError):
    """The job is a dead letter."""


class JobCancelledError(JobFailedError):
    """The job was cancelled, replaced or expired."""


class StepFailedError(HoldfastError):
    """A workflow's step has failed for good. If the handler does not catch it, the job becomes a dead letter.

    It is the same in every run, so it has only what was saved of the step's exception: the name of its `type`, its
    `message`, and as `fields` its public attributes that are JSON and safe to store. That of a map is also a JobFailedError.
    """

    def __init__(self, step: str, type: str, message: str, fields: dict[str, _typing.Any] | None = None) -> None:
        Exception.__init__(self, step, type, message)
        self.step, self.type, self.message, self.fields = step, type, message, fields or {}

    def __str__(self) -> str:
        return f"the step {self.step!r} failed: {self.type}: {self.message}"


class PermanentError(Exception):
    """Raise it in a handler to make the job a dead letter without further attempts."""


class IdTakenError(RejectedError, PermanentError):
    """A job was not stored, because a job of another task has its ID. A handler or step that raises it is not retried."""


class ResultLostError(HoldfastError, PermanentError):
    """A job or a step has succeeded, but its value was not stored, because that is too large or not JSON.

    If it ends a handler, that job becomes a dead letter. Its failure task does not run, because it would undo finished work.
    """


class RetryAfter(Exception):
    """Raise it in a handler to fail the attempt, and retry after `delay` instead of the usual backoff.

    With `hold`, no other job of this job's tenant or queue starts until then, for at most an hour.
    "limit" holds the jobs that share its allowance under a `Queue.limit`, or its tenant if its task has no limit.
    `delay` may then also be a date, or the value of the header `Retry-After`. If it is None or not in the future, the hold
    lasts 1 s, and the job backs off, unless the date has passed within the last minute.

    A hold uses no attempt, and in a step no try. The job or step fails for good once it has been held for three days, and
    at least as often as it has attempts. With `uses_attempt=True`, each hold is an attempt instead.
    """

    # Plainer names could collide with the attributes of a subclass.
    _holdfast_hold = ""
    _holdfast_uses_attempt = False

    def __init__(
        self,
        delay: float | str | _datetime.timedelta | _datetime.datetime | None,
        message: str = "",
        *,
        hold: _typing.Literal["tenant", "limit", "queue"] | None = None,
        uses_attempt: _typing.Literal[True] | None = None,
    ) -> None:
        if hold not in (None, "tenant", "limit", "queue"):
            raise InvalidError(f'hold must be "tenant", "limit" or "queue", not {hold!r}')
        if uses_attempt not in (None, True):
            raise InvalidError("uses_attempt can only be True; remove it, or raise Snooze to retry without a bound")
        super().__init__(message or ("retry later" if delay is None else f"retry after {delay}"))
        self.delay = _typing.cast("float | str | _datetime.timedelta", delay)
        if hold:
            self._holdfast_hold = hold
        if uses_attempt:
            self._holdfast_uses_attempt = True


class Snooze(Exception):
    """Raise it in a handler to run the job again after `delay`, without using an attempt."""

    def __init__(self, delay: float | str | _datetime.timedelta) -> None:
        super().__init__(delay)
        self.delay = delay


class Interrupted(BaseException):
    """Unwinds a handler whose job was suspended or told to stop. Let it pass: catching it does not resume the job."""
