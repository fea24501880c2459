"""Handlers that seem busy neither deadlock a worker nor lose their work."""

import asyncio
import time
from collections.abc import Callable

from holdfast_mq import Holdfast, Job, Task
from holdfast_mq._workflow import _parking
from holdfast_mq.testing import TestNode

queue = Holdfast().queue("WAITING")
limiter = asyncio.Semaphore(1)
mails: list[int] = []


def until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 30
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.01)


@queue.task("child")
async def child(limited: bool = False) -> int:
    async with limiter if limited else asyncio.Lock():
        return 1


@queue.workflow("parent")
async def parent(job: Job) -> list[int]:
    return await asyncio.shield(job.amap("children", [child.call()]))


async def hold_limiter(job: Job) -> list[int]:
    async with limiter:
        return await asyncio.shield(job.amap("children", [child.call(limited=True)]))


@queue.workflow("mail")
async def mail(job: Job, seconds: float) -> None:
    async def send() -> None:
        await asyncio.sleep(0 if job.seq in mails else seconds)
        await job.astep("send", mails.append, job.seq)

    await asyncio.gather(job.await_for("reply"), send())


def finish(task: Task[..., list[int]], count: int) -> None:
    """The time limit is below that of parking."""
    for handle in [task.enqueue() for _ in range(count)]:
        assert handle.result(timeout=45) == [1]


holder = queue.workflow("holder")(hold_limiter)
quick_holder = queue.workflow("quick-holder", suspend="always")(hold_limiter)

with TestNode():
    with queue.worker():
        finish(parent, 10)
        finish(quick_holder, 2)
        busy = mail.enqueue(2)
        until(lambda: busy.info().steps)
        busy.signal("reply")
        busy.result(timeout=45)
        assert mails == [busy.seq]

    queue.configure(tenant_max_running=2)
    with queue.worker(concurrency=100):
        finish(parent.using(tenant="acme"), 4)

    with queue.worker():
        interrupted = mail.enqueue(3600)
        until(lambda: _parking._spots)
    assert interrupted.info().state == "ready", "a worker that stops leaves the work of a parked handler to others"
    interrupted.cancel()

    _parking.PARK_TIME = 1
    with queue.worker():
        finish(holder, 2)
