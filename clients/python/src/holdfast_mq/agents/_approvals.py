"""Asks for the approval of an agent's tool calls."""

import asyncio
import json
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple, NotRequired, TypedDict

from pydantic_core import to_json

from .._codec._shapes import Shape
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
    check_edit: Callable[[dict[str, Any]], object]
    """Raises ValueError unless the tool takes these arguments instead."""


class Decision(NamedTuple):
    denial: str | None = None
    """The text that the model gets as the result of a call that is not approved."""
    args: dict[str, Any] | None = None
    """The arguments that replace those of an approved call."""


class _Fields(TypedDict):
    approved: bool
    reason: NotRequired[str]
    args: NotRequired[dict[str, Any]]


class _Answer(Shape):
    """Decodes the answer for one call. An error reopens the ask."""

    def __init__(self, call: ToolCall) -> None:
        super().__init__(bool | _Fields)
        self._call = call

    def json_kinds(self) -> list[str]:
        return ["boolean", "object"]

    def decode(self, value: Any, loose: bool = False) -> Decision:
        fields = dict(value) if isinstance(value, dict) else {"approved": value}
        if fields.get("reason") in (None, ""):  # as a form sends it
            fields.pop("reason", None)
        match fields:
            case {"approved": bool(approved), **others} if not others:
                return Decision(None if approved else DENIED)
            case {"approved": False, "reason": str(reason), **others} if not others:
                return Decision(f"{DENIED} Reason: {reason}")
            case {"approved": True, "args": dict(args), **others} if not others:
                self._call.check_edit(args)
                return Decision(args=args)
        raise ValueError('answer true, false, {"approved": false, "reason": "..."} or {"approved": true, "args": {...}}')


def edit_note(tool: str, args: dict[str, Any]) -> str:
    """Return the text that tells the model of an edit."""
    return f"The user has approved the call of {tool} with these arguments instead: {dump(args).decode()}"


async def ask_for_approvals(run: AgentRun, calls: Sequence[ToolCall]) -> list[Decision]:
    decisions: list[Decision] = []
    for start in range(0, len(calls), MAX_AT_ONCE):
        decisions += await asyncio.gather(*(_ask(run, call) for call in calls[start : start + MAX_AT_ONCE]))
    return decisions


async def _ask(run: AgentRun, call: ToolCall) -> Decision:
    label = f"{call.tool}:{call.id}"
    past = past_of(run, call.id, label)
    if past.needs_approval is False:  # a deploy has added the approval
        if not past.was_asked:
            return Decision()
        run.branch.next_name(label)  # passes the step in which the tool itself has required the ask
    name = current_branch(run.job).next_name(ask_label(call.id))
    timeout, notify = run.settings.approval_timeout, run.settings.notify
    decision: Decision = await run.job.aask(
        name, _question(call), timeout, type=_Answer(call), default=Decision(EXPIRED), notify=notify
    )
    return decision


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
