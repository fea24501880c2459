"""The steps of adapters, inside which a workflow may wait."""

import asyncio
import functools
from collections.abc import Callable
from typing import Any

import pytest
from workflow_harness import Blocking, Harness, race

from holdfast_mq import Job, PermanentError, Queue, StepFailedError
from holdfast_mq._workflow import _rules
from holdfast_mq._workflow._calls import Step
from holdfast_mq.testing import TestClient

Tool = Callable[..., Any]


@pytest.fixture
def h(queue: Queue, memory: TestClient) -> Harness:
    return Harness(queue, memory)


async def in_task(job: Job, name: str, body: Tool) -> Any:
    return await job._acall(Step(name, functools.partial(body, job), job.task._signature.guard, nests=True))


def run_blocking(job: Job, body: Tool) -> Any:
    try:
        body(Blocking(job)).send(None)
    except StopIteration as stop:
        return stop.value


async def in_thread(job: Job, name: str, body: Tool) -> Any:
    return await in_task(job, name, lambda _: asyncio.to_thread(run_blocking, job, body))


@pytest.fixture(params=[in_task, in_thread])
def tool(request: pytest.FixtureRequest) -> Any:
    return request.param


def test_a_tool_waits_maps_asks_and_retries(h: Harness, tool: Tool, caplog: pytest.LogCaptureFixture) -> None:
    child = h.queue.task("child")(lambda: 7)

    async def body(job: Job) -> Any:
        await job.astep("flaky", h.do, "flaky", 1, OSError)
        await job.asleep("rest", 60)
        values = await job.amap("children", [child.call()])
        return h.do([values, await job.aask("approve", notify=lambda _: h.do("mail"))])

    async def flow(job: Job) -> Any:
        values = await asyncio.gather(tool(job, "tool", body), job.astep("other", h.do, "other"))
        await job.asleep("after", 1)
        return values[0]

    handle = h.run(flow)
    [ask] = h.queue.asks()
    assert ask.answer(True) == "stored"
    h.client.drain()
    assert handle.result() == [[7], True]
    assert sorted(h.effects, key=str) == [[[7], True], "flaky", "flaky", "mail", "other"]
    assert [record.message for record in caplog.records if record.levelname == "WARNING"] == []


def test_a_def_handler_waits_in_tools_at_any_depth(h: Harness) -> None:
    def flow(job: Job) -> Any:
        def nest(name: str, body: Tool) -> Any:
            return job._call("astep", Step(name, body, job.task._signature.guard, nests=True))

        return nest("agent", lambda: nest("tool", lambda: h.do([job.sleep("rest", 1), job.wait_for("ok")])))

    handle = h.run(flow)
    handle.signal("ok")
    h.client.drain()
    assert (handle.result(), h.effects) == ([None, True], [[None, True]])


@pytest.mark.parametrize("place", ["step", "tool in a step", "step in a tool"])
def test_an_ordinary_step_may_not_wait(h: Harness, place: str) -> None:
    async def flow(job: Job) -> None:
        def wait(_: Job) -> Any:
            return job.aask("approve")

        if place == "step in a tool":
            await in_task(job, "tool", lambda _: job.astep("step", wait, job))
        else:
            await job.astep("step", wait if place == "step" else lambda _: in_task(job, "tool", wait), job)

    with pytest.raises(PermanentError, match="inside a step"):
        h.run(flow)


def test_a_tool_may_not_restart(h: Harness, tool: Tool) -> None:
    async def flow(job: Job) -> None:
        await tool(job, "tool", lambda job: job.arestart())

    with pytest.raises(PermanentError, match="inside a step"):
        h.run(flow)


def test_a_retried_tool_keeps_its_answer(h: Harness, tool: Tool) -> None:
    async def body(job: Job) -> Any:
        return h.do(await job.aask("approve", notify=lambda ask: h.do(ask.answer(True))), 2, OSError)

    async def flow(job: Job) -> Any:
        return await tool(job, "tool", body)

    assert (h.run(flow).result(), h.effects) == (True, ["stored", True, True, True])


@pytest.mark.parametrize("acted", [False, True])
def test_an_inner_failure_ends_its_tool_until_a_redrive(h: Harness, tool: Tool, acted: bool) -> None:
    async def flow(job: Job) -> Any:
        try:
            return await tool(job, "tool", lambda job: job.astep("inner", h.do, "inner", 1))
        except StepFailedError:
            if acted:
                await job.astep("report", int)
            raise

    handle = h.deploy(flow).enqueue()
    h.drain_through(StepFailedError)
    assert (handle.info().state, h.server.now) == ("dead", 0)
    handle.redrive(retry_failed=acted)
    h.client.drain()
    assert (handle.result(), h.effects) == ("inner", ["inner"] * 2)


def test_a_cancelled_tool_closes_its_ask(h: Harness, tool: Tool) -> None:
    async def flow(job: Job) -> None:
        await race(tool(job, "tool", lambda job: job.aask("approve")), job.astep("winner", until_asked))
        await job.await_for("end")

    async def until_asked() -> None:
        while not [ask async for ask in h.queue.aasks()]:
            await asyncio.sleep(0.001)

    assert (h.run(flow).info().waiting_for_signal, list(h.queue.asks())) == ("end", [])


def test_a_failed_handler_does_not_wait_for_a_tool_that_cannot_finish(h: Harness) -> None:
    async def flow(job: Job) -> None:
        failed = asyncio.Event()

        async def body(job: Job) -> None:
            await failed.wait()
            await job.asleep("rest", 1)

        try:
            await asyncio.gather(in_task(job, "tool", body), job.astep("fail", h.do, "fail", 1))
        finally:
            failed.set()

    with pytest.raises(StepFailedError):
        h.run(flow)


def test_a_replay_waits_for_no_entry_inside_a_finished_step(h: Harness, monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(job: Job) -> None:
        await race(job.await_for("never"), job.astep("inner", int))

    async def flow(job: Job) -> None:
        await asyncio.shield(in_task(job, "tool", body))
        await asyncio.shield(job.astep("outer", job.astep, "plain", int))
        await asyncio.shield(job.aask("approve", notify=lambda ask: ask.aanswer(True)))
        await asyncio.shield(job.asleep("first", 1))
        await asyncio.shield(job.asleep("second", 1))

    monkeypatch.setattr(_rules, "PATIENCE", 3600)
    assert h.run(flow, suspend="always").info().state == "done"
