"""Runs an agent of the OpenAI Agents SDK in a workflow: `durable(agent, *sub_agents)`, then `await run(agent, input)`."""

import contextlib
import dataclasses
import json
from typing import Any

import agents

from .._transport._wire import Duration
from ..errors import InvalidError
from ._approvals import ToolCall, ask_for_approvals
from ._openai_deploys import run_input
from ._openai_edits import call_key, set_edits
from ._openai_internals import has_persistent_reasoning, lazy_fields, problem_with
from ._openai_models import DurableProvider, durable_model
from ._openai_sessions import DurableSession
from ._openai_steps import Agents, durable_guardrails, durable_handoff, durable_tool, original_of
from ._steps import (
    NotDurableError,
    Notify,
    Settings,
    agent_run,
    current_run,
    not_durable,
    warn_in_plain_task,
    workflow_job,
)
lazy from ._openai_mcp import make_server_durable  # importing mcp takes long

__all__ = ["durable", "run"]


def durable(agent: agents.Agent[Any], *sub_agents: agents.Agent[Any]) -> None:
    """Prepare agents for `run`, in place. Outside a workflow, they behave as before.

    Pass every agent that was given to `Agent.as_tool` or `handoff`, also by a sub-agent.
    """
    found: dict[int, agents.Agent[Any]] = {}
    pending = [agent, *sub_agents]
    for member in pending:
        if not isinstance(member, agents.Agent):
            raise InvalidError(f"durable takes agents, not {member!r}")
        if id(member) not in found:
            found[id(member)] = member
            pending += [target for target in member.handoffs if isinstance(target, agents.Agent)]
    known = list(found.values())
    for member in known:
        _make_durable(member, known)


async def run(
    agent: agents.Agent[Any],
    input: str | list[agents.TResponseInputItem] | agents.RunState[Any],
    *,
    topic: str | None = None,
    approval_timeout: Duration | None = None,
    notify: Notify | None = None,
    **options: Any,
) -> agents.RunResult:
    """Like `Runner.run`, whose options it takes. In a workflow, each call is a step, and each approval is an ask.

    With a `topic`, the model's text is streamed to that topic of the job's output. `notify` gets each ask, and a call that
    is not approved within `approval_timeout` is denied.
    """
    settings, job = Settings(topic, approval_timeout, notify), workflow_job()
    if job is None:
        warn_in_plain_task()
        return await agents.Runner.run(agent, input, **options)
    given = options.pop("run_config", None) or {}
    try:
        durable(agent)
        config = _durable_config(agents.RunConfig(**given) if isinstance(given, dict) else given)
        if options.get("session") is not None:
            options["session"] = DurableSession(job, options["session"])
    except NotDurableError as error:  # inside a tool, the SDK would hide it from everyone but the model
        raise job._misuse(str(error)) from None
    async with contextlib.AsyncExitStack() as stack:
        if isinstance(given, dict) and "model_provider" not in given:
            stack.push_async_callback(config.model_provider.aclose)
        branch = stack.enter_context(agent_run(job, agent.name, settings))
        branch.identify(run_input(input))
        result = await agents.Runner.run(agent, input, run_config=config, **options)
        options.pop("context", None)  # the state has it, together with the approvals
        while result.interruptions:
            result = await agents.Runner.run(agent, await _decide(result), run_config=config, **options)
    return result


async def _decide(result: agents.RunResult) -> agents.RunState[Any]:
    """Return the state with which an interrupted run continues."""
    state, items, run = result.to_state(), result.interruptions, current_run()
    assert run
    keys = [call_key(item.agent, item.call_id, item.arguments) for item in items]
    calls = [_to_approve(item, has_twin=keys.count(key) > 1) for item, key in zip(items, keys, strict=True)]
    decisions = await ask_for_approvals(run, calls)
    set_edits(run, {key: decision.args for key, decision in zip(keys, decisions, strict=True)})
    for item, decision in zip(items, decisions, strict=True):
        if decision.denial:
            state.reject(item, rejection_message=decision.denial)
        else:
            state.approve(item)
    return state


def _to_approve(item: agents.ToolApprovalItem, *, has_twin: bool) -> ToolCall:
    def check_edit(edited: dict[str, Any]) -> None:
        tools = [tool for tool in item.agent.tools if isinstance(tool, agents.FunctionTool) and tool.name == item.name]
        if len(tools) != 1 or has_twin:
            raise ValueError("only a distinct call of a function tool can be edited; deny this one with a reason instead")
        if problem := problem_with(original_of(tools[0]), json.dumps(edited)):
            raise ValueError(problem)

    return ToolCall(item.call_id or "", item.name or "", _parse_arguments(item.arguments), check_edit)


def _parse_arguments(text: str | None) -> Any:
    try:
        return json.loads(text or "{}")
    except ValueError:
        return text


def _make_durable(agent: agents.Agent[Any], known: Agents) -> None:
    """Wrap the parts of an agent that are not wrapped yet."""
    if any(kind.__name__ == "SandboxAgent" for kind in type(agent).__mro__):
        raise not_durable(f"the SandboxAgent {agent.name!r}", "use an Agent with function tools")
    if deferred := lazy_fields(agent) - {"instructions"}:
        raise not_durable(f"the lazy {min(deferred)} of the agent {agent.name!r}", "pass function tools directly")
    if agent.skills or agent.plugins:  # the SDK adds their tools and MCP servers during the run, so they would be no steps
        raise not_durable(f"the skills and plugins of the agent {agent.name!r}", "use instructions, tools and mcp_servers")
    _check_model_settings(agent.model_settings)
    tools = [durable_tool(tool, known) for tool in agent.tools]
    if any(new is not old for new, old in zip(tools, agent.tools, strict=True)):  # or the SDK would fail concurrent runs
        agent.tools = tools
    agent.handoffs = [durable_handoff(h, known) if isinstance(h, agents.Handoff) else h for h in agent.handoffs]
    agent.input_guardrails = durable_guardrails(agent.input_guardrails)
    agent.output_guardrails = durable_guardrails(agent.output_guardrails)
    if isinstance(agent.model, agents.Model):
        agent.model = durable_model(agent.model)
    for position, server in enumerate(agent.mcp_servers):
        make_server_durable(server, position)


def _durable_config(config: agents.RunConfig) -> agents.RunConfig:
    if config.sandbox is not None:
        raise not_durable("RunConfig.sandbox", "use function tools")
    if config.input_queue is not None:
        raise not_durable("RunConfig.input_queue", "take new input with job.areceive between runs")
    if config.model_settings:
        _check_model_settings(config.model_settings)
    return dataclasses.replace(
        config,
        model=durable_model(config.model) if isinstance(config.model, agents.Model) else config.model,
        model_provider=DurableProvider(config.model_provider),
        input_guardrails=durable_guardrails(config.input_guardrails),
        output_guardrails=durable_guardrails(config.output_guardrails),
    )


def _check_model_settings(settings: agents.ModelSettings) -> None:
    if settings.timeout is not None:
        raise not_durable("ModelSettings.timeout", "set the timeout of the model's client instead")
    if settings.retry is not None:
        raise not_durable("ModelSettings.retry", "remove it, because the workflow's max_attempts and backoff apply")
    if has_persistent_reasoning(settings):
        raise not_durable("persistent reasoning", "remove it from ModelSettings.reasoning")
