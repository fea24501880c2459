"""Streams a model's text to a topic. The stream's reply counts only if it is what a call without a stream would return."""

import re
import weakref
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import NamedTuple

from .._workflow._scope import current_try
from ._model_errors import ModelCallError, is_rejection
from ._steps import AgentRun

MAX_TEXT_PART = 8 << 10  # characters; a value of the output may have 64 KiB, and JSON takes up to 6 bytes for each
MAX_MISSES = 2
NO_FINISH_REASON = "it has ended without a finish reason"
NO_USAGE = "it has no usage"


class UnusableStreamError(Exception):
    """A stream has ended early, or with an error that does not tell whether another try may succeed."""


class Reply[T](NamedTuple):
    value: T
    text: str
    flaws: set[str]
    """What makes the reply doubtful if it was streamed."""


@dataclass
class _Record:
    """What a task has learned about the streams of a model."""

    has_streamed: bool = False
    misses: int = 0
    harmless: set[str] = field(default_factory=set)
    """The flaws that its replies have without a stream too."""


_records: weakref.WeakKeyDictionary[object, dict[str, _Record]] = weakref.WeakKeyDictionary()


def unknown_reason(reason: object) -> str:
    return f"it has the unknown finish reason {reason!r}"


def emit_text(run: AgentRun, text: str) -> None:
    if run.settings.topic is not None:
        for start in range(0, len(text), MAX_TEXT_PART):
            run.job.emit(run.settings.topic, text[start : start + MAX_TEXT_PART])


def withdraw_text(run: AgentRun) -> None:
    if step := current_try(run.job._lease):
        step.withdraw()


async def whole_reply[T](
    run: AgentRun, model: str, stream: Callable[[], Awaitable[Reply[T]]], request: Callable[[], Awaitable[Reply[T]]]
) -> T:
    """Return the reply of `stream`, which emits its own text. If that is unusable, return the reply of `request`."""
    record = _records.setdefault(run.job.task, {}).setdefault(model, _Record())
    withdraw_text(run)  # that of a model from which the agent has fallen back
    if record.has_streamed or record.misses < MAX_MISSES:
        try:
            reply = await stream()
        except Exception as error:
            if not isinstance(error, UnusableStreamError | NotImplementedError) and not _rejects_mode(error):
                raise
            flaws = {str(error)}
        else:
            if not (flaws := reply.flaws - record.harmless):
                record.has_streamed = True
                return reply.value
        withdraw_text(run)
        reply = await _request_instead(run, model, record, flaws, request)
    else:
        reply = await request()
    emit_text(run, reply.text)
    return reply.value


async def _request_instead[T](
    run: AgentRun, model: str, record: _Record, flaws: set[str], request: Callable[[], Awaitable[Reply[T]]]
) -> Reply[T]:
    assert run.job._link
    problem = run.job._link.error_fields.options.mask(f"the stream of the model {model} is unusable: {'; '.join(flaws)}")
    run.job.task._warn_once(f"stream {model}", f"a call is repeated without a stream, because {problem}")
    try:
        reply = await request()
    except Exception as error:
        if not _rejects_mode(error):
            raise
        record.harmless.add(NO_USAGE)  # the server only streams, so no other reply has more
        raise ModelCallError(problem) from error
    record.harmless |= reply.flaws
    record.misses += not flaws <= record.harmless
    return reply


def _rejects_mode(error: Exception) -> bool:
    """Report whether a server has rejected a call because of `stream` or `stream_options`."""
    return is_rejection(getattr(error, "status_code", None)) and re.search(r"\bstream", str(error), re.I) is not None
