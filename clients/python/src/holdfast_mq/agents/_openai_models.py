"""Makes each call of a model of the Agents SDK a step."""

import contextlib
from collections.abc import AsyncIterator
from typing import Any

import agents
import openai
from agents.usage import deserialize_usage, serialize_usage
from openai.types.responses import Response, ResponseCompletedEvent

from .._workflow._retries import _upstream_seconds
from ..errors import PermanentError
from ._model_errors import NO_FINISH_REASON, is_rejection, lacked_finish_reason, step_error, unsupported_call
from ._openai_deploys import called_tools, follow_journal
from ._openai_internals import ModelWrapper, wrap_chunks
from ._openai_steps import durable_run
from ._steps import AgentRun, current_run, emit_text, step

_TRANSIENT_CODES = (None, "server_error", "rate_limit_exceeded", "server_is_overloaded")


class DurableModel(ModelWrapper):
    def __init__(self, wrapped: agents.Model) -> None:
        super().__init__(wrapped)
        wrap_chunks(wrapped, lambda stream: _WholeChunks(stream) if current_run() else stream)

    def get_default_model_settings(self) -> agents.ModelSettings | None:
        return self.wrapped.get_default_model_settings()

    def get_live_input_mode(self) -> Any:
        return self.wrapped.get_live_input_mode()

    def get_retry_advice(self, request: Any) -> Any:
        return self.wrapped.get_retry_advice(request)

    async def close(self) -> None:
        await self.wrapped.close()

    async def get_response(self, *args: Any, **kwargs: Any) -> agents.ModelResponse:
        if (run := durable_run()) is None:
            return await self.wrapped.get_response(*args, **kwargs)
        saved = await self._step(run, args, kwargs)
        response, usage = _to_response(saved), deserialize_usage({"requests": 1} | saved["usage"])
        return agents.ModelResponse(response.output, usage, saved["id"], saved.get("request_id"), saved.get("raw_usage"))

    async def stream_response(self, *args: Any, **kwargs: Any) -> AsyncIterator[Any]:
        if (run := durable_run()) is None:
            async with _closing(self.wrapped.stream_response(*args, **kwargs)) as events:
                async for event in events:
                    yield event
            return
        response = _to_response(await self._step(run, args, kwargs))
        yield ResponseCompletedEvent.construct(type="response.completed", response=response, sequence_number=0)

    async def _step(self, run: AgentRun, args: Any, kwargs: Any) -> dict[str, Any]:
        tools, handoffs = (kwargs["tools"], kwargs["handoffs"]) if "tools" in kwargs else (args[3], args[5])

        async def classified() -> dict[str, Any]:
            streams = run.settings.topic is not None and not lacked_finish_reason(run.job)
            try:
                reply = await (self._stream if streams else self._request)(args, kwargs)
            except Exception as error:
                if failure := _step_error(error):
                    raise failure from error
                raise
            return reply | {"tools": called_tools(reply["output"], tools, handoffs)}

        saved: dict[str, Any] = await step(run.job, "model", classified)
        follow_journal(run, saved, tools, handoffs)
        return saved

    async def _request(self, args: Any, kwargs: Any) -> dict[str, Any]:
        reply = await self.wrapped.get_response(*args, **kwargs)
        usage = serialize_usage(reply.usage)
        usage["input_tokens_details"] = usage["input_tokens_details"][0]  # as in a Response
        usage["output_tokens_details"] = usage["output_tokens_details"][0]
        for item in reply.output:
            emit_text(agents.ItemHelpers.extract_text(item) or "")
        saved = {"id": reply.response_id, "output": _to_json(reply.output), "usage": usage}
        return saved | {"request_id": reply.request_id, "raw_usage": reply.raw_usage}

    async def _stream(self, args: Any, kwargs: Any) -> dict[str, Any]:
        response, items = None, []
        async with _closing(self.wrapped.stream_response(*args, **kwargs)) as events:
            async for event in events:
                _check_event(event)
                if event.type == "response.output_text.delta":
                    emit_text(event.delta)
                elif event.type == "response.output_item.done":
                    items.append(event.item)
                elif event.type == "response.completed":
                    response = event.response
        if response is None:
            raise step_error("the model's stream has ended before its reply", rejected=False)
        usage = _to_json([response.usage])[0] if response.usage else {}
        saved = {"id": response.id, "output": _to_json(response.output or items), "usage": usage}
        return saved | {"request_id": getattr(response, "_request_id", None)}


class _WholeChunks:
    """A stream of Chat Completions that must have a finish reason. The SDK requires one only from OpenAI's own servers."""

    def __init__(self, stream: Any) -> None:
        self._stream = stream

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)

    async def __aiter__(self) -> AsyncIterator[Any]:
        has_finished = False
        async for chunk in self._stream:
            has_finished |= any(choice.finish_reason for choice in chunk.choices or ())
            yield chunk
        if not has_finished:
            raise step_error(NO_FINISH_REASON, rejected=False)


class DurableProvider(agents.ModelProvider):
    """Wraps the models that agents choose by name."""

    def __init__(self, wrapped: agents.ModelProvider) -> None:
        self._wrapped = wrapped

    def get_model(self, model_name: str | None) -> agents.Model:
        return durable_model(self._wrapped.get_model(model_name))

    async def aclose(self) -> None:
        await self._wrapped.aclose()


def durable_model(model: agents.Model) -> agents.Model:
    return model if isinstance(model, DurableModel) else DurableModel(model)


def _closing(events: Any) -> contextlib.AbstractAsyncContextManager[Any]:
    return contextlib.aclosing(events) if hasattr(events, "aclose") else contextlib.nullcontext(events)


def _to_json(items: list[Any]) -> list[Any]:
    return [i if isinstance(i, dict) else i.to_dict(mode="json", warnings=False) for i in items]


def _to_response(saved: dict[str, Any]) -> Response:
    """`construct` is as lenient as the client: unknown fields stay, and unset ones stay unset."""
    usage = saved["usage"] if "total_tokens" in saved["usage"] else None
    return Response.construct(id=saved["id"], output=saved["output"], usage=usage)


def _check_event(event: Any) -> None:
    """Raise the error that an event reports."""
    if event.type == "response.incomplete":
        raise step_error(f"the model's reply is incomplete: {event.response.incomplete_details}", rejected=True)
    if event.type in ("response.failed", "response.error", "error"):
        cause = event.response.error if event.type == "response.failed" else event
        code, message = getattr(cause, "code", None), getattr(cause, "message", "")
        raise step_error(f"the model has failed: {code}: {message}", rejected=code not in _TRANSIENT_CODES, code=code)


def _step_error(error: Exception) -> Exception | None:
    if isinstance(error, openai.APIStatusError):
        delay = _upstream_seconds(error.response.headers.get("retry-after"))
        status_code = error.status_code
        return step_error(
            str(error), rejected=is_rejection(status_code), retry_after=delay, status_code=status_code, code=error.code
        )
    if isinstance(error, NotImplementedError):
        return unsupported_call(error)
    if isinstance(error, agents.AgentsException) and "stream ended" not in str(error):
        return PermanentError(f"{type(error).__name__}: {error}")
    return None
