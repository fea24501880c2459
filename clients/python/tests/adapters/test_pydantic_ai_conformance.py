"""Pydantic AI's own suite for durable engines."""

import json

import pytest
from agent_harness import Harness
from pydantic_ai import Agent
from pydantic_ai.durable_exec.conformance import DurableEngineSuite, EngineRun

from holdfast_mq import Job
from holdfast_mq.agents.pydantic_ai import Durable


class Engine:
    """The job waits after the agent's run, so that a signal makes it replay."""

    name = "Holdfast"

    def __init__(self, h: Harness) -> None:
        self._h, self._replays = h, 0

    def durability(self) -> Durable:
        return Durable()

    async def run(self, agent: Agent[None, str], prompt: str) -> EngineRun:
        async def flow(job: Job) -> None:
            try:
                self._output: str | Exception = (await agent.run(prompt)).output
            except Exception as error:
                self._output = error
            await job.await_for(f"replay-{self._replays}")

        self._handle = self._h.queue.workflow("flow", suspend="always")(flow).enqueue()
        self._record = self._h.server.jobs[0]
        return await self._drain()

    async def recover(self, run: EngineRun, *, after: int | None = None) -> EngineRun:
        if after is not None:
            del self._record.journal.lines[after:]
        await self._handle.asignal(f"replay-{self._replays}")
        self._replays += 1
        del self._output
        return await self._drain()

    async def _drain(self) -> EngineRun:
        await self._h.client.adrain()
        heads = [json.loads(line.split(b"\t")[1]) for line in self._record.journal.lines]
        steps = [head for head in heads if head["kind"] == "step"]
        done, failed = ([step["name"] for step in steps if step["state"] == state] for state in ("done", "failed"))
        return EngineRun(id="1", output=self._output, units=done, failed=failed)


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


class TestHoldfast(DurableEngineSuite):
    @pytest.fixture
    def engine(self, h: Harness) -> Engine:
        return Engine(h)
