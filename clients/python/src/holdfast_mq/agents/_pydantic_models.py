"""Makes sure that the step of a Pydantic AI model saves only a whole reply."""

import contextlib
from collections.abc import AsyncGenerator
from typing import Any

from pydantic_ai import RunContext, exceptions
from pydantic_ai.messages import ModelMessage
from pydantic_ai.models import CompletedStreamedResponse, Model, ModelRequestParameters, StreamedResponse
from pydantic_ai.models.function import FunctionModel
from pydantic_ai.models.wrapper import WrapperModel
from pydantic_ai.settings import ModelSettings

from .._job import Job
from ._model_errors import NO_FINISH_REASON, lacked_finish_reason


class WholeReplies(WrapperModel):
    """Serves one try of a model's step."""

    def __init__(self, wrapped: Model, job: Job) -> None:
        super().__init__(wrapped)
        self._streams = _can_stream(wrapped) and not lacked_finish_reason(job)

    @contextlib.asynccontextmanager
    async def request_stream(
        self,
        messages: list[ModelMessage],
        model_settings: ModelSettings | None,
        model_request_parameters: ModelRequestParameters,
        run_context: RunContext[Any] | None = None,
    ) -> AsyncGenerator[StreamedResponse]:
        if not self._streams:
            response = await self.wrapped.request(messages, model_settings, model_request_parameters)
            _, parameters = self.wrapped.prepare_request(model_settings, model_request_parameters)
            yield CompletedStreamedResponse(response, model_request_parameters=parameters, replay_events=True)
            return
        async with self.wrapped.request_stream(messages, model_settings, model_request_parameters, run_context) as stream:
            yield stream
        if _lacks_finish_reason(stream):
            raise exceptions.ModelConnectionError(model_name=self.model_name, message=NO_FINISH_REASON, phase="read")


def _can_stream(model: Model) -> bool:
    if isinstance(model, FunctionModel):
        return model.stream_function is not None
    return type(model).request_stream is not Model.request_stream


def _lacks_finish_reason(stream: StreamedResponse) -> bool:
    """A model without a server, such as a test model, has no connection that could end early."""
    response = stream.get()
    if response.provider_url is None or response.state in ("suspended", "interrupted"):
        return False
    has_reason = response.finish_reason or "finish_reason" in (response.provider_details or {})
    return not getattr(stream, "_has_finish_reason", has_reason)  # Chat Completions make up a missing one
