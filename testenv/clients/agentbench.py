"""Runs Pydantic AI agents for `make bench-agents`: python agentbench.py holdfast|unstreamed|dbos|plain ADDRESS.

It answers each line of standard input with one line. `parallel` agents each make `jobs` turns, in which the model calls a
tool that returns `payload` bytes. With the op "approve", each call first waits for an approval, until its job is suspended.
"""

import asyncio
import base64
import functools
import json
import multiprocessing
import os
import socket
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from importlib.metadata import version
from typing import Any

from pydantic_ai import Agent, ModelMessage, ModelResponse, RequestUsage, TextPart, Tool, ToolCallPart, UsageLimits
from pydantic_ai.models.function import AgentInfo, DeltaToolCall, DeltaToolCalls, FunctionModel

from holdfast_mq import Holdfast

# A Run takes an op, the turns and the bytes of a tool's result, and returns the agent's output.
Run = Callable[[str, int, int], Awaitable[str]]

OPS = ("run", "approve")

received = 0


def count_received_bytes() -> None:
    """Counts what asyncio reads from all sockets of this process."""
    recv = socket.socket.recv

    def counted(self: socket.socket, *args: int) -> bytes:
        global received
        data = recv(self, *args)
        received += len(data)
        return data

    socket.socket.recv = counted


async def reply(messages: list[ModelMessage], _: AgentInfo) -> ModelResponse:
    """The prompt has the turns and the bytes. The last reply counts the results of that size."""
    turns, size = map(int, messages[0].parts[0].content.split())
    turn = len(messages) // 2
    if turn < turns:
        part = ToolCallPart("fetch", json.dumps({"size": size}), f"call-{turn}")
    else:
        part = TextPart(str(sum(len(message.parts[0].content) == size for message in messages[2::2])))
    # Without a usage, FunctionModel counts the words of all messages, but only for a request that does not stream.
    return ModelResponse([part], usage=RequestUsage(input_tokens=1, output_tokens=1))


async def stream_reply(messages: list[ModelMessage], info: AgentInfo) -> AsyncIterator[str | DeltaToolCalls]:
    part = (await reply(messages, info)).parts[0]
    if isinstance(part, TextPart):
        yield part.content
    else:
        yield {0: DeltaToolCall(part.tool_name, part.args, tool_call_id=part.tool_call_id)}


async def fetch(size: int) -> str:
    return base64.b64encode(os.urandom(size)).decode()[:size]


def new_agent(tool: Tool[None], *capabilities: Any) -> Agent[None, str]:
    model = FunctionModel(reply, stream_function=stream_reply)
    return Agent(model, name="reader", tools=[tool], capabilities=capabilities)


async def run_agent(agent: Agent[None, str], turns: int, size: int) -> str:
    return (await agent.run(f"{turns} {size}", usage_limits=UsageLimits(request_limit=turns + 1))).output


def start_plain(_: str) -> Run:
    agent = new_agent(Tool(fetch))
    return lambda _, turns, size: run_agent(agent, turns, size)


def start_dbos(url: str) -> Run:
    from dbos import DBOS
    from pydantic_ai.durable_exec.dbos import DBOSDurability

    url = url.replace("postgres://", "postgresql://")
    DBOS(config={"name": "bench", "system_database_url": url, "log_level": "ERROR"})
    agent = new_agent(Tool(DBOS.step()(fetch)), DBOSDurability())  # the adapter saves only tools that are steps

    @DBOS.workflow()
    async def read(_: str, turns: int, size: int) -> str:
        return await run_agent(agent, turns, size)

    DBOS.launch()
    return read


def approve_suspended_jobs(url: str) -> None:
    queue = Holdfast(url).queue("JOBS")
    while True:
        for ask in queue.asks():
            if queue.counts().running == 0:
                ask.answer(True)
        time.sleep(0.05)


def start_holdfast(url: str, **options: Any) -> Run:
    from holdfast_mq.agents.pydantic_ai import Durable

    count_received_bytes()
    queue = Holdfast(url).queue("JOBS")
    agents = {op: new_agent(Tool(fetch, requires_approval=op == "approve"), Durable(**options)) for op in OPS}

    @queue.workflow("read")
    async def read(op: str, turns: int, size: int) -> str:
        return await run_agent(agents[op], turns, size)

    async def run(op: str, turns: int, size: int) -> str:
        job = await read.aenqueue(op, turns, size)
        if op != "approve":
            return await job.aresult()
        # The approver has a process of its own, so that its polls do not count as bytes read.
        approver = multiprocessing.get_context("spawn").Process(target=approve_suspended_jobs, args=(url,))
        approver.start()
        try:
            return await job.aresult()
        finally:
            approver.kill()

    queue.worker().__enter__()
    return run


async def serve(run: Run) -> None:
    versions = f"Pydantic AI {version('pydantic-ai-slim')}, DBOS {version('dbos')}"
    while line := await asyncio.to_thread(sys.stdin.readline):
        request, before = json.loads(line), received
        agents, turns = request["parallel"], request["jobs"]
        outputs = await asyncio.gather(*(run(request["op"], turns, request["payload"]) for _ in range(agents)))
        if outputs != [str(turns)] * agents:
            raise AssertionError(f"the agents got {outputs} results, want {turns} each")
        print(json.dumps({"jobs": agents * turns, "bytes": received - before, "versions": versions}), flush=True)


if __name__ == "__main__":
    streamed = functools.partial(start_holdfast, topic="token")
    start = {"holdfast": streamed, "unstreamed": start_holdfast, "dbos": start_dbos, "plain": start_plain}[sys.argv[1]]
    asyncio.run(serve(start(sys.argv[2])))
