"""Makes the Agents SDK treat the tool calls of a saved reply as the earlier runs of the job did."""

import contextlib
import copy
import hashlib
import inspect
import json
from typing import Any

import agents

from ._deploys import changed_tool, missing_tool, past_of
from ._identity import digest
from ._openai_internals import problem_with
from ._openai_steps import is_marked, original_of
from ._steps import AgentRun


def mcp_label(position: int, tool: str, arguments: object) -> str:
    """A server does not get the call's ID, so the arguments tell parallel calls apart."""
    call = hashlib.sha256(json.dumps([position, arguments], sort_keys=True).encode()).hexdigest()[:12]
    return f"{tool}:{call}"


def note_mcp_tools(run: AgentRun, tools: list[str], position: int) -> None:
    run.branch.memo.update({f"server:{tool}": position for tool in tools})


def run_input(input: object) -> object:
    """It omits system prompts, which a deploy may change, and the items of a session, to which the run itself adds."""
    if not isinstance(input, list):
        return input
    return [item for item in input if not (isinstance(item, dict) and item.get("role") in ("system", "developer"))]


def called_tools(output: list[Any], tools: list[agents.Tool], handoffs: list[agents.Handoff[Any, Any]]) -> dict[str, str]:
    """Return the names of the agent's tools and handoffs that a reply calls, with the digests of the tools' schemas."""
    schemas = {tool.name: getattr(tool, "params_json_schema", None) for tool in tools}
    schemas |= dict.fromkeys(handoff.tool_name for handoff in handoffs)
    return {call["name"]: digest(schemas[call["name"]]) for call in function_calls(output) if call["name"] in schemas}


def follow_journal(
    run: AgentRun, reply: dict[str, Any], tools: list[agents.Tool], handoffs: list[agents.Handoff[Any, Any]]
) -> None:
    """`tools` is the runner's list for this turn. Other jobs share its items, so copies replace them."""
    schemas = called_tools(reply["output"], tools, handoffs)
    if missing := set(reply["tools"]).difference(schemas):
        raise missing_tool(run, min(missing))
    calls = function_calls(reply["output"])
    for index, tool in enumerate(tools):
        if isinstance(tool, agents.FunctionTool):
            past = {call["call_id"]: _needed_approval(run, tool, call) for call in calls if call["name"] == tool.name}
            if schemas.get(tool.name) != reply["tools"].get(tool.name):
                _check_arguments(run, tool, [call for call in calls if past.get(call["call_id"]) is not None])
            if any(needed not in (None, tool.needs_approval) for needed in past.values()):
                tools[index] = _with_approvals(tool, past)


def function_calls(output: list[Any]) -> list[dict[str, Any]]:
    return [item for item in output if item.get("type") == "function_call"]


def _check_arguments(run: AgentRun, tool: agents.FunctionTool, begun: list[dict[str, Any]]) -> None:
    """The SDK validates a call inside its step, so one that has finished keeps its result."""
    for call in begun:
        step = run.job._durable("step").saved_calls.get(run.branch.peek_name(f"{tool.name}:{call['call_id']}"))
        if not (step and step.is_outcome) and problem_with(original_of(tool), call["arguments"]):
            raise changed_tool(run, tool.name)


def _needed_approval(run: AgentRun, tool: agents.FunctionTool, call: dict[str, Any]) -> bool | None:
    label = f"{tool.name}:{call['call_id']}"
    if not is_marked(tool.on_invoke_tool) and (position := run.branch.memo.get(f"server:{tool.name}")) is not None:
        with contextlib.suppress(ValueError):
            label = mcp_label(position, tool.name, json.loads(call["arguments"] or "{}"))
    return past_of(run, call["call_id"], label).needs_approval


def _with_approvals(tool: agents.FunctionTool, past: dict[str, bool | None]) -> agents.FunctionTool:
    policy: Any = tool.needs_approval

    async def needs_approval(context: Any, args: dict[str, Any], call_id: str) -> bool:
        decision = policy(context, args, call_id) if callable(policy) else policy  # it may be a saved step
        if inspect.isawaitable(decision):
            decision = await decision
        return bool(decision if past.get(call_id) is None else past[call_id])

    bound = copy.copy(tool)
    is_inverted = not callable(policy) and set(past.values()) == {not policy}
    bound.needs_approval = not policy if is_inverted else needs_approval  # with a function, empty arguments always ask
    return bound
