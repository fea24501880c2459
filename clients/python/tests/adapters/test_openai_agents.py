import asyncio
import sys
from pathlib import Path
from typing import Any

import agents
import pytest
from agent_harness import Harness
from agents import Agent, ModelSettings, RunConfig, function_tool
from agents.mcp import MCPServerStdio
from agents.sandbox import SandboxAgent
from mock_model import MockModel, Turn
from support_desk import Order, client_of

from holdfast_mq import PermanentError, StepFailedError
from holdfast_mq.agents._approvals import EXPIRED
from holdfast_mq.agents.openai import durable, run
from holdfast_mq.errors import InvalidError


def model_of(mock: MockModel, *turns: Turn) -> agents.Model:
    mock.scripts["go"] = list(turns)
    return agents.OpenAIResponsesModel("mock", client_of(mock.url))


def calls(*names: str) -> Turn:
    return Turn("", tuple((name, {}) for name in names))


async def output_of(agent: Agent, prompt: str = "go", **options: Any) -> Any:
    return (await run(agent, prompt, **options)).final_output


def tool_outputs(mock: MockModel) -> list[Any]:
    return [item["output"] for item in mock.requests[-1].body["input"] if item.get("type") == "function_call_output"]


@function_tool(needs_approval=True)
async def pay() -> str:
    return "paid"


def failed(code: str) -> dict[str, Any]:
    return {"type": "response.failed", "response": {"id": "r", "output": [], "error": {"code": code, "message": "no"}}}


INCOMPLETE = {"type": "response.incomplete", "response": {"id": "r", "incomplete_details": {"reason": "max_output_tokens"}}}


@pytest.mark.parametrize(
    ("fault", "fields"), [(400, {"status_code": 400, "code": "mock"}), (failed("bad"), {"code": "bad"}), (INCOMPLETE, {})]
)
def test_a_rejection_fails_at_once(h: Harness, mock: MockModel, fault: Any, fields: dict[str, Any]) -> None:
    agent = Agent("a", model=model_of(mock))
    mock.faults["go", 0] = [fault]
    with pytest.raises(StepFailedError, match="ModelRejectedError") as raised:
        h.run(lambda: output_of(agent, topic="token"))
    assert (raised.value.fields, len(mock.requests), h.handle.info().state) == (fields, 1, "dead")


@pytest.mark.parametrize(
    ("kind", "fault"),
    [
        *((agents.OpenAIResponsesModel, fault) for fault in (500, "cut", failed("server_error"))),
        *((agents.OpenAIChatCompletionsModel, fault) for fault in (429, "broken", "cut")),
    ],
)
def test_a_transient_failure_is_tried_again(h: Harness, mock: MockModel, kind: Any, fault: Any) -> None:
    agent = Agent("a", model=kind("mock", client_of(mock.url)))
    mock.scripts["go"], mock.faults["go", 0] = [Turn("Hello there.")], [fault]
    assert h.run(lambda: output_of(agent, topic="token")) == h.text() == "Hello there."
    assert len(mock.requests) == 2


@pytest.mark.parametrize("choice", ["name", "config name", "config instance"])
def test_each_choice_of_a_model_is_durable_and_keeps_its_default_settings(h: Harness, mock: MockModel, choice: str) -> None:
    model = model_of(mock, Turn("done"))
    agent = Agent("a", model="gpt-5" if choice == "name" else None)
    chosen = {"name": None, "config name": "gpt-5", "config instance": model}[choice]
    config = RunConfig(model=chosen, model_provider=agents.OpenAIProvider(openai_client=client_of(mock.url)))
    asyncio.run(agents.Runner.run(agent, "go", run_config=config))
    h.kills = True
    assert h.run(lambda: output_of(agent, run_config=config)) == "done"
    plain, saved = (request.body for request in mock.requests)
    assert (saved, h.steps(), h.text()) == (plain, ["a/model"], "")


class Opaque:
    def __str__(self) -> str:
        return "opaque"


def test_the_model_gets_the_same_text_for_each_kind_of_output(h: Harness, mock: MockModel) -> None:
    values = [None, (1, 2), {1: 0.5}, float("inf"), b"x", [Order(number=1)], Opaque(), [agents.ToolOutputText(text="t")]]

    @function_tool
    def get(index: int) -> Any:
        return values[index]

    turn = Turn("", tuple(("get", {"index": index}) for index in range(len(values))))
    agent = Agent("a", model=model_of(mock, turn, Turn("done")), tools=[get])
    asyncio.run(agents.Runner.run(agent, "go"))
    plain, h.kills = tool_outputs(mock), True
    h.run(lambda: output_of(agent))
    assert tool_outputs(mock) == plain


def test_a_tools_output_keeps_its_class_and_its_error_is_exempt_from_its_schema(h: Harness, mock: MockModel) -> None:
    @function_tool(output_type=Order)
    def broken() -> Order:
        raise ValueError

    @function_tool(output_type=Order)
    def find() -> Order:
        return Order(number=1)

    model = model_of(mock, calls("broken"), calls("find"))
    agent = Agent(
        "a", model=model, tools=[broken, find], tool_use_behavior={"stop_at_tool_names": ["find"]}, output_type=Order
    )
    h.kills = True

    async def main() -> int:
        return (await output_of(agent)).number

    assert h.run(main) == 1


def test_a_tools_timeout_is_saved(h: Harness, mock: MockModel) -> None:
    @function_tool(timeout=0.01)
    async def slow() -> None:
        h.events.append("slow")
        await asyncio.Event().wait()

    agent = Agent("a", model=model_of(mock, calls("slow"), calls("pay"), Turn("done")), tools=[slow, pay])
    assert (h.run(lambda: output_of(agent)), h.events.count("slow")) == ("done", 1)
    assert "timed out" in tool_outputs(mock)[0]


def test_a_tool_without_an_error_function_is_tried_again(h: Harness, mock: MockModel) -> None:
    @function_tool(failure_error_function=None)
    async def flaky() -> str:
        if not h.steps("retrying"):
            raise ConnectionError
        return "ok"

    agent = Agent("a", model=model_of(mock, calls("flaky"), Turn("done")), tools=[flaky])
    assert (h.run(lambda: output_of(agent)), tool_outputs(mock)) == ("done", ["ok"])


def test_an_approval_expires(h: Harness, mock: MockModel) -> None:
    agent, notified = Agent("a", model=model_of(mock, calls("pay"), Turn("done")), tools=[pay]), []
    h.run(lambda: output_of(agent, approval_timeout="1h", notify=lambda ask: notified.append(ask.name)))
    assert (tool_outputs(mock), notified) == ([EXPIRED], ["a/approve:call_go_0_0"])


def test_a_policy_decides_once_and_cannot_be_passed_by_coercion(h: Harness, mock: MockModel) -> None:
    seen = []

    async def is_large(_: object, args: dict[str, Any], call_id: str) -> bool:
        seen.append(args["amount"])
        return args["amount"] == 99

    @function_tool(needs_approval=is_large)
    async def refund(amount: int) -> int:
        return amount

    turn = Turn("", tuple(("refund", {"amount": amount}) for amount in (1, 99, "99")))
    agent = Agent("a", model=model_of(mock, turn, Turn("done")), tools=[refund])
    h.run(lambda: output_of(agent))
    assert ([ask.question["args"]["amount"] for ask in h.asks], seen) == (["99", 99], [1, 99])


def test_a_function_tool_may_run_an_agent_that_asks(h: Harness, mock: MockModel) -> None:
    @function_tool
    async def delegate() -> str:
        return await output_of(Agent("inner", model=model, tools=[pay]), "inner")

    model = model_of(mock, calls("delegate"), Turn("done"))
    mock.scripts["inner"], h.kills = [calls("pay"), Turn("aside")], True
    assert h.run(lambda: output_of(Agent("a", model=model, tools=[delegate]), topic="token")) == "done"
    assert (tool_outputs(mock), len(h.asks), len(mock.requests), h.text()) == (["aside"], 1, 4, "done")


def test_an_agent_tool_with_on_stream_gets_its_events(h: Harness, mock: MockModel) -> None:
    model, events = model_of(mock, Turn("", (("ask", {"input": "inner"}),)), Turn("done")), set()
    mock.scripts["inner"], h.kills = [Turn("aside")], True
    inner = Agent("inner", model=model)
    agent = Agent("a", model=model, tools=[inner.as_tool("ask", "", on_stream=lambda e: events.add(e["event"].type))])
    durable(agent, inner)
    assert (h.run(lambda: output_of(agent)), tool_outputs(mock), len(mock.requests)) == ("done", ["aside"], 3)
    assert "run_item_stream_event" in events


def test_each_guardrail_runs_once(h: Harness, mock: MockModel) -> None:
    checked: list[str] = []

    def guard(name: str, output: Any) -> Any:
        return lambda *_: checked.append(name) or output

    passed = agents.GuardrailFunctionOutput(Opaque(), False)
    tripped = agents.GuardrailFunctionOutput(Order(number=3), True)
    before = agents.ToolInputGuardrail(guard("before", agents.ToolGuardrailFunctionOutput.allow()))
    after = agents.ToolOutputGuardrail(guard("after", agents.ToolGuardrailFunctionOutput.reject_content("hidden")))
    tool = function_tool(
        lambda: "secret", name_override="read", tool_input_guardrails=[before], tool_output_guardrails=[after]
    )
    agent = Agent("a", model=model_of(mock, calls("read"), Turn("done")), tools=[tool])
    agent.input_guardrails = [agents.InputGuardrail(guard("input", passed), run_in_parallel=False)]
    config = RunConfig(output_guardrails=[agents.OutputGuardrail(guard("output", tripped))])
    h.kills = True

    async def main() -> int:
        with pytest.raises(agents.OutputGuardrailTripwireTriggered) as raised:
            await run(agent, "go", run_config=config)
        return raised.value.guardrail_result.output.output_info.number

    assert (h.run(main), checked, tool_outputs(mock)) == (3, ["input", "before", "after", "output"], ["hidden"])


def test_handoffs_are_durable_and_their_callback_runs_once(h: Harness, mock: MockModel) -> None:
    def on_handoff(ctx: agents.RunContextWrapper[list[str]]) -> None:
        h.events.append("handoff")
        ctx.context.append("moved")

    model = model_of(mock, calls("transfer_to_b"), calls("transfer_to_c"), calls("pay"), Turn("done"))
    second = Agent("b", model=model, handoffs=[Agent("c", model=model, tools=[pay])])
    first = Agent("a", model=model, handoffs=[agents.handoff(second, on_handoff=on_handoff)])
    second.handoffs.append(first)
    durable(first, second)
    h.kills = True

    async def main() -> list[str]:
        result = await run(first, "go", topic="token", context=(context := []))
        return [result.last_agent.name, *context]

    assert (h.run(main), h.events.count("handoff"), len(mock.requests), h.text()) == (["c", "moved"], 1, 4, "done")


class FailingSession(agents.SQLiteSession):
    """Each write takes effect, but its first try seems to fail."""

    last: Any = None

    async def add_items(self, items: Any) -> None:
        await super().add_items(items)
        if items != self.last:
            self.last = items
            raise ConnectionError


@pytest.mark.parametrize("kind", [agents.SQLiteSession, FailingSession])
def test_a_session_gets_each_item_once(h: Harness, mock: MockModel, kind: Any) -> None:
    agent = Agent("a", model=model_of(mock, calls("pay"), Turn("done")), tools=[pay])
    mock.scripts["hello"] = [Turn("Hello.")]
    plain, session = agents.SQLiteSession("s"), kind("s")

    async def plainly() -> Any:
        await agents.Runner.run(agent, "hello", session=plain)
        state = (result := await agents.Runner.run(agent, "go", session=plain)).to_state()
        state.approve(result.interruptions[0])
        await agents.Runner.run(agent, state, session=plain)
        return await plain.get_items()

    async def main() -> list[str]:
        return [await output_of(agent, prompt, session=session) for prompt in ("hello", "go")]

    items, requests = asyncio.run(plainly()), mock.distinct_requests()
    mock.requests.clear()
    h.kills = True
    assert h.run(main) == ["Hello.", "done"]
    assert (asyncio.run(session.get_items()), mock.distinct_requests(), len(mock.requests)) == (items, requests, 3)


def test_mcp_tools_are_called_once(h: Harness, mock: MockModel, tmp_path: Path) -> None:
    log = tmp_path / "calls"
    command = {"command": sys.executable, "args": [str(Path(__file__).with_name("mcp_shop.py")), str(log)]}
    stock = [Turn("", (("stock", {"item": item}),)) for item in ("pen", "pen", "nothing")]
    model = model_of(mock, *stock, Turn("", (("order", {"item": "pen"}),)), Turn("done"))

    async def main() -> Any:
        async with MCPServerStdio(
            command, require_approval={"order": "always"}, client_session_timeout_seconds=60
        ) as server:
            agent = Agent("a", model=model, mcp_servers=[server])
            state = (result := await agents.Runner.run(agent, "go")).to_state()
            state.approve(result.interruptions[0])
            await agents.Runner.run(agent, state)
            requests, h.kills = mock.distinct_requests(), True
            mock.requests.clear()
            log.unlink()
            answers = iter([{"approved": True, "args": {"item": "ink"}}, True])  # the edit of an MCP call is rejected
            assert await h.finish(h.start(lambda: output_of(agent)), lambda _: next(answers)) == "done"
            assert mock.distinct_requests() == requests and len(h.asks) == 2

    asyncio.run(main())
    assert log.read_text().splitlines() == ["stock pen", "stock pen", "stock nothing", "order pen"]
    assert b"".join(h.server.jobs[0].journal.lines).count(b'"name":"order","') <= 2  # the list of tools is saved once


def test_hosted_tools_are_a_part_of_the_models_step(h: Harness, mock: MockModel) -> None:
    tools = [agents.WebSearchTool(), agents.ShellTool(environment={"type": "container_auto"})]
    agent = Agent("a", model=model_of(mock, Turn("done")), tools=tools)
    assert (h.run(lambda: output_of(agent)), len(mock.requests[0].body["tools"])) == ("done", 2)


def test_outside_a_workflow_an_agent_behaves_as_before(mock: MockModel) -> None:
    agent = Agent("a", model=model_of(mock, calls("pay"), Turn("done")), tools=[pay])
    durable(agent)

    async def main() -> Any:
        state = (result := await run(agent, "go")).to_state()
        state.approve(result.interruptions[0])
        streamed = agents.Runner.run_streamed(agent, state)
        return [event.data.delta async for event in streamed.stream_events() if hasattr(getattr(event, "data", 0), "delta")]

    assert (asyncio.run(main()), tool_outputs(mock)) == (["done"], ["paid"])


SUB = Agent("sub")
HOSTED_MCP = {"type": "mcp", "server_label": "x", "connector_id": "x"}


@pytest.mark.parametrize(
    ("options", "feature"),
    [
        ({"tools": [agents.ShellTool(executor=print)]}, "the ShellTool 'shell'"),
        ({"tools": [agents.LocalShellTool(print)]}, "the LocalShellTool"),
        ({"tools": [agents.ApplyPatchTool(print)]}, "the ApplyPatchTool"),
        ({"tools": [agents.CustomTool("raw", "", print)]}, "the CustomTool 'raw'"),
        ({"tools": [agents.HostedMCPTool(HOSTED_MCP, on_approval_request=print)]}, "on_approval_request"),
        ({"tools": [Agent("other").as_tool("t", "")]}, "pass its agent 'other' to durable too"),
        ({"tools": [SUB.as_tool("t", "", session=agents.SQLiteSession("s"))]}, "the option session of the agent tool 't'"),
        ({"tools": [SUB.as_tool("t", "", run_config=RunConfig())]}, "the option run_config of the agent tool 't'"),
        ({"tools": [SUB.clone().as_tool("t", "")]}, "pass its agent 'sub' to durable too"),
        ({"handoffs": [agents.handoff(SUB), SUB.clone()]}, "give its agent 'sub' a unique name"),
        (
            {"model_settings": ModelSettings(reasoning={"experimental": {"persistent": {"deadline": "24h"}}})},
            "persistent reasoning",
        ),
        ({"handoffs": [agents.handoff(Agent("other"))]}, "pass its agent 'other' to durable too"),
        ({"skills": [agents.Skill("refunds", description="Refunds", markdown="Ask first.")]}, "the skills and plugins"),
        ({"plugins": [agents.Plugin("shop")]}, "the skills and plugins of the agent 'a'"),
        ({"plugins": [agents.lazy(list)]}, "the lazy plugins of the agent 'a'"),
        ({"tools": [agents.lazy(list)]}, "the lazy tools of the agent 'a'"),
        ({"model_settings": ModelSettings(timeout=1)}, "ModelSettings.timeout"),
        ({"model_settings": ModelSettings(retry={"max_retries": 1})}, "ModelSettings.retry"),
    ],
)
def test_durable_rejects_by_name(options: dict[str, Any], feature: str) -> None:
    with pytest.raises(InvalidError, match=feature):
        durable(Agent("a", **options), SUB)


@pytest.mark.parametrize(
    ("option", "feature"),
    [
        (lambda client: {"session": agents.OpenAIConversationsSession(openai_client=client)}, "OpenAIConversationsSession"),
        (
            lambda client: {
                "session": agents.OpenAIResponsesCompactionSession("s", agents.SQLiteSession("s"), client=client)
            },
            "the compaction of the session",
        ),
        (lambda _: {"run_config": {"input_queue": agents.RunInputQueue()}}, "RunConfig.input_queue"),
        (lambda _: {"run_config": {"sandbox": {}}}, "RunConfig.sandbox"),
        (lambda _: {"run_config": {"model_settings": {"timeout": 1}}}, "ModelSettings.timeout"),
    ],
)
def test_run_rejects_by_name(h: Harness, mock: MockModel, option: Any, feature: str) -> None:
    agent = Agent("a", model=model_of(mock))
    with pytest.raises(PermanentError, match=feature):
        h.run(lambda: output_of(agent, **option(client_of(mock.url))))
    assert (mock.requests, h.handle.info().state) == ([], "dead")


def test_lazy_instructions_keep_the_tools_durable(h: Harness, mock: MockModel) -> None:
    refunds = []

    @function_tool
    def refund() -> None:
        refunds.append(1)

    model = model_of(mock, calls("refund"), Turn("Done."))
    agent = Agent("a", instructions=agents.lazy(lambda: "Be brief."), model=model, tools=[refund])
    h.kills = True
    assert (h.run(lambda: output_of(agent)), refunds) == ("Done.", [1])
    assert mock.requests[-1].body["instructions"] == "Be brief."


def test_a_rejection_inside_a_tool_ends_the_job(h: Harness, mock: MockModel) -> None:
    @function_tool
    async def delegate() -> str:
        return await output_of(SandboxAgent("inner"))

    agent = Agent("a", model=model_of(mock, calls("delegate")), tools=[delegate])
    with pytest.raises(PermanentError, match="the SandboxAgent 'inner'"):
        h.run(lambda: output_of(agent))
    assert len(mock.requests) == 1


def test_the_runner_is_rejected_in_a_workflow(h: Harness, mock: MockModel) -> None:
    durable(agent := Agent("a", model=model_of(mock)))

    def flow() -> None:
        agents.Runner.run_sync(agent, "go")

    h.queue.workflow("flow")(flow).enqueue()
    with pytest.raises(PermanentError, match=r"call holdfast_mq\.agents\.openai\.run instead"):
        h.client.drain()
    assert mock.requests == []
