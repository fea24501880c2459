"""Runs an approved call with edited arguments. The SDK ties an approval to the model's own, so its items keep those."""

import json
from typing import Any

import agents
from agents.tool_context import ToolContext

from ._approvals import edit_note
from ._openai_internals import replace_arguments
from ._steps import AgentRun


def call_key(agent: agents.AgentBase[Any] | None, call_id: str | None, arguments: str | None) -> str:
    """The approvals of sub-agents share one list, and their calls may have the same IDs."""
    return json.dumps([agent and agent.name, call_id, arguments])


def set_edits(run: AgentRun, edits: dict[str, dict[str, Any] | None]) -> None:
    """Take the decisions of one round of approvals, by their `call_key`."""
    run.asker.memo.setdefault("edits", {}).update(edits)


def apply_edit(run: AgentRun, context: ToolContext[Any]) -> str | None:
    """Give the context of a tool or of its guardrail the call's edited arguments, and return them if there are any."""
    original = context.tool_call.arguments if context.tool_call else None
    args = run.asker.memo.get("edits", {}).get(call_key(context.agent, context.tool_call_id, original))
    if args is None:
        return None
    run.asker.memo.setdefault("notes", {})[run.branch.label, context.tool_call_id] = edit_note(context.tool_name, args)
    replace_arguments(context, json.dumps(args))
    return context.tool_arguments


def with_notes(run: AgentRun, input: Any) -> Any:
    """Return the input of a model, in which the output of each edited call begins with a note."""
    notes = run.asker.memo.get("notes")
    if not notes or isinstance(input, str):
        return input

    def noted(item: dict[str, Any]) -> dict[str, Any]:
        if item.get("type") != "function_call_output" or not (note := notes.get((run.branch.label, item["call_id"]))):
            return item
        if isinstance(output := item["output"], str):
            return item | {"output": f"{note}\n{output}"}
        return item | {"output": [{"type": "input_text", "text": note}, *output]}

    return [noted(item) for item in input]
