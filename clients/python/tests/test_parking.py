"""Handlers that seem busy when their job is suspended."""

import asyncio
import threading
import time
from collections.abc import AsyncIterator, Callable
from typing import Any

import pytest
from workflow_harness import Harness

from holdfast_mq import Job, Queue
from holdfast_mq._workflow import _parking, _rules
from holdfast_mq._workflow._calls import Step
from holdfast_mq.testing import TestClient


@pytest.fixture
def h(queue: Queue, memory: TestClient, monkeypatch: pytest.MonkeyPatch) -> Harness:
    """It parks handlers as a worker does, but lingers only briefly."""
    harness = Harness(queue, memory)
    harness.server.parks_handlers = True
    monkeypatch.setattr(_rules, "BUSY_LINGER_TIME", 0.001)
    return harness


async def until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 30
    while not condition():
        assert time.monotonic() < deadline
        await asyncio.sleep(0.001)


def hidden_wait(h: Harness) -> Any:
    async def flow(job: Job) -> Any:
        try:
            return await asyncio.shield(job.await_for("ok"))
        except asyncio.CancelledError:
            h.do(job.seq)
            raise

    return flow


def test_a_busy_handler_keeps_its_job_for_a_second(queue: Queue, memory: TestClient) -> None:
    h = Harness(queue, memory)
    started = time.monotonic()
    assert h.run(hidden_wait(h)).info().held_by == "signal"
    assert 1 <= time.monotonic() - started < _parking.PARK_TIME


def test_a_wait_behind_an_async_generator_parks_no_handler(h: Harness) -> None:
    """Pydantic AI awaits its tools and approvals like this."""

    async def events(job: Job) -> AsyncIterator[object]:
        yield await asyncio.wait([asyncio.create_task(job.await_for("ok"))])

    async def flow(job: Job) -> None:
        async for _ in events(job):
            pass

    async def scenario() -> None:
        handle = h.deploy(flow).enqueue()
        await h.client.adrain()
        assert (handle.info().held_by, _parking._spots) == ("signal", {})

    asyncio.run(scenario())


@pytest.mark.parametrize("move", ["step", "blocking step", "return", "exit"])
def test_a_parked_handler_that_moves_wakes_its_job(h: Harness, move: str) -> None:
    async def scenario() -> None:
        parked = asyncio.Event()

        async def flow(job: Job) -> None:
            is_first_run = not parked.is_set()
            wait = asyncio.create_task(job.await_for("never"))
            await asyncio.shield(parked.wait())
            if move == "step":
                await job.astep("mail", int)
            elif move == "blocking step":
                await asyncio.to_thread(job.step, "mail", int)
            elif move == "exit" and is_first_run:
                raise SystemExit
            wait.cancel()

        handle = h.deploy(flow).enqueue()
        await h.client.adrain()
        assert handle.info().held_by == "signal"
        parked.set()
        await until(lambda: handle.info().state == "ready")
        await h.client.adrain()
        assert (handle.info().state, handle.info().errors) == ("done", [])

    asyncio.run(scenario())


@pytest.mark.parametrize("cause", ["time", "next run", "always"])
def test_a_parked_handler_is_cancelled(h: Harness, cause: str, monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario() -> None:
        monkeypatch.setattr(_parking, "PARK_TIME", 0.05 if cause == "time" else 3600)
        handle = h.deploy(hidden_wait(h), suspend="always" if cause == "always" else None).enqueue()
        await h.client.adrain()
        if cause != "time":
            assert h.effects == [1] * (cause == "always")
        if cause == "next run":
            await handle.asignal("ok")
            await h.client.adrain()
        await until(lambda: h.effects == [1] and not _parking._spots)
        assert handle.info().state == ("done" if cause == "next run" else "delayed")
        assert not any(reply.startswith(b"+WAKE") for reply in h.replies)

    asyncio.run(scenario())


def test_the_101st_handler_keeps_its_slot(h: Harness) -> None:
    async def scenario() -> None:
        flow = h.deploy(hidden_wait(h))
        await h.queue.aenqueue_many([flow.call()] * 100)
        await h.client.adrain()
        assert (len(_parking._spots), h.effects) == (100, [])
        await flow.aenqueue()
        draining = asyncio.create_task(h.client.adrain())
        await until(lambda: len(_parking._spots) == 101)
        assert not (await asyncio.wait([draining], timeout=0.05))[0]
        assert len(_parking.evict_worker(h.server)) == 101
        await draining
        await until(lambda: len(h.effects) == 101)

    asyncio.run(scenario())


def test_a_parked_handler_frees_the_threads_of_its_tools(h: Harness) -> None:
    left = threading.Event()

    def tool(job: Job) -> Any:
        try:
            return job.wait_for("ok")
        finally:
            left.set()

    async def flow(job: Job) -> Any:
        step = Step("tool", lambda: asyncio.to_thread(tool, job), job.task._signature.guard, nests=True)
        return await asyncio.shield(job._acall(step))

    async def scenario() -> None:
        handle = h.deploy(flow).enqueue()
        await h.client.adrain()
        await until(left.is_set)
        assert (len(_parking._spots), handle.info().held_by) == (1, "signal")
        await handle.asignal("ok", 7)
        await h.client.adrain()
        assert (handle.info().result, handle.info().errors) == (7, [])
        assert not any(reply.startswith(b"+WAKE") for reply in h.replies)

    asyncio.run(scenario())


@pytest.mark.parametrize("work", [asyncio.sleep, lambda seconds: asyncio.to_thread(time.sleep, seconds)])
def test_the_test_client_waits_for_a_timer_or_a_thread(h: Harness, work: Any) -> None:
    async def flow(job: Job) -> Any:
        async def mail() -> None:
            await work(0.1)
            await job.astep("mail", h.do, "mail")

        await asyncio.gather(job.await_for("ok"), mail())

    h.server.parks_handlers = False
    assert (h.run(flow).info().held_by, h.effects) == ("signal", ["mail"])
