"""The relatives of a redriven job, on the test client."""

import asyncio
from datetime import timedelta

import pytest

from holdfast_mq import Job, PermanentError, Queue, StepFailedError
from holdfast_mq.errors import InvalidError, RejectedError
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

    @queue.workflow("order")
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


def test_a_dead_child_stays_dead_once_a_redrive_has_restarted_its_parent(queue: Queue, memory: TestClient) -> None:
    fixed = False

    @queue.task("ship")
    def ship(number: int) -> int:
        if not fixed:
            raise PermanentError("bug")
        return number

    @queue.workflow("order")
    def order(job: Job) -> list[int]:
        return job.map("parcels", [ship.call(7)])

    handle = order.enqueue()
    while handle.info().state != "dead":
        with pytest.raises((PermanentError, StepFailedError)):
            memory.drain()
    fixed = True
    handle.redrive(restart=True)
    memory.drain()
    assert handle.result() == [7]
    with pytest.raises(RejectedError, match="restarted its ancestor"):
        queue.handle(seq=2).redrive()


def test_retry_failed_repeats_only_what_a_job_dies_of(
    queue: Queue, memory: TestClient, caplog: pytest.LogCaptureFixture
) -> None:
    ran_again: list[str] = []
    fixed = False

    def work(name: str) -> None:
        if fixed:
            ran_again.append(name)
        elif name not in ("sent", "mail"):
            raise PermanentError("bug")

    ship = queue.task("ship")(work)

    @queue.workflow("order")
    async def order(job: Job) -> None:
        slots = asyncio.Semaphore(1)

        async def call(name: str) -> object:
            async with slots:
                if name == "parcels":
                    return await job.amap(name, [ship.call("sent"), ship.call("lost")])
                return await job.astep(name, work, name)

        outcomes = await asyncio.gather(*map(call, ["parcels", "coupon", "invoice", "mail"]), return_exceptions=True)
        for outcome in outcomes:
            if isinstance(outcome, StepFailedError) and outcome.step != "coupon":
                raise PermanentError("no order") from outcome

    handle = order.enqueue()
    while handle.info().state != "dead":
        with pytest.raises(PermanentError):
            memory.drain()
    fixed = True
    with pytest.raises(RejectedError, match="retry_failed=True, restart=True or replay=True"):
        handle.redrive()
    assert "map 'parcels', and would die of it again. Saved after the failure: ['mail']" in caplog.text
    handle.redrive(replay=True)
    with pytest.raises(PermanentError, match="no order"):
        memory.drain()
    handle.redrive(retry_failed=True)
    memory.drain()
    assert (handle.info().state, ran_again) == ("done", ["lost", "invoice"])


def test_a_restart_runs_a_refunded_order_from_its_first_step(queue: Queue, memory: TestClient) -> None:
    effects: list[str] = []

    def ship() -> None:
        if effects.count("charge") == 1:
            raise PermanentError("bug")

    @queue.workflow("order")
    def order(job: Job) -> None:
        job.step("charge", effects.append, "charge")
        try:
            job.step("ship", ship)
        except StepFailedError:
            job.step("refund", effects.append, "refund")
            raise

    handle = order.enqueue()
    with pytest.raises(StepFailedError):
        memory.drain()
    with pytest.raises(InvalidError, match="exclude each other"):
        handle.redrive(restart=True, replay=True)
    handle.redrive(restart=True)
    memory.drain()
    assert (handle.info().state, effects) == ("done", ["charge", "refund", "charge"])


@pytest.mark.parametrize(("options", "redriven"), [({}, 4), ({"relatives": False}, 1)])
def test_a_redrive_can_leave_the_relatives_dead(
    queue: Queue, memory: TestClient, options: dict[str, bool], redriven: int
) -> None:
    @queue.task("charge")
    def charge() -> None:
        raise PermanentError("declined")

    @queue.workflow("order")
    def order(job: Job) -> None:
        job.map("charges", [charge.call() for _ in range(3)])

    order.enqueue()
    for _ in range(4):
        with pytest.raises((PermanentError, StepFailedError)):
            memory.drain()
    assert queue.redrive(task="order", **options).redriven == redriven


def test_a_redrive_skips_a_letter_whose_id_a_later_job_has_taken(queue: Queue, memory: TestClient) -> None:
    charged: list[bool] = []

    @queue.task("charge", reuse_id=True)
    def charge(works: bool) -> None:
        charged.append(works)
        if not works:
            raise PermanentError("outage")

    charge.using(id="charge-17").enqueue(False)
    with pytest.raises(PermanentError):
        memory.drain()
    charge.using(id="charge-17").enqueue(True)
    memory.drain()
    queue.redrive()
    memory.drain()
    assert charged == [False, True]
