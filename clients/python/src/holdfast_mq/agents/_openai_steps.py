"""Makes steps of the tools, guardrails and handoffs of the Agents SDK."""

import contextlib
import copy
import functools
import inspect
from collections.abc import Awaitable, Callable, Sequence
from typing import Any

import agents
from agents.tool import get_function_tool_origin
from agents.tool_context import ToolContext
from pydantic_core import to_json, to_jsonable_python

from ..errors import PermanentError
from . import _openai_internals as internals
from ._identity import put_off
from ._openai_edits import apply_edit
from ._steps import (
    AgentRun,
    Settings,
    agent_run,
    current_run,
    in_step,
    not_durable,
    step,
    too_large_for_model,
    tool_call,
    workflow_job,
)
from ._values import pack, unpack

Agents = Sequence[agents.Agent[Any]]
"""The agents that were passed to `durable`."""

_MARK = "_holdfast_durable"
_ORIGINAL = "_holdfast_tool"
_HOSTED_TOOLS = (  # they are a part of the model's call
    agents.CodeInterpreterTool,
    agents.FileSearchTool,
    agents.ImageGenerationTool,
    agents.ProgrammaticToolCallingTool,
    agents.ToolSearchTool,
    agents.WebSearchTool,
)


def durable_run() -> AgentRun | None:
    """Return the run whose calls are steps. Without one, a wrapper passes its call on."""
    run, job = current_run(), workflow_job()
    if job and not run and not in_step(job):
        raise not_durable("a call of Runner in a workflow", "call holdfast_mq.agents.openai.run instead")
    return run


def mark[F: Callable[..., Any]](wrapper: F) -> F:
    setattr(wrapper, _MARK, True)
    return wrapper


def is_marked(function: object) -> bool:
    return getattr(function, _MARK, False) is True


def original_of(tool: agents.FunctionTool) -> agents.FunctionTool:
    return getattr(tool.on_invoke_tool, _ORIGINAL, tool)


def durable_tool(tool: agents.Tool, known: Agents) -> agents.Tool:
    if not isinstance(tool, agents.FunctionTool):
        _check_hosted(tool)
        return tool
    if is_marked(tool.on_invoke_tool):
        return tool
    origin = get_function_tool_origin(tool)
    wrapper = copy.copy(tool)
    if origin and origin.type == agents.ToolOriginType.AGENT_AS_TOOL:
        _check_agent_tool(tool, origin.agent_name, known)
        wrapper.on_invoke_tool = _invoke_as_branch(tool)
    else:
        wrapper.on_invoke_tool = _invoke_as_step(tool)
        wrapper.timeout_seconds = None  # it applies inside the step, which saves its outcome
    setattr(wrapper.on_invoke_tool, _ORIGINAL, tool)
    if callable(tool.needs_approval):
        wrapper.needs_approval = _decide_in_step(tool)
    wrapper.tool_input_guardrails = durable_guardrails(tool.tool_input_guardrails)
    wrapper.tool_output_guardrails = durable_guardrails(tool.tool_output_guardrails)
    return wrapper


def _check_hosted(tool: agents.Tool) -> None:
    if isinstance(tool, agents.HostedMCPTool):
        if tool.on_approval_request:
            raise not_durable("on_approval_request of a HostedMCPTool", "remove it, so that each approval is an ask")
    elif not isinstance(tool, _HOSTED_TOOLS) and not (isinstance(tool, agents.ShellTool) and tool.executor is None):
        raise not_durable(f"the {type(tool).__name__} {tool.name!r}", "replace it with a function tool")


def _check_agent_tool(tool: agents.FunctionTool, agent_name: str | None, known: Agents) -> None:
    if not any(agent is internals.agent_of(tool) for agent in known):
        raise not_durable(f"the tool {tool.name!r}", f"pass its agent {agent_name!r} to durable too")
    options = internals.tool_options(tool) | {"timeout_seconds": tool.timeout_seconds}
    for option in ("session", "run_config", "timeout_seconds"):
        if options.get(option) is not None:
            remedy = "call holdfast_mq.agents.openai.run in a function tool instead"
            raise not_durable(f"the option {option} of the agent tool {tool.name!r}", remedy)


def _invoke_as_branch(tool: agents.FunctionTool) -> Callable[[ToolContext[Any], str], Awaitable[Any]]:
    """The sub-agent's calls are steps, but the tool is none, because the runner must see its approvals in every run."""

    @mark
    async def invoke(context: ToolContext[Any], arguments: str) -> Any:
        if (run := durable_run()) is None:
            return await tool.on_invoke_tool(context, arguments)
        arguments = apply_edit(run, context) or arguments
        with agent_run(run.job, f"{tool.name}:{context.tool_call_id}", Settings(), asker=run.asker):
            return await tool.on_invoke_tool(context, arguments)

    return invoke


def _invoke_as_step(tool: agents.FunctionTool) -> Callable[[ToolContext[Any], str], Awaitable[Any]]:
    async def save(run: AgentRun, context: ToolContext[Any], arguments: str) -> dict[str, Any]:
        try:
            with tool_call(run.job, in_thread=internals.runs_in_thread(tool)):
                output, is_error = await internals.invoke(tool, context, arguments)
        except (agents.ModelBehaviorError, agents.UserError) as error:
            raise PermanentError(f"{type(error).__name__}: {error}") from error
        return {"output": _pack_output(tool, output)} | ({"is_error": True} if is_error else {})

    @mark
    async def invoke(context: ToolContext[Any], arguments: str) -> Any:
        if run := durable_run():
            arguments = apply_edit(run, context) or arguments
            label = f"{tool.name}:{context.tool_call_id}"
            saved = await step(
                run.job, label, lambda: save(run, context, arguments), context=context.context, if_too_large=_as_error
            )
            output, is_error = unpack(saved["output"]), "is_error" in saved
        else:
            output, is_error = await internals.invoke(tool, context, arguments)
        if is_error:
            internals.mark_as_error(context)
        return output

    return invoke


def _as_error(saved: dict[str, Any], size: int) -> dict[str, Any]:
    """The text of a `failure_error_function` looks like a result, so the model also gets a result's start."""
    start = too_large_for_model(size, str(unpack(saved["output"])))
    text = start if "is_error" in saved else f"{too_large_for_model(size, None)} It begins: {start}"
    return {"output": pack(text), "is_error": True}


def _pack_output(tool: agents.FunctionTool, output: Any) -> list[Any]:
    """An output that JSON does not restore is saved as the text that the model gets for it."""
    with contextlib.suppress(ValueError):
        packed = pack(output)
        if packed[0] == "json" or str(unpack(packed)) == str(output):
            return packed
    return pack(str(output) if tool.output_json_schema is None else to_json(output).decode())


def _decide_in_step(tool: agents.FunctionTool) -> Callable[[Any, dict[str, Any], str], Awaitable[bool]]:
    """A policy that changed its decision in a replay could run a call that is waiting for its approval."""

    async def needs_approval(context: Any, args: dict[str, Any], call_id: str) -> bool:
        decide = functools.partial(internals.needs_approval, tool, context, args, call_id)
        run = durable_run()
        return bool(await (step(run.job, f"needs_approval:{call_id}", decide) if run else decide()))

    return needs_approval


def durable_guardrails[T](guardrails: list[T] | None) -> list[T]:
    return [_durable_guardrail(guardrail) for guardrail in guardrails or ()]


def _durable_guardrail(guardrail: Any) -> Any:
    function, name = guardrail.guardrail_function, guardrail.get_name()
    if is_marked(function):
        return guardrail
    guards_tool = isinstance(guardrail, agents.ToolInputGuardrail | agents.ToolOutputGuardrail)

    async def call(args: tuple[Any, ...]) -> Any:
        output = function(*args)
        return await output if inspect.isawaitable(output) else output

    async def save(args: tuple[Any, ...]) -> dict[str, Any]:
        output = await call(args)
        decision = {"behavior": output.behavior} if guards_tool else {"tripwire_triggered": bool(output.tripwire_triggered)}
        try:
            return decision | {"output_info": pack(output.output_info)}
        except ValueError:
            return decision | {"output_info": pack(to_jsonable_python(output.output_info, fallback=str))}

    @mark
    async def check(*args: Any) -> Any:
        if (run := durable_run()) is None:
            return await call(args)
        context = args[0].context if guards_tool else args[0]
        if guards_tool:
            apply_edit(run, context)
        label = f"guardrail:{name}:{context.tool_call_id}" if guards_tool else f"guardrail:{name}"
        saved = await step(run.job, label, lambda: save(args), context=context.context)
        kind = agents.ToolGuardrailFunctionOutput if guards_tool else agents.GuardrailFunctionOutput
        return kind(**saved | {"output_info": unpack(saved["output_info"])})

    wrapper = copy.copy(guardrail)
    wrapper.name, wrapper.guardrail_function = name, check
    return wrapper


def durable_handoff(handoff: agents.Handoff[Any, Any], known: Agents) -> agents.Handoff[Any, Any]:
    """The step saves the effects of `on_handoff`."""
    if is_marked(handoff.on_invoke_handoff):
        return handoff

    def find(name: str) -> agents.Agent[Any]:
        matches = [agent for agent in known if agent.name == name]
        if len(matches) != 1:
            remedy = f"give its agent {name!r} a unique name" if matches else f"pass its agent {name!r} to durable too"
            raise not_durable(f"the handoff {handoff.tool_name!r}", remedy)
        return matches[0]

    async def save(context: agents.RunContextWrapper[Any], arguments: str) -> str:
        try:
            target = await handoff.on_invoke_handoff(context, arguments)
        except (agents.ModelBehaviorError, agents.UserError) as error:
            raise PermanentError(f"{type(error).__name__}: {error}") from error
        if find(target.name) is not target:
            raise not_durable(f"the handoff {handoff.tool_name!r}", f"pass its agent {target.name!r} to durable too")
        return str(target.name)

    @mark
    async def invoke(context: agents.RunContextWrapper[Any], arguments: str) -> Any:
        if (run := durable_run()) is None:
            return await handoff.on_invoke_handoff(context, arguments)
        name = await step(run.job, handoff.tool_name, lambda: save(context, arguments), context=context.context)
        if all(agent.name != name for agent in known):
            raise put_off(run.job, f"the job has handed off to the agent {name!r}; keep that name until its jobs have ended")
        return find(name)

    find(handoff.agent_name)
    wrapper = copy.copy(handoff)
    wrapper.on_invoke_handoff = invoke
    return wrapper
