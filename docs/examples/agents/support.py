"""A Pydantic AI agent runs as a workflow. A web page shows its tokens, and approves its refunds."""

import os
from itertools import chain
from pathlib import Path
from typing import Annotated

from fastapi import Body, FastAPI
from fastapi.responses import FileResponse
from holdfast_mq import Ask, Holdfast, Job, LinkSigner, current_job
from holdfast_mq.agents.pydantic_ai import Durable
from pydantic_ai import Agent, ModelMessage, ModelMessagesTypeAdapter
from scripted import model

queue = Holdfast().queue("SUPPORT")
links = LinkSigner(os.environ.get("GATEWAY_URL", "http://127.0.0.1:8222"), os.environ["HOLDFAST_LINK_SECRET"])
app = FastAPI()


def show_approval(ask: Ask) -> None:
    choices = {"Approve": ask.link(links, True), "Deny": ask.link(links, False)}
    if job := current_job():
        job.emit("approval", {"question": ask.question, "choices": choices})


agent = Agent(model, name="support", capabilities=[Durable(topic="token", notify=show_approval, approval_timeout="1d")])


@agent.tool_plain(requires_approval=True)
def refund(order: int) -> str:
    print(f"refunding order {order}", flush=True)
    return f"Order {order} is refunded."


@queue.workflow("support")
async def support(prompt: str) -> str:
    return (await agent.run(prompt)).output


@queue.workflow("chat")
async def chat(job: Job, rounds: list[list[ModelMessage]]) -> None:
    prompt = await job.areceive("prompt", "prompts", "1h", type=str)
    if prompt is not None:
        result = await agent.run(prompt, message_history=list(chain(*rounds)))
        rounds = [*rounds, result.new_messages()]
        while sum(len(ModelMessagesTypeAdapter.dump_json(messages)) for messages in rounds) > 1_000_000:
            del rounds[0]
        await job.arestart(rounds)


@app.post("/prompts")
async def start(prompt: Annotated[str, Body(embed=True)]) -> str:
    job = await support.aenqueue(prompt)  # check your user's login first
    return links.sign("GET", ["SUPPORT", "jobs", job.seq, "events"], "2d", topics=["token", "approval"])


@app.get("/")
def page() -> FileResponse:
    return FileResponse(Path(__file__).with_name("index.html"))
