"""Asks for the approval of an agent's tool calls."""

import asyncio
import json
from collections.abc import Sequence
from typing import Any, NamedTuple

from pydantic_core import to_json

from .._workflow._journal import dump
from ._deploys import ask_label, past_of
from ._steps import AgentRun, current_branch

DENIED = "The user has denied this call."
EXPIRED = "Nobody has approved this call in time."
MAX_QUESTION = 8 << 10
MAX_AT_ONCE = 16  # a job may have 64 open asks, and its sub-agents ask too


class ToolCall(NamedTuple):
    id: str
    tool: str
    args: Any


async def ask_for_approvals(run: AgentRun, calls: Sequence[ToolCall]) -> list[str | None]:
    """Return None for each approved call, and for any other the text that the model gets as its result."""
    denials: list[str | None] = []
    for start in range(0, len(calls), MAX_AT_ONCE):
        denials += await asyncio.gather(*(_ask(run, call) for call in calls[start : start + MAX_AT_ONCE]))
    return denials


async def _ask(run: AgentRun, call: ToolCall) -> str | None:
    label = f"{call.tool}:{call.id}"
    past = past_of(run, call.id, label)
    if past.needs_approval is False:  # a deploy has added the approval
        if not past.was_asked:
            return None
        run.branch.next_name(label)  # passes the step in which the tool itself has required the ask
    name = current_branch(run.job).next_name(ask_label(call.id))
    answer = await run.job.aask(name, _question(call), run.settings.approval_timeout, notify=run.settings.notify)
    if answer is None:
        return EXPIRED
    return None if answer else DENIED


def _question(call: ToolCall) -> dict[str, Any]:
    """Arguments that do not fit into a question become the start of their JSON, in which no long value hides a short one."""
    data = to_json(call.args, fallback=str, bytes_mode="base64", inf_nan_mode="strings")
    question = {"tool": call.tool, "args": json.loads(data)}
    if len(dump(question)) <= MAX_QUESTION:
        return question
    text = to_json(_shortest_first(question["args"])).decode()[:MAX_QUESTION]
    while len(dump(question)) > MAX_QUESTION and text:
        text = text[: len(text) * 9 // 10]
        question |= {"args": text, "truncated": True}
    return question


def _shortest_first(value: Any) -> Any:
    if isinstance(value, list):
        return [_shortest_first(item) for item in value]
    if not isinstance(value, dict):
        return value
    return {name: _shortest_first(item) for name, item in sorted(value.items(), key=lambda field: len(to_json(field)))}
