"""A handler's durable calls, each with the conversion of its value to and from a saved entry."""

import base64
import inspect
import warnings
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Protocol

from .. import _codec
from .._calls import ChildFailedError, Received
from .._codec._changes import Guard
from .._codec._json import split_list
from .._codec._shapes import is_record, shape_of
from .._runtime._secrets import Mask
from .._transport._lease import Lease
from .._transport._results import cause_of_loss, failure, not_stored, result_of
from ..errors import HoldfastError, JobFailedError, PermanentError, ResultLostError, RetryAfter, StepFailedError
from ._channel import Channel
from ._failures import message_of
from ._fields import ErrorFields
from ._holds import ahold, hold
from ._journal import Entry, dump
from ._scope import StepTry
from ._timeouts import TimeLimit

MAX_ERROR = 8 << 10


class Leased(Protocol):
    """The run in which a step's function is called."""

    @property
    def lease(self) -> Lease: ...
    @property
    def channel(self) -> Channel: ...


@dataclass
class Step:
    kind = "step"
    name: str
    function: Callable[[], Any]
    guard: Guard
    policy: Mapping[str, int] = field(default_factory=dict)
    """The step's own retry settings, named as in the answer to +POLICY, and the `timeout` of a try."""
    nests: bool = False
    """Set by the adapters of agents. The function may then make every durable call but a restart, as a handler does."""
    ask: Wait | None = None
    """The wait of the ask that this step announces. It is open between the tries, and its event ends the step."""

    def __post_init__(self) -> None:
        self._type = _codec.return_type(self.function)
        self._what = f"the value of the step {self.name!r}"

    def call_function(self, run: Leased, limit: TimeLimit | None) -> Any:
        try:
            with StepTry(run.lease, self.name) as step:
                return limit.call(step, self.function) if limit else self.function()
        except Exception as error:
            hold(run.channel, run.lease, error)
            raise

    async def await_function(self, run: Leased, limit: TimeLimit | None) -> Any:
        try:
            with StepTry(run.lease, self.name) as step:
                if not inspect.isawaitable(value := self.function()):
                    return value
                return await (limit.wait(step, value) if limit else value)
        except Exception as error:
            await ahold(run.channel, run.lease, error)
            raise

    def encode(self, value: object, mask: Mask) -> bytes:
        try:
            data = _codec.encode_step(shape_of(self._type), self.guard, self._what, value)
        except Exception as error:
            remedy = getattr(type(value), "_step_remedy", "")
            return not_stored(f"it is not JSON that restores it: {mask(message_of(error))}" + (remedy and f"; {remedy}"))
        if self._type is Any and is_record(value):
            remedy = f"for a {type(value).__name__}, pass a function with a return annotation"
            warnings.warn(f"the step {self.name!r} returns a dict; {remedy}", stacklevel=5)
        return data

    def decode(self, entry: Entry) -> Any:
        if entry.kind == "ask":
            return None
        if entry.state == "failed":
            value = _codec.loads(entry.value)
            raise StepFailedError(self.name, value["type"], value["message"], value.get("fields"))
        if (cause := cause_of_loss(entry.value)) is not None:
            remedy = f"after a fix, run the step again with `holdfast queue redrive QUEUE --forget {self.name!r}`"
            raise ResultLostError(f"the step {self.name!r} ran, but its value was not stored: {cause}; {remedy}")
        return _codec.read(shape_of(self._type), self.guard, self._what, _marked(entry))


@dataclass
class Key:
    """The idempotency key of a step. Unlike another inner step, it is saved before the step's function gets it."""

    kind = "step"
    name: str

    def decode(self, entry: Entry) -> Any:
        return _codec.loads(entry.value)


QUARANTINED = object()
"""What the wait of an ask returns after an answer that does not fit."""


@dataclass
class Wait:
    kind: str
    name: str
    ms: int | None
    signals: Mapping[str, Any] = field(default_factory=dict)
    """The type of each signal's value."""
    topics: Mapping[str, Any] = field(default_factory=dict)
    default: Any = None
    guard: Guard = field(default_factory=Guard)
    answer_type: Any = Any
    """For the kind ask, which continues the `Question` of the same name."""
    all: bool = False
    """Whether it takes a list of the messages of its topic."""

    def sources(self) -> dict[str, Any]:
        sources = {"signals": list(self.signals), "topics": list(self.topics), "all": self.all}
        return {key: value for key, value in sources.items() if value}

    def decode(self, entry: Entry) -> Any:
        if self.kind == "ask" and not entry.is_outcome:
            return QUARANTINED
        if entry.state == "timeout" or self.kind == "sleep":
            return self.default
        source = entry.head.get("topic") or entry.head.get("signal", self.name)
        types = self.topics if "topic" in entry.head else self.signals
        what = f"the value for the wait {self.name!r}"
        if self.all != ("all" in entry.head):
            raise ValueError("receive and receive_all cannot share a name")
        if self.all:
            kind = types.get(source, Any)
            return [_codec.read_signal(kind, self.guard, what, item, exact=True) for item in split_list(entry.value)]
        exact = not entry.from_checkpoint  # a task accepted values that a workflow quarantines
        value = _codec.read_signal(types.get(source, self.answer_type), self.guard, what, _marked(entry), exact=exact)
        return Received(source, value) if self.kind == "any" else value


@dataclass
class Question:
    """The first part of an ask. It returns the ask's latest entry as soon as there is one."""

    kind = "ask"
    name: str
    id: str
    value: bytes
    ms: int | None
    answer_type: Any

    def decode(self, entry: Entry) -> Entry:
        return entry


class Child(Protocol):
    """The part of `Call` that a map uses."""

    @property
    def headers(self) -> Mapping[str, str]: ...
    @property
    def _read_result(self) -> _codec.Reader: ...
    def _check_new(self) -> None: ...
    def _member(self, batch: str, position: int, headers: dict[str, str]) -> Child: ...


@dataclass
class Map:
    kind = "map"
    name: str
    children: Sequence[Child]
    settled: bool
    members: list[dict[str, Any]] | None = None
    """The children that have ended, as RESULTS lists them."""

    def decode(self, entry: Entry) -> list[Any]:
        failures = _codec.loads(entry.value) or ()
        results: dict[int, Any] = {m.get("position", 0): self._error(m) for m in failures}
        if results and (entry.state == "failed" or not self.settled):
            raise results[min(results)]
        for member in self.members or ():
            if (position := member.get("position", 0)) not in results:
                results[position] = self._result(member, position)
        return [results[position] for position in sorted(results)]

    def _result(self, member: dict[str, Any], position: int) -> Any:
        try:
            return result_of(member, self._reader(position))
        except ResultLostError as cause:
            if not self.settled:
                raise ResultLostError(f"the map {self.name!r}, item {position}: {cause}") from None
            error = ChildFailedError(self.name, type(cause).__name__, str(cause), {"position": position})
            error.seq, error.reason, error.last_error, error.__cause__ = member.get("seq", 0), "", "", cause
            return error

    def _reader(self, position: int) -> _codec.Reader:
        if not self.children:  # the list has changed since the map was saved
            return _codec.loads
        return self.children[min(position, len(self.children) - 1)]._read_result

    def _error(self, member: dict[str, Any]) -> ChildFailedError:
        cause = failure(member)
        place = {key: value for key, value in member.items() if key != "error_fields"}
        error = ChildFailedError(self.name, type(cause).__name__, str(cause), cause.fields | place)
        error.seq, error.reason, error.last_error, error.__cause__ = cause.seq, cause.reason, cause.last_error, cause
        return error


@dataclass
class Restart:
    kind = name = "restart"
    payload: bytes


Saved = Step | Key | Wait | Question | Map
Durable = Saved | Restart


def takes_input(call: Durable) -> bool:
    """Report whether a call takes a message or is a part of an ask, so that it must not continue after a lost race."""
    if isinstance(call, Step):
        return call.ask is not None
    return call.kind == "ask" or (isinstance(call, Wait) and bool(call.topics))


def _marked(entry: Entry) -> bytes:
    """Return an entry's value with the mark `LOOSE`, which a checkpoint stores as a field."""
    return entry.value + _codec.LOOSE if entry.head.get("loose") else entry.value


def inside_step(name: str) -> PermanentError:
    return PermanentError(f"{name!r} would suspend the job inside a step; move it out of the step's function")


def under_timeout(name: str) -> PermanentError:
    problem = f"{name!r} would suspend the job inside asyncio.timeout, whose timer is not saved and would never fire"
    return PermanentError(f"{problem}; give the wait its own timeout, or race it against job.asleep")


def misfit(name: str, error: Exception) -> PermanentError:
    return PermanentError(f"the saved value of {name!r} does not fit its type: {error}")


def encode_error(error: BaseException, message: str, fields: ErrorFields) -> bytes:
    """Return an error's type, its message and its fields."""
    saved = {"type": type(error).__name__, "message": message, "fields": {}}
    while len(dump(saved)) > MAX_ERROR:
        saved["message"] = message = message[: len(message) // 2]
    return dump(saved | {"fields": fields.of(error, MAX_ERROR - len(dump(saved)))})


def fields_header(error: BaseException, fields: ErrorFields) -> bytes:
    """Return the header that passes the fields of a job's error to its parent and its callers, if it has any."""
    if isinstance(error, ChildFailedError) and error.__cause__:
        error = error.__cause__
    if isinstance(error, StepFailedError | JobFailedError):
        stored = fields.relay(error, vars(error).get("fields", {}), MAX_ERROR)
    else:
        stored = {} if isinstance(error, HoldfastError) else fields.of(error, MAX_ERROR)
    if isinstance(error, RetryAfter):
        stored.pop("delay", None)
    return b"X-Holdfast-Error-Fields: %b\r\n" % base64.b64encode(dump(stored)) if stored else b""
