"""The relatives of a redriven job, on the test client."""

import asyncio
from datetime import timedelta

import pytest

from holdfast_mq import Job, PermanentError, Queue
from holdfast_mq.testing import TestClient


@pytest.mark.parametrize("order_of_redrives", [(1, 4), (4, 1)])
def test_a_redrive_resumes_the_dead_and_the_cancelled_children(
    queue: Queue, memory: TestClient, caplog: pytest.LogCaptureFixture, order_of_redrives: tuple[int, int]
) -> None:
    labels: list[int] = []
    fixed = False

    @queue.workflow("ship")
    def ship(job: Job, number: int) -> int:
        job.step("label", labels.append, number)
        if number == 1:
            job.sleep("pickup", timedelta(hours=1))
        if number == 2 and not fixed:
            raise PermanentError("bug")
        return number

    @queue.workflow("order", children="cancel")
    async def order(job: Job) -> list[int]:
        async def invoice() -> None:
            await job.asleep("invoice", timedelta(minutes=1))
            if not fixed:
                raise PermanentError("bug")

        return (await asyncio.gather(job.amap("parcels", [ship.call(number) for number in range(3)]), invoice()))[0]

    handle = order.enqueue()
    for _ in range(2):
        with pytest.raises(PermanentError):
            memory.drain()
    assert [queue.handle(seq=seq).info().state for seq in (1, 2, 3, 4)] == ["dead", "done", "cancelled", "dead"]
    fixed = True
    for seq in order_of_redrives:
        queue.handle(seq=seq).redrive()
    memory.drain()
    assert (handle.result(), labels) == ([0, 1, 2], [0, 1, 2])
    assert ("job 1, an ancestor of a redriven job, is still dead" in caplog.text) == (order_of_redrives[0] == 4)
