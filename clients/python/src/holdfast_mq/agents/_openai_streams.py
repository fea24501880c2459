"""Streams the text of a model of the Agents SDK."""

import contextlib
import dataclasses
from collections.abc import AsyncIterator
from contextvars import ContextVar
from typing import Any

import agents
import openai

from ._model_errors import status_of
from ._openai_internals import to_model_response
from ._steps import AgentRun
from ._streams import NO_FINISH_REASON, NO_USAGE, Reply, UnusableStreamError, emit_text, unknown_reason, whole_reply

_KNOWN_REASONS = {"stop", "length", "max_output_tokens", "tool_calls", "function_call", "content_filter"}

_reasons: ContextVar[set[str] | None] = ContextVar("holdfast_finish_reasons", default=None)
"""The finish reasons of Chat Completions in the running call."""


@dataclasses.dataclass
class ModelCall:
    run: AgentRun
    model: agents.Model
    args: tuple[Any, ...]
    kwargs: dict[str, Any]

    async def whole_reply(self) -> agents.ModelResponse:
        name = str(getattr(self.model, "model", type(self.model).__name__))
        token = _reasons.set(set())
        try:
            return await whole_reply(self.run, name, self._stream, self._request)
        finally:
            _reasons.reset(token)

    async def _request(self) -> Reply[agents.ModelResponse]:
        _reasons.set(set())
        response = await self.model.get_response(*self.args, **self.kwargs)
        return _to_reply(response, needs_usage=True)

    async def _stream(self) -> Reply[agents.ModelResponse]:
        args, kwargs, has_topic = list(self.args), dict(self.kwargs), self.run.settings.topic is not None
        holder, key = (kwargs, "model_settings") if "model_settings" in kwargs else (args, 2)
        settings = holder[key]  # type: ignore[index]
        if has_topic:
            holder[key] = _with_usage(settings)  # type: ignore[index]
        try:
            last = await self._read(self.model.stream_response(*args, **kwargs))
        except openai.APIError as error:
            if type(error) is openai.APIError and not status_of(error.code, error.type):  # an event of the stream
                raise UnusableStreamError(str(error)) from error
            raise
        response = to_model_response(last, settings)
        has_server = response.response_id is None or isinstance(self.model, agents.OpenAIResponsesModel)  # unlike a fake
        return _to_reply(response, needs_usage=has_topic and has_server)

    async def _read(self, stream: Any) -> Any:
        """Return the response of the last event. The model itself raises the error of a response that has failed."""
        response, items = None, []
        async with closing(stream) as events:
            async for event in events:
                if event.type == "response.output_text.delta":
                    emit_text(self.run, event.delta)
                elif event.type == "response.output_item.done":
                    items.append(event.item)
                elif event.type == "response.completed":
                    response = event.response
                elif event.type == "response.incomplete":
                    reason = getattr(event.response.incomplete_details, "reason", None)
                    if reason not in _KNOWN_REASONS:
                        raise UnusableStreamError(unknown_reason(reason))
        if response is None:
            raise UnusableStreamError(NO_FINISH_REASON)
        response.output = response.output or items
        return response


def closing(events: Any) -> contextlib.AbstractAsyncContextManager[Any]:
    return contextlib.aclosing(events) if hasattr(events, "aclose") else contextlib.nullcontext(events)


def note_finish_reasons(fetched: Any) -> Any:
    """Watch a reply or a stream of Chat Completions."""
    if (reasons := _reasons.get()) is None:
        return fetched
    if hasattr(fetched, "__aiter__"):
        return _WholeChunks(fetched, reasons)
    reasons.update(_reasons_of(fetched))
    return fetched


class _WholeChunks:
    """A stream that must have a finish reason. The SDK requires one only from OpenAI's own servers."""

    def __init__(self, stream: Any, reasons: set[str]) -> None:
        self._stream, self._reasons = stream, reasons

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)

    async def __aiter__(self) -> AsyncIterator[Any]:
        async for chunk in self._stream:
            self._reasons.update(_reasons_of(chunk))
            yield chunk
        if not self._reasons:
            raise UnusableStreamError(NO_FINISH_REASON)


def _reasons_of(completion: Any) -> list[str]:
    return [choice.finish_reason for choice in getattr(completion, "choices", None) or () if choice.finish_reason]


def _with_usage(settings: agents.ModelSettings) -> agents.ModelSettings:
    """The SDK asks only OpenAI's own servers for the usage of a stream."""
    if settings.include_usage is not None or "stream_options" in (settings.extra_args or {}):
        return settings
    return dataclasses.replace(settings, include_usage=True)


def _to_reply(response: agents.ModelResponse, *, needs_usage: bool) -> Reply[agents.ModelResponse]:
    flaws = {unknown_reason(reason) for reason in (_reasons.get() or set()) - _KNOWN_REASONS}
    if needs_usage and not response.usage.total_tokens:
        flaws.add(NO_USAGE)
    return Reply(response, "".join(agents.ItemHelpers.extract_text(item) or "" for item in response.output), flaws)
