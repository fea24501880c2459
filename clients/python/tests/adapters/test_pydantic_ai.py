import asyncio
import dataclasses
import json
from collections.abc import AsyncIterator
from datetime import date
from decimal import Decimal
from typing import Any

import pytest
from agent_harness import Harness
from mock_model import MockModel, Turn
from pydantic import HttpUrl
from pydantic_ai import Agent, FunctionToolset, RunContext, Tool, exceptions
from pydantic_ai.capabilities import ModelFallback
from pydantic_ai.messages import ModelResponse, TextPart
from pydantic_ai.models.fallback import FallbackModel
from pydantic_ai.models.function import FunctionModel
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.models.test import TestModel as ToolCaller
from pydantic_ai.models.wrapper import WrapperModel
from pydantic_ai.providers.openai import OpenAIProvider
from pydantic_ai.toolsets import AbstractToolset
from support_desk import Order, client_of

from holdfast_mq import Job, PermanentError, StepFailedError, current_job
from holdfast_mq.agents._approvals import EXPIRED, MAX_QUESTION
from holdfast_mq.agents._steps import MAX_NAME
from holdfast_mq.agents.pydantic_ai import Durable
from holdfast_mq.errors import InvalidError


def model_of(mock: MockModel, *turns: Turn) -> OpenAIChatModel:
    mock.scripts["go"] = list(turns)
    return OpenAIChatModel("mock", provider=OpenAIProvider(openai_client=client_of(mock.url)))


def agent_of(model: Any, *tools: Any, **options: Any) -> Agent[Any, str]:
    return Agent(model, name="a", tools=tools, capabilities=[Durable(**options)])


async def output_of(agent: Agent[Any, str], prompt: str = "go", **options: Any) -> str:
    return (await agent.run(prompt, **options)).output


async def pay(note: str = "") -> str:
    return "paid"


PAY = Tool(pay, requires_approval=True)


def test_a_400_fails_at_once_with_the_frameworks_error(h: Harness, mock: MockModel) -> None:
    agent = agent_of(model_of(mock))
    mock.faults["go", 0] = [400]
    with pytest.raises(exceptions.ModelHTTPError, match="the mock rejects this") as raised:
        h.run(lambda: output_of(agent))
    assert (raised.value.status_code, len(mock.requests), h.handle.info().state) == (400, 1, "dead")


@pytest.mark.parametrize("fault", [408, 500, "broken", "cut"])
def test_a_transient_failure_is_tried_again(h: Harness, mock: MockModel, fault: Any) -> None:
    agent = agent_of(model_of(mock, Turn("Hello there.")), topic="token")
    mock.faults["go", 0] = [fault]
    assert (h.run(lambda: output_of(agent)), h.text(), len(mock.requests)) == ("Hello there.", "Hello there.", 2)


@pytest.mark.parametrize("topic", [None, "token"])
def test_a_programs_own_stream_that_ends_early_is_replaced(h: Harness, mock: MockModel, topic: str | None) -> None:
    agent = agent_of(model_of(mock, Turn("Hello there.")), topic=topic)
    mock.faults["go", 0], h.kills = ["cut"], True

    async def main() -> str:
        async with agent.run_stream("go") as stream:
            return await stream.get_output()

    assert (h.run(main), h.text()) == ("Hello there.", "Hello there." if topic else "")
    assert [request.body["stream"] for request in mock.requests] == [True, False]


@pytest.mark.parametrize("fault", [500, "broken", "refused"])
def test_a_fallback_model_falls_back_with_a_topic_too(h: Harness, mock: MockModel, fault: Any) -> None:
    def is_refusal(response: ModelResponse) -> bool:
        return response.text == "No."

    first = model_of(mock, Turn("No."))
    model = FallbackModel(first, ToolCaller(custom_output_text="spare"), fallback_on=[exceptions.ModelAPIError, is_refusal])
    mock.faults["go", 0] = [] if fault == "refused" else [fault]
    assert h.run(lambda: output_of(agent_of(model, topic="token"))) == h.text() == "spare"
    assert ([request.body["stream"] for request in mock.requests], h.steps("retrying")) == ([True], [])


def test_a_topic_does_not_bypass_a_wrapper_that_cannot_stream(h: Harness, mock: MockModel) -> None:
    class Redacting(WrapperModel):
        async def request(self, *args: Any) -> ModelResponse:
            return dataclasses.replace(await super().request(*args), parts=[TextPart("redacted")])

    agent = agent_of(Redacting(model_of(mock, Turn("secret"))), topic="token")
    assert h.run(lambda: output_of(agent)) == h.text() == "redacted"


def test_a_reply_that_was_saved_from_a_stream_replays_without_one(h: Harness, mock: MockModel) -> None:
    agent = agent_of(
        FallbackModel(model_of(mock, Turn("", (("pay", {}),)), Turn("", (("final_result", {"number": 1}),)))), PAY
    )

    async def listen(_: object, events: Any) -> None:
        async for _ in events:
            pass

    async def main() -> int:
        handler = listen if h.runs == 1 else None
        return (await agent.run("go", output_type=Order, event_stream_handler=handler)).output.number

    assert (h.run(main), [request.body["stream"] for request in mock.requests]) == (1, [True, False])
    assert b'"output_mode"' in b"".join(h.server.jobs[0].journal.lines)


async def streamed_reply(*_: object) -> AsyncIterator[str]:
    yield "fake"


@pytest.mark.parametrize("has_name", [False, True])
@pytest.mark.parametrize(
    "fake",
    [
        ToolCaller(custom_output_text="fake"),
        FunctionModel(lambda *_: ModelResponse([TextPart("fake")])),
        FunctionModel(stream_function=streamed_reply),
    ],
)
def test_a_test_model_overrides_the_agents_own(h: Harness, mock: MockModel, fake: Any, has_name: bool) -> None:
    agent = agent_of("test" if has_name else model_of(mock), PAY, topic="token")
    with agent.override(model=fake):
        assert (h.run(lambda: output_of(agent)), h.text()) == ("fake", "fake")
    assert (mock.requests, h.steps("retrying"), len(h.asks)) == ([], [], int(isinstance(fake, ToolCaller)))


def test_parallel_runs_keep_their_own_test_models(h: Harness, mock: MockModel) -> None:
    agent = agent_of(model_of(mock), pay)

    async def main() -> list[str]:
        return await asyncio.gather(*(output_of(agent, model=ToolCaller(custom_output_text=text)) for text in "xy"))

    assert h.run(main) == ["x", "y"]


def test_the_last_failure_keeps_its_category_in_a_replay(h: Harness, mock: MockModel) -> None:
    agent = agent_of(model_of(mock))
    mock.faults["go", 0] = [429, 429]

    async def main() -> Any:
        with pytest.raises(exceptions.ModelRateLimitError) as raised:
            await agent.run("go")
        await current_job().asleep("replay", "1h")
        return raised.value.status_code

    assert (h.run(main, max_attempts=2), len(mock.requests)) == (429, 2)


def test_a_fallback_does_not_wait_for_retries(h: Harness, mock: MockModel) -> None:
    spare = ToolCaller(custom_output_text="spare")
    agent = Agent(model_of(mock), name="a", capabilities=[ModelFallback(spare), Durable(models={"spare": spare})])
    mock.faults["go", 0], h.kills = [429], True
    assert (h.run(lambda: output_of(agent)), len(mock.requests)) == ("spare", 1)


def test_a_fallback_model_fails_at_once_if_all_its_models_reject(h: Harness, mock: MockModel) -> None:
    agent = agent_of(FallbackModel(model_of(mock), model_of(mock)))
    mock.faults["go", 0] = [400, 401]
    with pytest.raises(StepFailedError, match="the mock rejects this"):
        h.run(lambda: output_of(agent))
    assert len(mock.requests) == 2


def test_a_tool_that_raises_is_tried_again_and_its_timeout_is_saved(h: Harness) -> None:
    calls: list[str] = []

    async def flaky() -> str:
        calls.append("flaky")
        if calls.count("flaky") == 1:
            raise ConnectionError
        return "ok"

    async def slow() -> str:
        calls.append("slow")
        if calls.count("slow") == 1:
            await asyncio.Event().wait()
        return "fast"

    agent = agent_of(ToolCaller(), Tool(flaky, sequential=True), Tool(slow, timeout=0.01, sequential=True))
    h.kills = True
    assert json.loads(h.run(lambda: output_of(agent))) == {"flaky": "ok", "slow": "fast"}
    assert calls == ["flaky", "flaky", "slow", "slow"]


def test_an_approval_expires_and_a_sub_agent_asks_like_its_parent(h: Harness) -> None:
    notified: list[Any] = []
    inner = agent_of(ToolCaller(), PAY)

    async def delegate() -> str:
        return await output_of(inner)

    outer = agent_of(ToolCaller(), delegate, approval_timeout="1h", notify=lambda ask: notified.append(ask.question))
    assert EXPIRED in h.run(lambda: output_of(outer))
    assert notified == [{"tool": "pay", "args": {"note": ""}}]


@pytest.mark.parametrize(("size", "is_cut"), [(MAX_QUESTION - 33, False), (MAX_QUESTION - 32, True), (100_000, True)])
def test_large_arguments_are_cut_in_the_question(h: Harness, mock: MockModel, size: int, is_cut: bool) -> None:
    agent = agent_of(model_of(mock, Turn("", (("pay", {"note": "x" * size}),)), Turn("done")), PAY)
    assert h.run(lambda: output_of(agent)) == "done"
    [question] = [ask.question for ask in h.asks]
    assert question.get("truncated", False) is is_cut
    assert question["args"].startswith('{"note":"xxx') if is_cut else question["args"] == {"note": "x" * size}


def test_a_tool_may_require_an_approval_for_arguments_that_are_not_json(h: Harness, mock: MockModel) -> None:
    def fetch(ctx: RunContext[None], url: HttpUrl, limit: float) -> str:
        if not ctx.tool_call_approved:
            raise exceptions.ApprovalRequired
        return "fetched"

    args = {"url": "http://127.0.0.1/", "limit": "Infinity"}
    agent = agent_of(model_of(mock, Turn("", (("fetch", args),)), Turn("done")), fetch)
    h.run(lambda: output_of(agent))
    assert (h.asks[0].question["args"], mock.requests[-1].body["messages"][-1]["content"]) == (args, "fetched")


def test_the_model_gets_the_same_text_for_each_kind_of_output(h: Harness, mock: MockModel) -> None:
    values = [None, (1, 2), {1: 0.5}, {"mean": float("nan")}, b"\xff", [Order(number=1)], date(2027, 1, 1), Decimal("1.10")]

    def get(index: int) -> Any:
        return values[index]

    turn = Turn("", tuple(("get", {"index": index}) for index in range(len(values))))
    agent = agent_of(model_of(mock, turn, Turn("done")), get)
    asyncio.run(output_of(agent))
    plain = mock.requests[-1].body["messages"]
    h.run(lambda: output_of(agent))
    assert mock.requests[-1].body["messages"] == plain


def test_more_approvals_than_a_job_may_have_open_asks(h: Harness, mock: MockModel) -> None:
    model = model_of(mock, Turn("", (("pay", {}),) * 65), Turn("done"))
    handle = h.start(lambda: output_of(agent_of(model, PAY)))
    for _ in range(6):
        h.client.drain()
        for ask in list(h.queue.asks()):
            ask.answer(True)
    assert (handle.info().state, sum(name.startswith("a/pay:") for name in h.steps())) == ("done", 65)


def test_a_tool_may_ask_and_sleep(h: Harness) -> None:
    async def check() -> bool:
        job = current_job()
        await job.asleep("pause", "1d")
        return await job.aask("sure", {"args": {}})

    assert h.run(lambda: output_of(agent_of(ToolCaller(), check))) == '{"check":true}'


def test_each_run_has_its_own_steps_even_after_one_inside_a_step(h: Harness, mock: MockModel) -> None:
    agent = agent_of(model_of(mock))
    mock.scripts = {word: [Turn(word)] for word in ("inside", "left", "right", "streamed")}
    h.kills = True

    async def main() -> list[str]:
        first = await current_job().astep("mine", output_of, agent, "inside")
        others = await asyncio.gather(output_of(agent, "left"), output_of(agent, "right"))
        async with agent.run_stream("streamed") as stream:
            return [first, *others, await stream.get_output()]

    assert h.run(main) == ["inside", "left", "right", "streamed"]
    assert sorted(h.steps()) == ["a#2/model", "a#3/model", "a/model", "mine", "mine/a/model"]


def test_long_names_are_shortened(h: Harness) -> None:
    agent = Agent(ToolCaller(), name="ä" * MAX_NAME, tools=[PAY], capabilities=[Durable()])
    assert h.run(lambda: output_of(agent)) == '{"pay":"paid"}'
    assert max(len(name.encode()) for name in h.steps()) <= MAX_NAME + len(":notify")


def test_a_sub_agent_streams_only_to_a_topic_of_its_own(h: Harness) -> None:
    async def delegate() -> None:
        await agent_of(ToolCaller(custom_output_text="silent")).run("go")
        await agent_of(ToolCaller(custom_output_text="aside"), topic="notes").run("go")

    h.run(lambda: output_of(agent_of(ToolCaller(custom_output_text="main"), delegate, topic="token")))
    assert (h.text(), h.text("notes")) == ("main", "aside")


def test_without_a_topic_or_a_workflow_nothing_streams(h: Harness, mock: MockModel) -> None:
    model = model_of(mock, Turn("plain"))
    assert h.run(lambda: output_of(agent_of(model))) == asyncio.run(output_of(agent_of(model, topic="t"))) == "plain"
    assert (h.text(), [request.body["stream"] for request in mock.requests]) == ("", [False, False])


@dataclasses.dataclass
class Shop:
    lock: asyncio.Lock
    cart: list[Order]
    state: dict[Any, Any]
    last: Order | None = None


def test_a_replay_restores_the_context_in_place(h: Harness, mock: MockModel) -> None:
    def add(ctx: RunContext[Shop]) -> None:
        ctx.deps.cart.append(Order(number=1))
        ctx.deps.last = Order(number=2)
        ctx.deps.state.update({3: {(4, 5)}})
        del ctx.deps.state["old"]

    agent = agent_of(model_of(mock, Turn("", (("add", {}),)), Turn("", (("pay", {}),)), Turn("done")), add, PAY)
    seen = []

    async def main() -> None:
        cart, state = [], {"old": 1}
        await agent.run("go", deps=(shop := Shop(asyncio.Lock(), cart, state)))
        seen.append((cart, state, shop.last))

    h.run(main)
    assert (h.runs, seen) == (2, [([Order(number=1)], {3: {(4, 5)}}, Order(number=2))])


def test_a_step_inside_a_tool_does_not_undo_a_later_change_of_the_context(h: Harness, mock: MockModel) -> None:
    async def early(ctx: RunContext[list[str]]) -> None:
        ctx.deps.append("early")

    async def late(ctx: RunContext[list[str]]) -> None:
        while not any(entry.get("state") == "waiting" for entry in h.entries):
            await asyncio.sleep(0.001)
        ctx.deps.append("late")

    async def delegate(ctx: RunContext[list[str]]) -> None:
        await agent_of(model, early, PAY).run("inner", deps=ctx.deps)

    model = model_of(mock, Turn("", (("delegate", {}), ("late", {}))), Turn("done"))
    mock.scripts["inner"] = [Turn("", (("early", {}),)), Turn("", (("pay", {}),)), Turn("done")]

    async def main() -> list[str]:
        await agent_of(model, delegate, late).run("go", deps=(items := []))
        return items

    assert h.run(main) == ["early", "late"]


def test_a_change_that_cannot_be_restored_is_an_error(h: Harness) -> None:
    def add(ctx: RunContext[dict[str, Any]]) -> None:
        ctx.deps["cart"].append(object())

    with pytest.raises(StepFailedError, match="changed 'cart' of the agent's context, but JSON does not restore"):
        h.run(lambda: output_of(agent_of(ToolCaller(), add), deps={"cart": []}))


class OwnToolset(AbstractToolset[Any]):
    id = "own"

    async def get_tools(self, ctx: Any) -> Any:
        return {}

    async def call_tool(self, *args: Any) -> Any:
        raise AssertionError


@pytest.mark.parametrize(
    ("options", "feature"),
    [
        ({"timeout": 5}, "the option timeout of a run"),
        ({"toolsets": [OwnToolset()]}, "the toolset OwnToolset"),
        ({"toolsets": [FunctionToolset([pay], id="late")]}, "'late' cannot be added at runtime"),
    ],
)
def test_what_cannot_be_durable_is_rejected_at_the_start(h: Harness, options: dict[str, Any], feature: str) -> None:
    with pytest.raises(PermanentError, match=feature):
        h.run(lambda: output_of(agent_of(ToolCaller()), **options))
    assert (h.steps(), h.handle.info().state) == ([], "dead")


def test_run_sync_is_rejected(h: Harness) -> None:
    def flow(job: Job) -> str:
        return agent_of(ToolCaller()).run_sync("go").output

    h.queue.workflow("flow")(flow).enqueue()
    with pytest.raises(PermanentError, match=r"run_sync.*`async def` handler"):
        h.client.drain()


def test_a_plain_task_gets_a_warning(h: Harness, caplog: pytest.LogCaptureFixture) -> None:
    async def task() -> str:
        return await output_of(agent_of(ToolCaller(custom_output_text="ok")))

    handle = h.queue.task("task")(task).enqueue()
    h.client.drain()
    assert handle.result() == "ok" and "a durable agent runs in a plain task" in caplog.text


@pytest.mark.parametrize("options", [{"topic": "two words"}, {"approval_timeout": "soon"}, {"notify": "me"}])
def test_bad_options_are_rejected(options: dict[str, Any]) -> None:
    with pytest.raises(InvalidError, match=repr(*options.values())):
        Durable(**options)
