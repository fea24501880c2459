import asyncio
from typing import Any

import agents
import pydantic_ai
import pytest
from agent_harness import Harness
from agents.mcp import MCPServerStdio
from mcp.types import CallToolResult, Tool
from mock_model import MockModel, Turn
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider
from support_desk import client_of

from holdfast_mq import PermanentError, StepFailedError, current_job
from holdfast_mq._transport._results import MAX_VALUE
from holdfast_mq.agents._steps import MAX_ERROR_TEXT
from holdfast_mq.agents.openai import run
from holdfast_mq.agents.pydantic_ai import Durable


async def with_pydantic(mock: MockModel, *tools: Any) -> Any:
    model = OpenAIChatModel("mock", provider=OpenAIProvider(openai_client=client_of(mock.url)))
    return (await pydantic_ai.Agent(model, name="a", tools=tools, capabilities=[Durable(topic="token")]).run("go")).output


def openai_agent(mock: MockModel, **options: Any) -> agents.Agent[Any]:
    return agents.Agent("a", model=agents.OpenAIResponsesModel("mock", client_of(mock.url)), **options)


async def with_openai(mock: MockModel, *functions: Any) -> Any:
    tools = [agents.function_tool(f, failure_error_function=lambda _, error: str(error)) for f in functions]
    return (await run(openai_agent(mock, tools=tools), "go", topic="token")).final_output


async def with_mcp(mock: MockModel, function: Any) -> Any:
    class Server(MCPServerStdio):
        async def list_tools(self, *_: Any, **__: Any) -> list[Tool]:
            return [Tool.model_validate({"name": "page", "inputSchema": {"type": "object"}})]

        async def call_tool(self, *_: Any, **__: Any) -> CallToolResult:
            try:
                text, is_error = await function(), False
            except pydantic_ai.ModelRetry as error:
                text, is_error = str(error), True
            return CallToolResult.model_validate({"content": [{"type": "text", "text": text}], "isError": is_error})

    return (await run(openai_agent(mock, mcp_servers=[Server({"command": "unused"})]), "go")).final_output


@pytest.mark.parametrize("main", [with_pydantic, with_openai, with_mcp])
@pytest.mark.parametrize("fails", [False, True])
def test_a_tools_outcome_above_the_limit_becomes_a_short_error(h: Harness, mock: MockModel, main: Any, fails: bool) -> None:
    calls = []

    async def page() -> str:
        calls.append("page")
        if fails:
            raise pydantic_ai.ModelRetry("x" * MAX_VALUE)
        return "x" * MAX_VALUE

    mock.scripts["go"], h.kills = [Turn("", (("page", {}),)), Turn("done")], True
    assert (h.run(lambda: main(mock, page)), calls) == ("done", ["page"])
    seen = str(mock.requests[-1].body)
    assert ("x" * MAX_ERROR_TEXT if fails else "exceeds the limit of 4 MiB") in seen
    assert len(seen) < 2 * MAX_ERROR_TEXT


@pytest.mark.parametrize("excess", [0, 1])
def test_a_result_may_fill_its_step(h: Harness, mock: MockModel, excess: int) -> None:
    text = "x" * (MAX_VALUE - len('{"value":{"output":["json",""]}}') + excess)

    async def page() -> str:
        return text

    mock.scripts["go"] = [Turn("", (("page", {}),)), Turn("done")]
    assert h.run(lambda: with_openai(mock, page)) == "done"
    assert (mock.requests[-1].body["input"][-1]["output"] == text) is not bool(excess)


def test_a_session_above_the_limit_names_a_remedy_that_works(h: Harness, mock: MockModel) -> None:
    session = agents.SQLiteSession("chat")
    asyncio.run(session.add_items([{"role": "user", "content": text} for text in ("x" * MAX_VALUE, "hello")]))
    mock.scripts["go"] = [Turn("done")]

    async def main() -> Any:
        with pytest.raises(StepFailedError, match=r"session 'chat' has \d+ bytes.* 4 MiB.*SessionSettings\(limit="):
            await run(openai_agent(mock), "go", session=session)
        session.session_settings = agents.SessionSettings(limit=1)
        return (await run(openai_agent(mock), "go", session=session)).final_output

    assert h.run(main) == "done"


def test_a_history_above_the_limit_names_the_remedy(h: Harness) -> None:
    @h.queue.workflow("chat")
    async def chat(history: str) -> None:
        await current_job().arestart("x" * MAX_VALUE)

    chat.enqueue("")
    with pytest.raises(PermanentError, match=r"the limit is 4 MiB.*trim .* history"):
        h.client.drain()


@pytest.mark.parametrize("main", [with_pydantic, with_openai])
def test_a_long_part_of_the_text_is_emitted_whole(h: Harness, mock: MockModel, main: Any) -> None:
    text = "\x01" * 20_000 + "😀" * 20_000 + "x" * 70_000
    mock.scripts["go"] = [Turn(text)]
    assert h.run(lambda: main(mock)) == h.text() == text
