"""Makes each call of a model of the Agents SDK a step."""

import re
from collections.abc import AsyncIterator
from typing import Any

import agents
import openai
from agents.usage import deserialize_usage, serialize_usage
from openai.types.responses import Response, ResponseCompletedEvent

from .._workflow._retries import _upstream_seconds
from ..errors import PermanentError
from ._call_ids import note_ids, separate_ids
from ._model_errors import is_rejection, status_of, step_error
from ._openai_deploys import called_tools, follow_journal, function_calls
from ._openai_edits import with_notes
from ._openai_internals import ModelWrapper, watch_completions
from ._openai_steps import durable_run
from ._openai_streams import ModelCall, closing, note_finish_reasons
from ._steps import AgentRun, step


class DurableModel(ModelWrapper):
    def __init__(self, wrapped: agents.Model) -> None:
        super().__init__(wrapped)
        watch_completions(wrapped, note_finish_reasons)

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
        saved = await self._step(run, args, kwargs, streams=run.settings.topic is not None)
        response, usage = _to_response(saved), deserialize_usage({"requests": 1} | saved["usage"])
        return agents.ModelResponse(response.output, usage, saved["id"], saved.get("request_id"), saved.get("raw_usage"))

    async def stream_response(self, *args: Any, **kwargs: Any) -> AsyncIterator[Any]:
        if (run := durable_run()) is None:
            async with closing(self.wrapped.stream_response(*args, **kwargs)) as events:
                async for event in events:
                    yield event
            return
        response = _to_response(await self._step(run, args, kwargs, streams=True))
        yield ResponseCompletedEvent.construct(type="response.completed", response=response, sequence_number=0)

    async def _step(self, run: AgentRun, args: Any, kwargs: Any, *, streams: bool) -> dict[str, Any]:
        tools, handoffs = (kwargs["tools"], kwargs["handoffs"]) if "tools" in kwargs else (args[3], args[5])
        if "input" in kwargs:
            kwargs = kwargs | {"input": with_notes(run, kwargs["input"])}
        else:
            args = (args[0], with_notes(run, args[1]), *args[2:])

        async def classified() -> dict[str, Any]:
            try:
                if streams:
                    reply = _save(await ModelCall(run, self.wrapped, args, kwargs).whole_reply())
                else:
                    reply = _save(await self.wrapped.get_response(*args, **kwargs))
            except Exception as error:
                if failure := _step_error(error):
                    raise failure from error
                raise
            separate_ids(run, function_calls(reply["output"]), "call_id")
            return reply | {"tools": called_tools(reply["output"], tools, handoffs)}

        saved: dict[str, Any] = await step(run.job, "model", classified)
        note_ids(run, function_calls(saved["output"]), "call_id")
        follow_journal(run, saved, tools, handoffs)
        return saved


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


def _save(reply: agents.ModelResponse) -> dict[str, Any]:
    usage = serialize_usage(reply.usage)
    usage["input_tokens_details"] = usage["input_tokens_details"][0]  # as in a Response
    usage["output_tokens_details"] = usage["output_tokens_details"][0]
    items: list[Any] = reply.output
    output = [dict(item) if isinstance(item, dict) else item.to_dict(mode="json", warnings=False) for item in items]
    saved = {"id": reply.response_id, "output": output, "usage": usage}
    return saved | {"request_id": reply.request_id, "raw_usage": reply.raw_usage}


def _to_response(saved: dict[str, Any]) -> Response:
    """`construct` is as lenient as the client: unknown fields stay, and unset ones stay unset."""
    usage = saved["usage"] if "total_tokens" in saved["usage"] else None
    return Response.construct(id=saved["id"], output=saved["output"], usage=usage)


def _step_error(error: Exception) -> Exception | None:
    if isinstance(error, openai.APIStatusError):
        delay = _upstream_seconds(error.response.headers.get("retry-after"))
        status_code = error.status_code
        return step_error(
            str(error), rejected=is_rejection(status_code), retry_after=delay, status_code=status_code, code=error.code
        )
    if isinstance(error, openai.APIError) and (status := status_of(error.code, error.type)):  # an event of a stream
        return step_error(str(error), rejected=is_rejection(status), status_code=status, code=error.code)
    if isinstance(error, NotImplementedError):
        return step_error(f"the model does not support the call: {error}", rejected=True)
    if isinstance(error, agents.ModelBehaviorError):
        return _reply_error(error)
    if isinstance(error, agents.AgentsException):
        return PermanentError(f"{type(error).__name__}: {error}")
    return None


def _reply_error(error: Exception) -> Exception:
    """Classify a failure in a reply with the status 200. The SDK keeps the provider's code and type only in its text."""
    fields = dict(re.findall(r"\b(code|type)(?:=|': )'?(?!None)(\w+)", str(error)))
    status = status_of(fields.get("code"), fields.get("type"))
    lacks_cause = not fields and re.search(r"`(response\.failed|response\.error|error)`|has no choices", str(error))
    rejected = is_rejection(status) if status else not lacks_cause
    return step_error(f"{type(error).__name__}: {error}", rejected=rejected, status_code=status, code=fields.get("code"))
