"""A deploy changes an agent while its job waits."""

import asyncio
import dataclasses
import sys
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import agents
import pydantic_ai
import pytest
from agent_harness import Harness
from agents.mcp import MCPServerStdio
from mock_model import MockModel, Turn
from pydantic_ai.capabilities import AbstractCapability
from pydantic_ai.messages import ModelRequest, ModelResponse, SystemPromptPart, TextPart, ToolCallPart, UserPromptPart
from pydantic_ai.models.function import FunctionModel
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider
from support_desk import client_of

from holdfast_mq import current_job
from holdfast_mq.agents._approvals import DENIED
from holdfast_mq.agents.openai import durable, run
from holdfast_mq.agents.pydantic_ai import Durable

Main = Callable[[], Awaitable[Any]]


class Shop:
    """Runs the agent of the latest deploy, whose tools note their calls."""

    def __init__(self, h: Harness, mock: MockModel, framework: str) -> None:
        self.h, self.mock, self.framework = h, mock, framework
        self.effects: list[str] = []
        self.name, self.instructions, self.retries = "a", "Sell.", 1
        self.prompt = "go"
        self.gains: dict[str, str] = {}
        """The tools that have a further argument, which is "required" or "optional"."""

    def start(self, *turns: str, **approvals: bool) -> None:
        calls = [Turn("", tuple((name, {}) for name in turn.split())) for turn in turns]
        self.mock.scripts["go"] = [*calls, Turn("done")]
        self.deploy(**approvals)
        self.handle = self.h.start(lambda: self.main())
        self.h.client.drain()

    def deploy(self, **approvals: bool) -> None:
        self.main = (self._pydantic if self.framework == "pydantic" else self._openai)(approvals)

    def answer(self, answer: bool) -> None:
        [ask] = self.h.queue.asks()
        ask.answer(answer)
        self.h.client.drain()

    def is_put_off(self) -> bool:
        return (self.handle.info().held_by, self.h.server.jobs[0].failures) == ("unreadable", 0)

    def resume(self, **approvals: bool) -> None:
        self.deploy(**approvals)
        self.h.client.advance("1m")
        self.h.client.drain()

    def outputs(self, turn: int) -> list[str]:
        body = [request.body for request in self.mock.requests if request.prompt == "go"][turn]
        items = body.get("messages") or body["input"]
        return [item.get("output") or item["content"] for item in items if "output" in item or item.get("role") == "tool"]

    def _function(self, name: str) -> Callable[..., Awaitable[str]]:
        async def plain() -> str:
            self.effects.append(name)
            return name

        async def required(reason: str) -> str:
            return await plain()

        async def optional(reason: str = "") -> str:
            return await plain()

        function: Any = {"required": required, "optional": optional}.get(self.gains.get(name, ""), plain)
        function.__name__ = name
        return function

    def _pydantic(self, approvals: dict[str, bool]) -> Main:
        model = OpenAIChatModel("mock", provider=OpenAIProvider(openai_client=client_of(self.mock.url)))
        tools = [pydantic_ai.Tool(self._function(name), requires_approval=asks) for name, asks in approvals.items()]
        agent = pydantic_ai.Agent(
            model,
            name=self.name,
            instructions=self.instructions,
            retries=self.retries,
            tools=tools,
            capabilities=[Durable()],
        )
        prompt = self.prompt

        async def main() -> str:
            return (await agent.run(prompt)).output

        return main

    def _openai(self, approvals: dict[str, bool]) -> Main:
        model = agents.OpenAIResponsesModel("mock", client_of(self.mock.url))
        tools: Any = [agents.function_tool(self._function(name), needs_approval=asks) for name, asks in approvals.items()]
        agent, prompt = agents.Agent(self.name, instructions=self.instructions, model=model, tools=tools), self.prompt
        if self.framework == "as_tool":
            inner, prompt = agent, "outer"
            agent = agents.Agent("outer", model=model, tools=[inner.as_tool("inner", "")])
            self.mock.scripts[prompt] = [Turn("", (("inner", {"input": "go"}),)), Turn("done")]
            durable(agent, inner)

        async def main() -> Any:
            return (await run(agent, prompt)).final_output

        return main


@pytest.fixture(params=["pydantic", "openai", "as_tool"])
def shop(h: Harness, mock: MockModel, request: pytest.FixtureRequest) -> Shop:
    return Shop(h, mock, request.param)


@pytest.mark.parametrize("answer", [False, True])
def test_an_ask_binds_after_its_flag_is_removed(shop: Shop, answer: bool) -> None:
    shop.start("refund look", "refund", "refund", refund=True, look=False)
    shop.answer(False)
    shop.deploy(refund=False, look=False)
    shop.answer(answer)
    assert (shop.handle.result(), shop.effects) == ("done", ["look", *["refund"] * (1 + answer)])
    assert DENIED in shop.outputs(1)[0] + shop.outputs(1)[1]
    assert shop.outputs(3)[:2] == shop.outputs(1)


def test_a_saved_call_is_not_asked_for_after_a_flag_is_added(shop: Shop) -> None:
    shop.start("refund look", "pay", "refund", refund=False, look=False, pay=True)
    shop.deploy(refund=True, look=False, pay=True)
    shop.answer(True)
    assert [ask.name.rpartition(":")[2] for ask in shop.h.queue.asks()] == ["call_go_2_0"]
    shop.answer(False)
    assert (shop.handle.result(), sorted(shop.effects)) == ("done", ["look", "pay", "refund"])
    assert shop.outputs(3)[:2] == shop.outputs(1) == ["refund", "look"]


@pytest.mark.parametrize("gone", ["look", "refund"])
def test_a_job_whose_tool_is_gone_is_put_off_until_a_rollback(
    shop: Shop, gone: str, caplog: pytest.LogCaptureFixture
) -> None:
    tools = {"look": False, "refund": True}
    shop.start("look", "refund", **tools)
    shop.deploy(**{name.replace(gone, "renamed"): asks for name, asks in tools.items()})
    shop.answer(True)
    assert (shop.handle.info().held_by, shop.effects, shop.h.server.jobs[0].failures) == ("unreadable", ["look"], 0)
    assert f"the tool {gone!r}" in caplog.text
    assert "keep the tool under that name" in caplog.text
    shop.resume(**tools)
    assert (shop.handle.result(), shop.outputs(2)) == ("done", ["look", "refund"])


@pytest.mark.parametrize("retries", [0, 1])
@pytest.mark.parametrize("changed", ["look", "refund"])
def test_a_new_required_argument_neither_repeats_nor_drops_a_call(
    shop: Shop, changed: str, retries: int, caplog: pytest.LogCaptureFixture
) -> None:
    shop.retries = retries
    shop.start("look", "refund", look=False, refund=True)
    shop.gains = {changed: "required"}
    shop.deploy(look=False, refund=True)
    shop.answer(True)
    if changed == "refund" or shop.framework == "pydantic":
        assert (shop.is_put_off(), shop.effects) == (True, ["look"])
        assert f"the tool {changed!r}" in caplog.text
        assert "accept the old arguments" in caplog.text
        shop.gains = {changed: "optional"}
        shop.resume(look=False, refund=True)
    assert (shop.handle.result(), shop.effects, shop.outputs(2)) == ("done", ["look", "refund"], ["look", "refund"])


def test_arguments_that_were_always_invalid_are_no_deploy(shop: Shop) -> None:
    shop.gains = {"look": "required", "pay": "required"}
    shop.start("look pay", "refund", look=False, pay=True, refund=True)
    assert (asyncio.run(shop.h.finish(shop.handle)), shop.effects) == ("done", ["refund"])


def test_a_call_that_a_hook_repairs_is_no_deploy(h: Harness) -> None:
    class Repair(AbstractCapability[None]):
        async def on_tool_validate_error(self, *_: Any, **__: Any) -> Any:
            return {"reason": "repaired"}

    async def refund(reason: str) -> None:
        h.events.append(reason)

    tools = [pydantic_ai.Tool(refund, requires_approval=True)]
    agent = pydantic_ai.Agent(one_id_for_all("refund"), name="a", tools=tools, capabilities=[Repair(), Durable()])

    async def main() -> str:
        return (await agent.run("go")).output

    h.kills = True
    assert (h.run(main), h.events.count("repaired")) == ("done", 1)


def test_an_agent_tool_that_gains_an_argument_puts_its_job_off(h: Harness, mock: MockModel) -> None:
    @dataclasses.dataclass
    class Input:
        input: str
        reason: str

    shop = Shop(h, mock, "as_tool")
    shop.start("refund", refund=True)
    model = agents.OpenAIResponsesModel("mock", client_of(mock.url))
    inner = agents.Agent("a", model=model)
    outer = agents.Agent("outer", model=model, tools=[inner.as_tool("inner", "", parameters=Input)])
    durable(outer, inner)
    shop.main = lambda: run(outer, "outer")
    shop.answer(True)
    assert shop.is_put_off()
    shop.resume(refund=True)
    assert (shop.handle.result(), shop.effects) == ("done", ["refund"])


@pytest.mark.parametrize("prompt", ["go", "reworded"])
def test_a_renamed_agent_repeats_nothing(shop: Shop, caplog: pytest.LogCaptureFixture, prompt: str) -> None:
    shop.start("look", "refund", look=False, refund=True)
    shop.prompt = prompt
    shop.name, shop.instructions, requests = "b", "Sell more.", len(shop.mock.requests)
    shop.deploy(look=False, refund=True, added=False)
    shop.answer(True)
    if shop.framework != "as_tool":  # its steps have the name of the tool
        assert (shop.is_put_off(), len(shop.mock.requests)) == (True, requests)
        assert "the new agent 'b' would run in place of the saved agent 'a'; keep that agent's name" in caplog.text
        assert "may repeat work" not in caplog.text
        shop.name, shop.prompt = "a", "go"
        shop.resume(look=False, refund=True)
    assert (shop.handle.result(), shop.effects) == ("done", ["look", "refund"])


@pytest.fixture(params=["pydantic", "openai"])
def team(h: Harness, mock: MockModel, request: pytest.FixtureRequest) -> Shop:
    """A shop whose workflow runs several agents."""
    mock.scripts["go"] = [Turn("", (("refund", {}),)), Turn("done")]
    mock.scripts["check"] = [Turn("fine")]
    return Shop(h, mock, request.param)


def member(shop: Shop, name: str, prompt: str = "go", *, asks: bool = False) -> Main:
    shop.name, shop.prompt = name, prompt
    shop.deploy(refund=asks)
    return shop.main


def in_sequence(*mains: Main) -> Main:
    async def main() -> list[str]:
        return [await each() for each in mains]

    return main


def start_team(shop: Shop, *mains: Main) -> None:
    shop.main = in_sequence(*mains)
    shop.handle = shop.h.start(lambda: shop.main())
    shop.h.client.drain()


def test_an_agent_without_saved_tool_calls_may_be_removed(team: Shop) -> None:
    start_team(team, member(team, "guard", "check"), member(team, "a", asks=True))
    team.mock.scripts["report"] = [Turn("sent")]
    team.main = in_sequence(member(team, "a"), member(team, "added", "report"))
    team.answer(True)
    assert (team.handle.result(), team.effects) == (["done", "sent"], ["refund"])


def test_a_renamed_sub_agent_with_another_prompt_is_put_off(team: Shop) -> None:
    team.mock.scripts["outer"] = [Turn("", (("delegate", {}),)), Turn("done")]
    model = OpenAIChatModel("mock", provider=OpenAIProvider(openai_client=client_of(team.mock.url)))
    inner = member(team, "a", asks=True)

    async def delegate() -> Any:
        return await inner()

    outer = pydantic_ai.Agent(model, name="outer", tools=[delegate], capabilities=[Durable()])
    start_team(team, lambda: outer.run("outer"))
    inner = member(team, "b", "check")
    team.main = lambda: outer.run("outer")
    team.answer(False)
    assert (team.is_put_off(), team.effects, len(team.mock.requests)) == (True, [], 2)


def test_a_new_step_does_not_hide_a_renamed_agent(team: Shop) -> None:
    start_team(team, member(team, "a", asks=True))

    async def load() -> None:
        job = current_job()
        assert job
        await job.astep("load", lambda: None)

    team.main = in_sequence(load, member(team, "b", "check"))
    team.answer(True)
    team.h.client.advance("1m")
    assert (team.is_put_off(), team.effects, len(team.mock.requests)) == (True, [], 1)


def test_a_new_agent_waits_for_the_slow_replay_of_a_parallel_branch(team: Shop) -> None:
    saved = member(team, "saved", asks=True)

    async def late() -> Any:
        job = current_job()
        assert job
        for number in range(15):
            await job.astep(f"load {number}", lambda: None)
            await asyncio.sleep(0.1)
        return await saved()

    start_team(team, late)
    new = member(team, "new", "check")
    team.main = lambda: asyncio.gather(new(), late())
    team.answer(True)
    assert (team.handle.result(), team.effects) == (["fine", "done"], ["refund"])


def test_agents_in_sequence_may_have_one_prompt(team: Shop) -> None:
    start_team(team, member(team, "a", asks=True), member(team, "b", asks=True))
    team.answer(True)
    team.answer(True)
    assert (team.handle.result(), team.effects, len(team.mock.requests)) == (["done"] * 2, ["refund"] * 2, 4)


@pytest.mark.parametrize("delay", [0, 0.3])
def test_a_parallel_agent_that_has_saved_nothing_waits_for_one_with_its_prompt(team: Shop, delay: float) -> None:
    first, second = member(team, "first"), member(team, "second", asks=True)
    start_team(team, second)

    async def late() -> Any:
        await asyncio.sleep(delay)
        return await second()

    team.main = lambda: asyncio.gather(first(), late())
    team.answer(True)
    assert (team.handle.result(), team.effects, len(team.mock.requests)) == (["done"] * 2, ["refund"] * 2, 4)


@pytest.mark.parametrize("prompt", ["go", "check"])
def test_an_agent_that_is_added_before_one_with_tool_calls_is_put_off(team: Shop, prompt: str) -> None:
    start_team(team, member(team, "a", asks=True))
    team.main = in_sequence(member(team, "added", prompt), member(team, "a"))
    team.answer(True)
    assert (team.is_put_off(), team.effects, len(team.mock.requests)) == (True, [], 1)


def test_the_second_run_of_an_agent_is_recognized_under_a_new_name(team: Shop) -> None:
    start_team(team, member(team, "a", "check"), member(team, "a", asks=True))
    team.main = in_sequence(member(team, "a", "check"), member(team, "b"))
    team.answer(True)
    assert (team.is_put_off(), team.effects, len(team.mock.requests)) == (True, [], 2)


@pytest.mark.parametrize("prompt", ["go", "check"])
def test_an_agent_is_recognized_by_its_messages_without_system_prompts(team: Shop, prompt: str) -> None:
    async def chat(name: str, prompt: str) -> None:
        client, job = client_of(team.mock.url), current_job()
        if team.framework == "openai":
            items: Any = [{"role": "system", "content": name}, {"role": "user", "content": prompt}]
            await run(agents.Agent(name, model=agents.OpenAIResponsesModel("mock", client)), items)
        else:
            model = OpenAIChatModel("mock", provider=OpenAIProvider(openai_client=client))
            agent = pydantic_ai.Agent(model, name=name, capabilities=[Durable()])
            await agent.run(message_history=[ModelRequest([SystemPromptPart(name), UserPromptPart(prompt)])])
        assert job
        await job.aask("send", "Send the reply?", type=bool)

    team.mock.scripts["go"] = [Turn("done")]
    start_team(team, lambda: chat("a", "go"))
    team.main = lambda: chat("b", prompt)
    team.answer(True)
    assert (team.is_put_off(), len(team.mock.requests)) == ((True, 1) if prompt == "go" else (False, 2))


def test_a_new_first_step_of_a_saved_agent_is_no_rename(h: Harness, mock: MockModel) -> None:
    team = Shop(h, mock, "openai")
    mock.scripts["go"] = [Turn("", (("refund", {}),)), Turn("done")]
    start_team(team, member(team, "a"), member(team, "b", asks=True))
    guardrail: Any = agents.InputGuardrail(lambda *_: agents.GuardrailFunctionOutput(None, False), "new", False)
    tools: Any = [agents.function_tool(team._function("refund"))]
    model = agents.OpenAIResponsesModel("mock", client_of(mock.url))

    async def guarded() -> Any:
        return (await run(agents.Agent("a", model=model, tools=tools, input_guardrails=[guardrail]), "go")).final_output

    team.main = in_sequence(guarded, member(team, "b"))
    team.answer(True)
    assert (team.handle.result(), team.effects) == (["done"] * 2, ["refund"] * 2)


@pytest.mark.parametrize("in_parallel", [False, True])
def test_a_renamed_agent_is_put_off_before_its_guardrail_runs(h: Harness, mock: MockModel, in_parallel: bool) -> None:
    shop = Shop(h, mock, "openai")
    model = agents.OpenAIResponsesModel("mock", client_of(mock.url))
    mock.scripts["go"] = [Turn("", (("refund", {}),)), Turn("done")]

    def check(*_: object) -> agents.GuardrailFunctionOutput:
        shop.effects.append("check")
        return agents.GuardrailFunctionOutput(None, False)

    async def main() -> Any:
        refund = agents.function_tool(shop._function("refund"), needs_approval=True)
        guardrail: Any = agents.InputGuardrail(check, "check", in_parallel)
        return (
            await run(agents.Agent(shop.name, model=model, tools=[refund], input_guardrails=[guardrail]), "go")
        ).final_output

    shop.handle = h.start(main)
    h.client.drain()
    shop.name = "b"
    shop.answer(True)
    assert (shop.is_put_off(), shop.effects) == (True, ["check"])


@pytest.mark.parametrize("renamed", ["first", "second"])
def test_a_renamed_agent_with_a_session_or_behind_a_handoff_is_put_off(h: Harness, mock: MockModel, renamed: str) -> None:
    shop, session = Shop(h, mock, "openai"), agents.SQLiteSession("s")
    model = agents.OpenAIResponsesModel("mock", client_of(mock.url))
    mock.scripts["go"] = [Turn("", (("pass", {}),)), Turn("", (("refund", {}),)), Turn("done")]
    names = {"first": "first", "second": "second"}

    async def main() -> Any:
        refund = agents.function_tool(shop._function("refund"), needs_approval=True)
        second = agents.Agent(names["second"], model=model, tools=[refund])
        first = agents.Agent(names["first"], model=model, handoffs=[agents.handoff(second, tool_name_override="pass")])
        durable(first, second)
        return (await run(first, "go", session=session)).final_output

    shop.handle = h.start(main)
    h.client.drain()
    names[renamed] = "new"
    shop.answer(True)
    assert (shop.is_put_off(), len(mock.requests)) == (True, 2)
    names[renamed] = renamed
    shop.resume()
    assert (shop.handle.result(), shop.effects) == ("done", ["refund"])


def test_a_call_of_a_tool_that_never_existed_is_no_deploy(h: Harness, mock: MockModel) -> None:
    shop = Shop(h, mock, "pydantic")
    shop.start("invented", "refund", refund=True)
    shop.answer(True)
    assert (shop.handle.result(), shop.effects) == ("done", ["refund"])


def one_id_for_all(*tools: str) -> FunctionModel:
    def reply(messages: list[Any], _: object) -> ModelResponse:
        turn = len(messages) // 2
        return ModelResponse([ToolCallPart(tools[turn], {}, "same") if turn < len(tools) else TextPart("done")])

    return FunctionModel(reply)


@pytest.mark.parametrize("adds_flag", [False, True])
def test_a_tool_that_requires_its_own_approval_gets_one_although_ids_repeat(h: Harness, adds_flag: bool) -> None:
    effects = []

    async def look() -> None:
        effects.append("look")

    async def refund(ctx: pydantic_ai.RunContext[None]) -> None:
        if not ctx.tool_call_approved:
            raise pydantic_ai.ApprovalRequired
        effects.append("refund")

    async def main() -> str:
        tools = [look, pydantic_ai.Tool(refund, requires_approval=adds_flag and bool(h.asks))]
        agent = pydantic_ai.Agent(one_id_for_all("look", "refund", "look"), name="a", tools=tools, capabilities=[Durable()])
        return (await agent.run("go")).output

    h.kills = True
    assert (h.run(main), effects, len(h.asks)) == ("done", ["look", "refund", "look"], 1)


def test_the_approvals_of_an_mcp_server_follow_the_journal(h: Harness, mock: MockModel, tmp_path: Path) -> None:
    log = tmp_path / "log"
    command: Any = {"command": sys.executable, "args": [str(Path(__file__).with_name("mcp_shop.py")), str(log)]}
    mock.scripts["go"] = [Turn("", (("stock", {"item": "pen"}), ("order", {"item": "pen"}))), Turn("done")]
    model = agents.OpenAIResponsesModel("mock", client_of(mock.url))

    async def main() -> None:
        async with MCPServerStdio(command, client_session_timeout_seconds=60) as server:

            async def flow() -> Any:
                flagged = "stock" if h.asks else "order"
                config: Any = {"tool_needs_approval": lambda _context, _server, tool: tool.name == flagged}
                agent = agents.Agent("a", model=model, mcp_servers=[server], mcp_config=config)
                return (await run(agent, "go")).final_output

            assert await h.finish(h.start(flow), lambda _: False) == "done"

    asyncio.run(main())
    assert (log.read_text(), [ask.question["tool"] for ask in h.asks]) == ("stock pen\n", ["order"])
