"""The idempotency keys of steps."""

import asyncio
from typing import Any

import pytest
from workflow_harness import Harness

from holdfast_mq import Job, PermanentError, Queue, StepFailedError
from holdfast_mq.testing import TestClient


@pytest.mark.parametrize("timeout", [None, "1m"])
def test_a_key_is_saved_before_its_use_and_equal_in_every_try(queue: Queue, memory: TestClient, timeout: str | None) -> None:
    h = Harness(queue, memory)

    def charge(job: Job) -> None:
        assert job.step_key().encode() in b"".join(h.server.jobs[0].journal.lines)
        h.do(job.step_key(), 2, OSError)

    @queue.workflow("flow")
    def flow(job: Job) -> None:
        job.retrying(timeout=timeout, attempts=3).step("charge", charge, job)
        job.sleep("rest", 1)

    handle = flow.enqueue()
    memory.drain()
    assert handle.info().state == "done"
    assert h.effects == [h.effects[0]] * 3


def test_parallel_and_inner_steps_have_their_own_keys(queue: Queue, memory: TestClient) -> None:
    @queue.workflow("flow")
    async def flow(job: Job) -> Any:
        async def outer() -> Any:
            return [await job.astep("inner", job.astep_key), await job.astep_key()]

        first, second, nested = await asyncio.gather(
            job.astep("first", job.astep_key), job.astep("second", job.astep_key), job.astep("outer", outer)
        )
        await job.asleep("rest", 1)
        return [first, second, *nested]

    handles = [flow.enqueue(), flow.enqueue()]
    memory.drain()
    assert len({key for handle in handles for key in handle.result()}) == 8


def test_a_failure_task_has_the_key_and_a_restart_gets_another(queue: Queue, memory: TestClient) -> None:
    h = Harness(queue, memory)

    @queue.task("undo")
    def undo(job: Job) -> None:
        assert job.failure
        h.do(job.failure.steps["charge:key"])

    @queue.workflow("flow", on_failure=undo)
    def flow(job: Job) -> None:
        job.step("charge", lambda: h.do(job.step_key(), 1))

    handle = flow.enqueue()
    h.drain_through(StepFailedError)
    handle.redrive(restart=True)
    h.drain_through(StepFailedError)
    charged, undone, charged_again, _ = h.effects
    assert charged == undone != charged_again


def test_a_key_needs_a_step(queue: Queue, memory: TestClient) -> None:
    queue.workflow("flow")(lambda job: job.step_key()).enqueue()
    with pytest.raises(PermanentError, match="inside the step's function"):
        memory.drain()
