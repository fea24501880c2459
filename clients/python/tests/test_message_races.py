"""No confirmed message is lost to a `receive` whose result the handler never gets."""

import asyncio
from typing import Any

import pytest
from workflow_harness import Harness, race

from holdfast_mq import Job, Queue
from holdfast_mq.testing import TestClient


@pytest.fixture
def h(queue: Queue, memory: TestClient) -> Harness:
    return Harness(queue, memory)


def dead_letters(h: Harness) -> list[dict[str, int]]:
    return [h.queue.handle(seq=job.seq).info().unread for job in h.server.jobs if job.state == "dead"]


@pytest.mark.parametrize("cancel", [False, True])
def test_the_loser_of_a_race_leaves_the_message_to_the_next_receive(h: Harness, cancel: bool) -> None:
    async def flow(job: Job) -> Any:
        for turn in range(3):
            h.do(await race(job.areceive(f"text-{turn}", "chat"), job.asleep(f"nap-{turn}", "1h"), cancel=cancel))
        return h.effects[-3:]

    handle = h.deploy(flow).enqueue()
    h.client.advance("90m")
    handle.send("chat", "hello")
    h.client.drain()
    assert (handle.result(), dead_letters(h)) == ([None, "hello", None], [])


def test_the_message_of_a_loser_that_is_never_awaited_becomes_a_dead_letter(h: Harness) -> None:
    async def flow(job: Job) -> str:
        await race(job.await_for_any("text", topics=["chat"]), job.asleep("nap", "1h"), cancel=False)
        await job.asleep("pause", "1h")
        return "idle"

    handle = h.deploy(flow).enqueue()
    h.client.advance("90m")
    handle.send("chat", "hello")
    h.client.drain()
    assert (handle.result(), dead_letters(h)) == ("idle", [{"chat": 1}])


def test_a_loser_gets_its_message_when_it_is_awaited_again(h: Harness) -> None:
    async def flow(job: Job) -> Any:
        text = asyncio.create_task(job.areceive("text", "chat"))
        await race(text, job.asleep("nap", "1h"), cancel=False)
        await job.asleep("remind", "1h")
        return await text

    handle = h.deploy(flow).enqueue()
    h.client.advance("90m")
    handle.send("chat", "hello")
    h.client.drain()
    assert (handle.result(), dead_letters(h)) == ("hello", [])


def test_receives_that_are_not_raced_get_successive_messages(h: Harness) -> None:
    async def flow(job: Job) -> Any:
        first, second = (asyncio.create_task(job.areceive(name, "chat")) for name in ("first", "second"))
        await job.asleep("nap", "1h")
        return first.result(), second.result()

    handle = h.deploy(flow).enqueue()
    handle.send("chat", 1)
    handle.send("chat", 2)
    h.client.drain()
    assert (handle.result(), dead_letters(h)) == ([1, 2], [])


@pytest.mark.parametrize("restarts", [False, True])
def test_a_message_that_is_taken_for_a_cancelled_call_is_unread_again(h: Harness, restarts: bool) -> None:
    async def flow(job: Job, first: bool = True) -> Any:
        text = asyncio.create_task(job.areceive("text", "chat"))
        if not first:
            return await text
        loop = asyncio.get_running_loop()

        def cancel_at_the_take(body: bytes) -> None:
            if b'"take"' in body:
                loop.call_soon_threadsafe(text.cancel)
                h.intercept = lambda _: None

        h.intercept = cancel_at_the_take
        await asyncio.wait([text])
        return await job.arestart(first=False) if restarts else "cancelled"

    handle = h.deploy(flow).enqueue()
    handle.send("chat", "one")
    handle.send("chat", "two")
    h.client.drain()
    assert (handle.result(), dead_letters(h)) == (("one", [{"chat": 1}]) if restarts else ("cancelled", [{"chat": 2}]))
