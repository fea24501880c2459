"""An approval covers the call that it shows, whatever the model sends."""

import itertools
import json
from typing import Any
from unittest.mock import AsyncMock

import agents
import pydantic_ai
import pytest
from agent_harness import Harness
from mock_model import MockModel, Turn
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider
from support_desk import client_of

from holdfast_mq import current_job
from holdfast_mq._workflow._workflow_run import WorkflowRun
from holdfast_mq.agents.openai import durable, run
from holdfast_mq.agents.pydantic_ai import Durable


class Till:
    """Pays an amount above 1 only with an approval."""

    def __init__(self, mock: MockModel) -> None:
        self.paid: list[int] = []
        self._client = client_of(mock.url)

    async def _pay(self, amount: int) -> None:
        await current_job().astep(f"pay {amount}", self.paid.append, amount)

    async def pydantic(self) -> None:
        async def pay(ctx: pydantic_ai.RunContext[None], amount: int, note: str = "") -> None:
            if amount > 1 and not ctx.tool_call_approved:
                raise pydantic_ai.ApprovalRequired
            await self._pay(amount)

        model = OpenAIChatModel("mock", provider=OpenAIProvider(openai_client=self._client))
        await pydantic_ai.Agent(model, name="a", tools=[pay], capabilities=[Durable(notify=repr)]).run("go")

    async def openai(self) -> None:
        await run(self.payer("a"), "go", notify=repr)

    def payer(self, name: str) -> agents.Agent[Any]:
        async def is_large(_: object, args: dict[str, Any], __: str) -> bool:
            return args["amount"] > 1

        @agents.function_tool(needs_approval=is_large)
        async def pay(amount: int, note: str = "") -> None:
            await self._pay(amount)

        return agents.Agent(name, model=agents.OpenAIResponsesModel("mock", self._client), tools=[pay])


def script(mock: MockModel, turns: list[list[str]]) -> list[int]:
    """Pay 1, 2 and so on, in calls with these IDs. Return the amounts that need an approval."""
    amounts = itertools.count(1)
    calls = [Turn("", tuple(("pay", {"amount": next(amounts), "note": ""}) for _ in ids), tuple(ids)) for ids in turns]
    mock.scripts["go"] = [*calls, Turn("done")]
    return list(range(2, next(amounts)))


@pytest.mark.parametrize("approved", [2, 3])
@pytest.mark.parametrize("turns", [[["x/y"], ["x"]], [["x/y", "x", "x:notify"]], [["x"], ["x#2"]]])
@pytest.mark.parametrize("framework", ["pydantic", "openai"])
def test_a_call_cannot_pass_for_one_with_a_similar_id(
    h: Harness, mock: MockModel, framework: str, turns: list[list[str]], approved: int
) -> None:
    till, large = Till(mock), script(mock, turns)
    h.run(getattr(till, framework), lambda args: args["amount"] == approved)
    assert sorted(ask.question["args"]["amount"] for ask in h.asks) == large
    assert till.paid == ([1, approved] if approved in large else [1])


@pytest.mark.parametrize("turns", [[["x", "x", "x"]], [["a"], ["x", "x"]], [["x#2"], ["x"], ["x"]]])
@pytest.mark.parametrize("framework", ["pydantic", "openai"])
def test_a_call_does_not_get_the_approval_of_one_with_its_id(
    h: Harness, mock: MockModel, framework: str, turns: list[list[str]]
) -> None:
    till = Till(mock)
    script(mock, turns)

    async def main() -> str:
        try:
            await getattr(till, framework)()
        except pydantic_ai.UnexpectedModelBehavior, agents.ModelBehaviorError:
            return "rejected"
        return "done"

    outcome = h.run(main, lambda args: args["amount"] == 2)
    assert 3 not in till.paid and (outcome == "rejected" or till.paid == [1, 2])


def test_the_limit_of_turns_covers_the_whole_run(h: Harness, mock: MockModel) -> None:
    script(mock, [[f"call{number}"] for number in range(9)])

    async def main() -> None:
        with pytest.raises(agents.MaxTurnsExceeded):
            await run(Till(mock).payer("a"), "go", max_turns=3)

    h.run(main, lambda _: False)
    assert len(mock.requests) == 3


@pytest.mark.parametrize("amounts", [(1, 2), (2, 1), (2, 3), (3, 2)])
def test_parallel_sub_agents_may_use_one_id(h: Harness, mock: MockModel, amounts: tuple[int, int]) -> None:
    till, names = Till(mock), ("left", "right")
    mock.scripts["go"] = [Turn("", tuple((name, {"input": name}) for name in names)), Turn("done")]
    for name, amount in zip(names, amounts, strict=True):
        mock.scripts[name] = [Turn("", (("pay", {"amount": amount, "note": ""}),), ("call_0",)), Turn("done")]
    members = [till.payer(name) for name in names]
    agent = members[0].clone(name="a", tools=[member.as_tool(member.name, "") for member in members])
    durable(agent, *members)

    async def main() -> None:
        await run(agent, "go")

    h.run(main, lambda args: args["amount"] == 2)
    assert sorted(ask.question["args"]["amount"] for ask in h.asks) == sorted(set(amounts) - {1})
    assert sorted(till.paid) == sorted(set(amounts) - {3})


@pytest.mark.parametrize("framework", ["pydantic", "openai"])
def test_a_long_argument_does_not_hide_the_others(h: Harness, mock: MockModel, framework: str) -> None:
    mock.scripts["go"] = [Turn("", (("pay", {"note": "x" * 20_000, "amount": 9}),)), Turn("done")]
    h.run(getattr(Till(mock), framework))
    assert h.asks[0].question["truncated"] and json.loads(h.asks[0].question["args"] + '"}')["amount"] == 9


def told(mock: MockModel) -> str:
    return json.dumps(mock.requests[-1].body).replace('\\"', "'")


@pytest.mark.parametrize("framework", ["pydantic", "openai"])
def test_the_model_gets_the_reason_of_a_denial(h: Harness, mock: MockModel, framework: str) -> None:
    till = Till(mock)
    script(mock, [["a", "b"]])
    h.run(getattr(till, framework), lambda _: {"approved": False, "reason": "Over budget"})
    assert till.paid == [1] and "The user has denied this call. Reason: Over budget" in told(mock)


@pytest.mark.parametrize("kills", [False, True])
@pytest.mark.parametrize("framework", ["pydantic", "openai"])
def test_edited_arguments_replace_the_original_ones(h: Harness, mock: MockModel, framework: str, kills: bool) -> None:
    till, h.kills = Till(mock), kills
    script(mock, [["a", "b", "c"], ["d"]])
    answers = {2: {"approved": True, "args": {"amount": 20}}, 3: {"approved": True, "reason": ""}, 4: False}
    h.run(getattr(till, framework), lambda args: answers[args["amount"]])
    assert sorted(till.paid) == [1, 3, 20]
    assert told(mock).count("approved the call of pay with these arguments instead: {'amount':20}") == 1
    assert all(len(bodies) == 1 for bodies in mock.distinct_requests().values())


@pytest.mark.parametrize("framework", ["pydantic", "openai"])
def test_an_invalid_answer_reopens_the_ask(h: Harness, mock: MockModel, framework: str) -> None:
    invalid = [
        {},
        {"approved": "yes"},
        {"approved": True, "args": {"amount": "all"}},
        {"approved": True, "args": {}},
        {"approved": True, "args": None},
        {"approved": True, "arguments": {"amount": 5}},
        {"approved": True, "reason": "Fine"},
        {"approved": False, "args": {"amount": 5}},
        {"approved": False, "reason": 1},
    ]
    till, answers = Till(mock), iter([*invalid, {"approved": True, "args": {"amount": 5}}])
    script(mock, [["a", "b"]])
    h.run(getattr(till, framework), lambda _: next(answers))
    assert till.paid == [1, 5] and len(h.asks) == len(invalid) + 1
    opened = next(entry for entry in h.entries if entry["kind"] == "ask")
    assert opened["accepts"] == ["boolean", "object"]
    assert opened["shape"] == 'boolean | {"approved": boolean, "reason"?: string, "args"?: object}'


def test_an_edit_reaches_one_sub_agent_and_its_guardrail(h: Harness, mock: MockModel) -> None:
    till, names, guarded = Till(mock), ("left", "right"), []

    @agents.tool_input_guardrail
    def guard(data: agents.ToolInputGuardrailData) -> agents.ToolGuardrailFunctionOutput:
        guarded.append(json.loads(data.context.tool_arguments)["amount"])
        return agents.ToolGuardrailFunctionOutput.allow()

    mock.scripts["go"] = [Turn("", tuple((name, {"input": name}) for name in names)), Turn("done")]
    members = [till.payer(name) for name in names]
    for member in members:
        mock.scripts[member.name] = [Turn("", (("pay", {"amount": 2, "note": member.name}),), ("call_0",)), Turn("done")]
        vars(member.tools[0])["tool_input_guardrails"] = [guard]
    agent = members[0].clone(name="a", tools=[member.as_tool(member.name, "") for member in members])
    durable(agent, *members)

    async def main() -> None:
        await run(agent, "go")

    h.run(main, lambda args: args["note"] == "left" or {"approved": True, "args": {"amount": 7}})
    assert sorted(till.paid) == sorted(guarded) == [2, 7]
    assert [request.prompt for request in mock.requests if "instead" in json.dumps(request.body)] == ["right"]


@pytest.mark.parametrize("framework", ["pydantic", "openai"])
def test_an_agent_that_awaits_an_approval_does_not_seem_busy(
    h: Harness, mock: MockModel, framework: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    parked = AsyncMock(return_value=False)
    monkeypatch.setattr(WorkflowRun, "park", parked)
    till = Till(mock)
    script(mock, [["x", "y"], ["z"]])
    h.run(getattr(till, framework))
    assert (sorted(till.paid), parked.called) == ([1, 2, 3], False)
