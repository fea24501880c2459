"""Streams the text of a Pydantic AI model, and makes sure that its step saves only a whole reply."""

import contextlib
import copy
from collections.abc import AsyncGenerator, AsyncIterable
from typing import Any

from pydantic_ai import RunContext, exceptions
from pydantic_ai._run_context import get_current_run_context
from pydantic_ai.messages import (
    AgentStreamEvent,
    ModelMessage,
    ModelResponse,
    PartDeltaEvent,
    PartStartEvent,
    TextPart,
    TextPartDelta,
)
from pydantic_ai.models import Model, ModelRequestParameters, StreamedResponse
from pydantic_ai.models.fallback import FallbackModel
from pydantic_ai.models.function import FunctionModel
from pydantic_ai.models.wrapper import WrapperModel
from pydantic_ai.settings import ModelSettings

from ._steps import AgentRun, current_run
from ._streams import (
    NO_FINISH_REASON,
    NO_USAGE,
    Reply,
    UnusableStreamError,
    emit_text,
    unknown_reason,
    whole_reply,
    withdraw_text,
)


class WholeReplies(WrapperModel):
    """Serves one try of a model's step."""

    def __init__(self, wrapped: Model, run: AgentRun) -> None:
        super().__init__(wrapped)
        self._run = run

    async def request(
        self,
        messages: list[ModelMessage],
        model_settings: ModelSettings | None,
        model_request_parameters: ModelRequestParameters,
    ) -> ModelResponse:
        run, model, args = self._run, self.wrapped, (messages, model_settings, model_request_parameters)
        if run.settings.topic is None:
            return await model.request(*args)
        if isinstance(model, FallbackModel):  # its own stream would never fall back after the first event
            chain = copy.copy(model)
            chain.models = [WholeReplies(member, run) for member in model.models]
            return await chain.request(*args)

        async def request() -> Reply[ModelResponse]:
            return _to_reply(await model.request(*args))

        if _can_stream(model):
            return await whole_reply(run, f"{model.model_name} at {model.base_url}", lambda: _stream(model, args), request)
        return self._replace_text(await model.request(*args))

    @contextlib.asynccontextmanager
    async def request_stream(
        self,
        messages: list[ModelMessage],
        model_settings: ModelSettings | None,
        model_request_parameters: ModelRequestParameters,
        run_context: RunContext[Any] | None = None,
    ) -> AsyncGenerator[StreamedResponse]:
        """Serves a program that streams by itself, as with `run_stream`."""
        args = messages, model_settings, model_request_parameters
        async with self.wrapped.request_stream(*args, run_context) as stream:
            yield stream
        if _lacks_finish_reason(stream):
            response = self._replace_text(await self.wrapped.request(*args))
            vars(stream)["get"] = lambda: response  # the step reads the reply after the stream is closed

    def _replace_text(self, response: ModelResponse) -> ModelResponse:
        withdraw_text(self._run)
        emit_text(self._run, _to_reply(response).text)
        return response


async def emit_events(_: object, events: AsyncIterable[AgentStreamEvent]) -> None:
    run = current_run()
    async for event in events:
        if run and isinstance(event, PartStartEvent) and isinstance(event.part, TextPart):
            emit_text(run, event.part.content)
        elif run and isinstance(event, PartDeltaEvent) and isinstance(event.delta, TextPartDelta):
            emit_text(run, event.delta.content_delta)


async def _stream(
    model: Model, args: tuple[list[ModelMessage], ModelSettings | None, ModelRequestParameters]
) -> Reply[ModelResponse]:
    try:
        async with model.request_stream(*args, get_current_run_context()) as stream:
            await emit_events(None, stream)
    except exceptions.UnexpectedModelBehavior as error:  # such as an empty stream
        raise UnusableStreamError(str(error)) from error
    except exceptions.ModelAPIError as error:
        if type(error) is exceptions.ModelAPIError:  # it has neither a status nor a category
            raise UnusableStreamError(str(error)) from error
        raise
    if _lacks_finish_reason(stream):
        raise UnusableStreamError(NO_FINISH_REASON)
    return _to_reply(stream.get())


def _to_reply(response: ModelResponse) -> Reply[ModelResponse]:
    flaws = set()
    if _is_final(response):
        if not response.usage.total_tokens:
            flaws.add(NO_USAGE)
        if response.finish_reason in (None, "error"):
            flaws.add(unknown_reason((response.provider_details or {}).get("finish_reason")))
    return Reply(response, "".join(part.content for part in response.parts if isinstance(part, TextPart)), flaws)


def _can_stream(model: Model) -> bool:
    """A stream would bypass the `request` of a subclass that has no `request_stream` of its own."""
    if isinstance(model, FunctionModel):
        return model.stream_function is not None
    nearest = next(vars(kind) for kind in type(model).__mro__ if vars(kind).keys() & {"request", "request_stream"})
    return "request_stream" in nearest and (not isinstance(model, WrapperModel) or _can_stream(model.wrapped))


def _is_final(response: ModelResponse) -> bool:
    """Report whether a server has sent the reply, and will not continue it. A test model has no server."""
    return response.provider_url is not None and response.state not in ("suspended", "interrupted")


def _lacks_finish_reason(stream: StreamedResponse) -> bool:
    response = stream.get()
    has_reason = response.finish_reason or "finish_reason" in (response.provider_details or {})
    return _is_final(response) and not getattr(stream, "_has_finish_reason", has_reason)  # Chat Completions make one up
