"""A deploy changes an agent while its job waits."""

import asyncio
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
from pydantic_ai.messages import ModelResponse, TextPart, ToolCallPart
from pydantic_ai.models.function import FunctionModel
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider
from support_desk import client_of

from holdfast_mq.agents._approvals import DENIED
from holdfast_mq.agents.openai import durable, run
from holdfast_mq.agents.pydantic_ai import Durable

Main = Callable[[], Awaitable[Any]]


class Shop:
    """Runs the agent of the latest deploy, whose tools note their calls."""

    def __init__(self, h: Harness, mock: MockModel, framework: str) -> None:
        self.h, self.mock, self.framework = h, mock, framework
        self.effects: list[str] = []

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

    def outputs(self, turn: int) -> list[str]:
        body = [request.body for request in self.mock.requests if request.prompt == "go"][turn]
        items = body.get("messages") or body["input"]
        return [item.get("output") or item["content"] for item in items if "output" in item or item.get("role") == "tool"]

    def _function(self, name: str) -> Callable[[], Awaitable[str]]:
        async def function() -> str:
            self.effects.append(name)
            return name

        function.__name__ = name
        return function

    def _pydantic(self, approvals: dict[str, bool]) -> Main:
        model = OpenAIChatModel("mock", provider=OpenAIProvider(openai_client=client_of(self.mock.url)))
        tools = [pydantic_ai.Tool(self._function(name), requires_approval=asks) for name, asks in approvals.items()]
        agent = pydantic_ai.Agent(model, name="a", tools=tools, capabilities=[Durable()])

        async def main() -> str:
            return (await agent.run("go")).output

        return main

    def _openai(self, approvals: dict[str, bool]) -> Main:
        model = agents.OpenAIResponsesModel("mock", client_of(self.mock.url))
        tools: Any = [agents.function_tool(self._function(name), needs_approval=asks) for name, asks in approvals.items()]
        agent, prompt = agents.Agent("a", model=model, tools=tools), "go"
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
    shop.deploy(**tools)
    shop.h.client.advance("1m")
    shop.h.client.drain()
    assert (shop.handle.result(), shop.outputs(2)) == ("done", ["look", "refund"])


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
