"""The few facts that the Agents SDK does not make public. They limit the range of versions that the adapter supports."""

from __future__ import annotations

import inspect
import json
from typing import Any

import agents
from agents.models._persistent_reasoning import has_persistent_reasoning as has_persistent_reasoning
from agents.tool import _DEFAULT_FAILURE_HANDLED_ATTR, _invoke_function_tool_with_metadata
from agents.tool_context import ToolContext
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


def mark_as_error(context: ToolContext[Any]) -> None:
    """Exempt the call's output from the tool's output schema."""
    setattr(context, _DEFAULT_FAILURE_HANDLED_ATTR, True)


async def needs_approval(tool: agents.FunctionTool, context: Any, args: dict[str, Any], call_id: str) -> bool:
    """Apply the tool's policy. The SDK also requires an approval if validation would change what the policy has seen."""
    approval = await evaluate_function_tool_approval(tool, context, json.dumps(args), call_id)
    return approval.outcome != "invoke"


def agent_of(tool: agents.FunctionTool) -> object:
    """Return the agent on which `as_tool` was called. Its clones have the same name."""
    return tool._agent_instance


def agent_tool_options(tool: agents.FunctionTool) -> dict[str, Any]:
    """Return the arguments of `Agent.as_tool`."""
    function = getattr(tool.on_invoke_tool, "_invoke_tool_impl", tool.on_invoke_tool)
    return dict(inspect.getclosurevars(function).nonlocals) if inspect.isfunction(function) else {}
