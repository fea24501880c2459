"""Pydantic AI agents await approvals inside a tool, on one default worker and for longer than their timeout."""

import time

from pydantic_ai import Agent, RunContext, models
from pydantic_ai.models.test import TestModel

from holdfast_mq import Holdfast, Job

AGENTS, TIMEOUT = 100, 10

models.ALLOW_MODEL_REQUESTS = False
queue = Holdfast().queue("AGENTS")
agent = Agent(TestModel(), deps_type=Job)
asked: list[int] = []
paid: list[int] = []


@agent.tool
async def refund(context: RunContext[Job]) -> str:
    job = context.deps
    await job.astep("ask", asked.append, job.seq)
    approver = await job.await_for("approval", type=str)
    await job.astep("pay", paid.append, job.seq)
    return f"approved by {approver}"


@queue.workflow("support", timeout=TIMEOUT, max_attempts=1)
async def support(job: Job) -> str:
    return (await agent.run("Refund my order.", deps=job)).output


@queue.task("double")
def double(number: int) -> int:
    return 2 * number


with queue.worker():
    jobs = [support.enqueue() for _ in range(AGENTS)]
    deadline = time.monotonic() + 60
    while waiting := [info for job in jobs if (info := job.info()).held_by != "signal"]:
        assert time.monotonic() < deadline, f"{len(waiting)} agents are not suspended, such as {waiting[0]}"
        time.sleep(0.1)

    deadline, others = time.monotonic() + TIMEOUT + 2, 0
    while time.monotonic() < deadline:
        assert double.enqueue(others).result(timeout=60) == 2 * others
        others += 1
        time.sleep(0.1)

    for number, job in enumerate(jobs):
        job.signal("approval", f"clerk {number}")
    for number, job in enumerate(jobs):
        assert job.result(timeout=60) == f'{{"refund":"approved by clerk {number}"}}'
        assert not job.info().errors
    assert sorted(asked) == sorted(paid) == [job.seq for job in jobs]
    print(f"{len(jobs)} agents have finished, and {others} other jobs ran while they waited")
