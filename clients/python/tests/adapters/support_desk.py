"""The same support agent in each framework, with and without Holdfast, and the checks of its run."""

import base64
import dataclasses
import functools
import hashlib
import random
import ssl
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable
from typing import Any

import agents
import openai
import pydantic_ai
from mock_model import MockModel, Turn
from pydantic import BaseModel
from pydantic_ai.capabilities import HandleDeferredToolCalls
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

from holdfast_mq._workflow._scope import _current
from holdfast_mq.agents._approvals import DENIED
from holdfast_mq.agents.openai import durable, run
from holdfast_mq.agents.pydantic_ai import Durable

agents.set_tracing_disabled(True)

IMAGE = b"\x89PNG" + random.Random(1).randbytes(300_000)
SCRIPTS = {
    "help": [
        Turn("Let me look. ", (("lookup", {"order": 7}), ("screenshot", {}), ("flaky", {"n": 0}))),
        Turn("I ask a colleague. ", (("flaky", {"n": 1}), ("research", {"input": "dig"}))),
        Turn("Two refunds. ", (("refund", {"amount": 12}), ("refund", {"amount": 99}))),
        Turn("All is done."),
    ],
    "lead": [Turn("", (("delegate", {}),)), Turn("Delegated.")],
    "dig": [Turn("Digging. ", (("lookup", {"order": 8}), ("refund", {"amount": 5}))), Turn("Found it.")],
}
TEXT = "".join(turn.text for turn in SCRIPTS["help"])
OUTCOME = {"output": "All is done.", "orders": [7, 8], "refunded": 17, "requests": 6, "tokens": 30}

Event = tuple[str, str, str | None]
"""("call", what, its step) or ("saved", step, None)."""


class Order(BaseModel):
    number: int
    state: str = "lost"


@dataclasses.dataclass
class Ticket:
    orders: list[Order] = dataclasses.field(default_factory=list)
    refunded: int = 0


def approves(args: dict[str, Any]) -> bool:
    return args["amount"] != 99


def add_faults(mock: MockModel) -> None:
    mock.faults["help", 1] = [429]
    mock.faults["help", 3] = ["broken"]


@functools.cache
def tls_context() -> Any:
    return ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # loading the certificates would take longer than most tests


def client_of(url: str, **options: Any) -> openai.AsyncOpenAI:
    http = openai.DefaultAsyncHttpxClient(trust_env=False, verify=tls_context(), **options)
    return openai.AsyncOpenAI(base_url=url, api_key="none", max_retries=0, http_client=http)


class Desk:
    """`record` gets each call of the model and of a tool. `durably` and `plainly` run the agent."""

    def __init__(self, url: str, record: Callable[[Event], None]) -> None:
        self._record = record
        self._client = client_of(url, event_hooks={"request": [self._note_request]})

    async def durably(self) -> dict[str, Any]:
        raise NotImplementedError

    async def plainly(self) -> dict[str, Any]:
        raise NotImplementedError

    async def lead(self, delegate: Callable[[], Awaitable[str] | str]) -> str:
        """Run another durable agent, whose only tool is `delegate`."""
        raise NotImplementedError

    def _note(self, what: str) -> None:
        step = _current.get()
        self._record(("call", what, step and step.name))

    async def _note_request(self, request: Any) -> None:
        self._note(f"model {hashlib.sha256(request.content).hexdigest()[:8]}")

    def _look_up(self, ticket: Ticket, number: int) -> Order:
        self._note(f"lookup {number}")
        if (order := Order(number=number)) not in ticket.orders:  # a call that was in flight may repeat
            ticket.orders.append(order)
        return order

    def _refund(self, ticket: Ticket, amount: int) -> dict[str, int]:
        self._note(f"refund {amount}")
        ticket.refunded += amount
        return {"paid": amount}

    @staticmethod
    def _outcome(output: str, ticket: Ticket, usage: Any) -> dict[str, Any]:
        facts = {"output": output, "orders": [order.number for order in ticket.orders], "refunded": ticket.refunded}
        return facts | {"requests": usage.requests, "tokens": usage.total_tokens}


class PydanticDesk(Desk):
    async def durably(self) -> dict[str, Any]:
        return await self._run(lambda topic: [Durable(topic=topic)])

    async def plainly(self) -> dict[str, Any]:
        def decide(_: object, requests: pydantic_ai.DeferredToolRequests) -> pydantic_ai.DeferredToolResults:
            denial = pydantic_ai.ToolDenied(DENIED)
            return requests.build_results(
                approvals={call.tool_call_id: approves(call.args_as_dict()) or denial for call in requests.approvals}
            )

        return await self._run(lambda _: [HandleDeferredToolCalls(decide)])

    async def lead(self, delegate: Callable[[], Awaitable[str] | str]) -> str:
        model = OpenAIChatModel("mock", provider=OpenAIProvider(openai_client=self._client))
        return (await pydantic_ai.Agent(model, name="lead", tools=[delegate], capabilities=[Durable()]).run("lead")).output

    async def _run(self, capabilities: Callable[[str | None], list[Any]]) -> dict[str, Any]:
        def lookup(ctx: pydantic_ai.RunContext[Ticket], order: int) -> Order:
            return self._look_up(ctx.deps, order)

        async def refund(ctx: pydantic_ai.RunContext[Ticket], amount: int) -> dict[str, int]:
            return self._refund(ctx.deps, amount)

        def screenshot() -> pydantic_ai.ToolReturn:
            self._note("screenshot")
            return pydantic_ai.ToolReturn(
                "See the page.", content=[pydantic_ai.BinaryContent(IMAGE, media_type="image/png")]
            )

        async def flaky(n: int) -> str:
            self._note(f"flaky {n}")
            if not n:
                raise pydantic_ai.ModelRetry("Use 1.")
            return "ok"

        async def research(ctx: pydantic_ai.RunContext[Ticket], input: str) -> str:
            return (await colleague.run(input, deps=ctx.deps, usage=ctx.usage)).output

        model = OpenAIChatModel("mock", provider=OpenAIProvider(openai_client=self._client))
        shared = [lookup, pydantic_ai.Tool(refund, requires_approval=True)]
        colleague = pydantic_ai.Agent(model, name="colleague", tools=shared, capabilities=capabilities(None))
        agent = pydantic_ai.Agent(
            model, name="desk", tools=[*shared, screenshot, flaky, research], capabilities=capabilities("token")
        )
        result = await agent.run("help", deps=(ticket := Ticket()))
        return self._outcome(result.output, ticket, result.usage)


class OpenAIDesk(Desk):
    async def durably(self) -> dict[str, Any]:
        agent, colleague = self._agents()
        durable(agent, colleague)
        result = await run(agent, "help", topic="token", context=(ticket := Ticket()))
        return self._outcome(result.final_output, ticket, result.context_wrapper.usage)

    async def plainly(self) -> dict[str, Any]:
        agent, _ = self._agents()
        result = await agents.Runner.run(agent, "help", context=(ticket := Ticket()))
        while result.interruptions:
            state = result.to_state()
            for item in result.interruptions:
                if "99" in item.arguments:
                    state.reject(item, rejection_message=DENIED)
                else:
                    state.approve(item)
            result = await agents.Runner.run(agent, state)
        return self._outcome(result.final_output, ticket, result.context_wrapper.usage)

    async def lead(self, delegate: Callable[[], Awaitable[str] | str]) -> str:
        model = agents.OpenAIResponsesModel("mock", self._client)
        return (await run(agents.Agent("lead", model=model, tools=[agents.function_tool(delegate)]), "lead")).final_output

    def _agents(self) -> tuple[agents.Agent, agents.Agent]:
        @agents.function_tool
        def lookup(ctx: agents.RunContextWrapper[Ticket], order: int) -> Order:
            return self._look_up(ctx.context, order)

        @agents.function_tool(needs_approval=True)
        async def refund(ctx: agents.RunContextWrapper[Ticket], amount: int) -> dict[str, int]:
            return self._refund(ctx.context, amount)

        @agents.function_tool
        def screenshot() -> agents.ToolOutputImage:
            self._note("screenshot")
            return agents.ToolOutputImage(image_url="data:image/png;base64," + base64.b64encode(IMAGE).decode())

        @agents.function_tool
        async def flaky(n: int) -> str:
            self._note(f"flaky {n}")
            if not n:
                raise ValueError("Use 1.")
            return "ok"

        model = agents.OpenAIResponsesModel("mock", self._client)
        colleague = agents.Agent("colleague", model=model, tools=[lookup, refund])
        research = colleague.as_tool("research", "Asks a colleague.")
        return agents.Agent("desk", model=model, tools=[lookup, refund, screenshot, flaky, research]), colleague


DESKS = {"pydantic-ai": PydanticDesk, "openai-agents": OpenAIDesk}


def tool_calls(events: Iterable[Event]) -> set[str]:
    return {what for kind, what, _ in events if kind == "call" and not what.startswith("model")}


def repeated_calls(events: Iterable[Event]) -> list[str]:
    """Return the calls that were made outside a step, or after a step had saved the same call."""
    saved, steps, repeated = set(), defaultdict(set), []
    for kind, what, step in events:
        if kind == "saved":
            saved.add(what)
            continue
        steps[what].add(step)
        if step is None or steps[what] & saved:
            repeated.append(what)
    return repeated
