"""Suspends agents for a release's fixture (`write`), or finishes them with today's library (`finish`).

Each framework has one agent, which has looked up an order and waits for the approval of its refund.
"""

import json
import sys
import time

import agents
import openai
import pydantic_ai
from mock_model import MockModel, Turn
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

from holdfast_mq import Holdfast
from holdfast_mq.agents.openai import durable, run
from holdfast_mq.agents.pydantic_ai import Durable

PROMPTS = ["pydantic", "openai"]
PATIENCE = 60
SCRIPT = [
    Turn("I will look it up.", (("look_up", {"order": 17}),)),
    Turn("I will refund it.", (("refund", {"order": 17}),)),
    Turn("Order 17 is refunded."),
]

agents.set_tracing_disabled(True)
mock = MockModel()
mock.scripts = dict.fromkeys(PROMPTS, SCRIPT)
client = openai.AsyncOpenAI(base_url=mock.url, api_key="none", max_retries=0)
queue = Holdfast().queue("AGENTS")
tools_run: list[str] = []


def look_up(order: int) -> str:
    tools_run.append("look_up")
    return f"Order {order} was found during {sys.argv[1]}."


def refund(order: int) -> str:
    tools_run.append("refund")
    return f"Order {order} was refunded during {sys.argv[1]}."


pydantic_agent = pydantic_ai.Agent(
    OpenAIChatModel("mock", provider=OpenAIProvider(openai_client=client)),
    name="support",
    tools=[look_up, pydantic_ai.Tool(refund, requires_approval=True)],
    capabilities=[Durable()],
)
openai_agent = agents.Agent(
    name="support",
    model=agents.OpenAIResponsesModel("mock", client),
    tools=[agents.function_tool(look_up), agents.function_tool(refund, needs_approval=True)],
)
durable(openai_agent)


@queue.workflow("pydantic")
async def with_pydantic(prompt: str) -> str:
    return (await pydantic_agent.run(prompt)).output


@queue.workflow("openai")
async def with_openai(prompt: str) -> str:
    return str((await run(openai_agent, prompt)).final_output)


def write() -> None:
    jobs = [with_pydantic.enqueue("pydantic"), with_openai.enqueue("openai")]
    deadline = time.monotonic() + PATIENCE
    while len(list(queue.asks())) < len(jobs) or any(job.info().state != "delayed" for job in jobs):
        assert time.monotonic() < deadline, f"an agent is not suspended: {[job.info() for job in jobs]}"
        time.sleep(0.1)


def finish() -> None:
    for ask in list(queue.asks()):
        print("question", json.dumps(ask.question))
        ask.answer(True)
    for seq in (1, 2):
        print("result", queue.handle(seq=seq).result(timeout=PATIENCE))
    print("tools", tools_run)
    for request in sorted(mock.requests, key=lambda request: request.prompt):
        body = json.dumps(request.body)
        has_history = all(text in body for text in ("I will look it up.", "found during write", "refunded during finish"))
        print("request", request.prompt, request.turn, "with" if has_history else "without", "its history")


with mock, queue.worker():
    {"write": write, "finish": finish}[sys.argv[1]]()
