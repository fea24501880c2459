"""The few facts that the Agents SDK does not make public. They limit the range of versions that the adapter supports."""

import inspect
import json
from collections.abc import Callable
from typing import Any

import agents
from agents.models._persistent_reasoning import has_persistent_reasoning as has_persistent_reasoning
from agents.models.fake_id import FAKE_RESPONSES_ID
from agents.tool import _DEFAULT_FAILURE_HANDLED_ATTR, _SYNC_FUNCTION_TOOL_MARKER, _invoke_function_tool_with_metadata
from agents.tool_context import ToolContext
from agents.usage import _derive_missing_response_total, _extract_raw_usage_snapshot, _response_usage_to_usage
from agents.util._approvals import evaluate_function_tool_approval


class ModelWrapper(agents.Model):
    """Lets the runner build the same requests as for the wrapped model."""

    def __init__(self, wrapped: agents.Model) -> None:
        self.wrapped = wrapped

    def _supports_default_prompt_cache_key(self) -> bool:
        return bool(getattr(self.wrapped, "_supports_default_prompt_cache_key", bool)())

    def _get_request_settings(self, *args: Any, **kwargs: Any) -> agents.ModelSettings:
        return self.wrapped._get_request_settings(*args, **kwargs)

    async def _cleanup_on_run_end(self, owner: object) -> None:
        await self.wrapped._cleanup_on_run_end(owner)


async def invoke(tool: agents.FunctionTool, context: ToolContext[Any], arguments: str) -> tuple[Any, bool]:
    """Call a tool within its timeout. Also report whether the output is the SDK's text for an error."""
    result = await _invoke_function_tool_with_metadata(function_tool=tool, context=context, arguments=arguments)
    return result.output, result.is_sdk_generated_error


def runs_in_thread(tool: agents.FunctionTool) -> bool:
    return bool(getattr(tool.on_invoke_tool, _SYNC_FUNCTION_TOOL_MARKER, False))


def mark_as_error(context: ToolContext[Any]) -> None:
    """Exempt the call's output from the tool's output schema."""
    setattr(context, _DEFAULT_FAILURE_HANDLED_ATTR, True)


async def needs_approval(tool: agents.FunctionTool, context: Any, args: dict[str, Any], call_id: str) -> bool:
    """Apply the tool's policy. The SDK also requires an approval if validation would change what the policy has seen."""
    approval = await evaluate_function_tool_approval(tool, context, json.dumps(args), call_id)
    return approval.outcome != "invoke"


def lazy_fields(agent: agents.Agent[Any]) -> set[str]:
    """Return the fields that were declared with `lazy`. Reading one before its first run is an error."""
    return set(agent._lazy_config.fields) if agent._lazy_config else set()


def agent_of(tool: agents.FunctionTool) -> object:
    """Return the agent on which `as_tool` was called. Its clones have the same name."""
    return tool._agent_instance


def tool_options(tool: agents.FunctionTool) -> dict[str, Any]:
    """Return the variables of the call of `Agent.as_tool` or `function_tool` that has made a tool."""
    function = getattr(tool.on_invoke_tool, "_invoke_tool_impl", tool.on_invoke_tool)
    return dict(inspect.getclosurevars(function).nonlocals) if inspect.isfunction(function) else {}


def replace_arguments(context: ToolContext[Any], arguments: str) -> None:
    context.tool_arguments = arguments
    context._function_tool_arguments = None


def problem_with(tool: agents.FunctionTool, arguments: str) -> str | None:
    """Validate a call without running it. A strict schema does not tell which arguments have defaults."""
    options = tool_options(tool)
    try:
        if prepare := options.get("_prepare_arguments"):
            prepare(arguments, tool.name)
        elif adapter := options.get("params_adapter"):
            adapter.validate_python(json.loads(arguments or "{}"))
        elif missing := set(tool.params_json_schema.get("required", ())).difference(json.loads(arguments or "{}")):
            return f"the arguments lack {min(missing)!r}"
    except (agents.ModelBehaviorError, ValueError, TypeError) as error:
        return str(error)
    return None


def to_model_response(response: Any, settings: agents.ModelSettings) -> agents.ModelResponse:
    """Convert the last event of a stream into what a call without a stream returns."""
    _derive_missing_response_total(response)
    return agents.ModelResponse(
        response.output,
        _response_usage_to_usage(response.usage) if response.usage else agents.Usage(requests=1),
        None if response.id == FAKE_RESPONSES_ID else response.id,
        getattr(response, "_request_id", None),
        _extract_raw_usage_snapshot(response) if settings.preserve_raw_usage else None,
    )


def watch_completions(model: agents.Model, watch: Callable[[Any], Any]) -> None:
    """Pass each reply or stream of Chat Completions through `watch`. The model's own results omit the finish reason."""
    if not isinstance(model, agents.OpenAIChatCompletionsModel) or "_fetch_response" in vars(model):
        return
    fetch: Any = model._fetch_response

    async def fetch_watched(*args: Any, **kwargs: Any) -> Any:
        fetched = await fetch(*args, **kwargs)
        return (fetched[0], watch(fetched[1])) if isinstance(fetched, tuple) else watch(fetched)

    vars(model)["_fetch_response"] = fetch_watched
