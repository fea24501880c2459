"""The shared suite has the values that cannot be stored. These are the cases that only this library has."""

from typing import Any

import pytest

from holdfast_mq import Holdfast, Job, StepFailedError
from holdfast_mq.errors import JobFailedError, ResultLostError
from holdfast_mq.testing import TestClient

CIRCULAR: list[Any] = []
CIRCULAR.append(CIRCULAR)


@pytest.mark.parametrize("value", [object(), CIRCULAR, {(1, 2): 3}], ids=["object", "circular", "key"])
def test_no_value_fails_the_work_that_reports_it(value: Any) -> None:
    @Holdfast().queue("Q").task("charge")
    def charge(job: Job) -> Any:
        job.set_progress({"value": value})
        return value

    with TestClient() as jobs:
        handle = charge.enqueue()
        jobs.drain()
        info = handle.info()
        assert (info.state, info.result) == ("done", None) and "not JSON" in str(info.result_error)
        with pytest.raises(ResultLostError, match="not JSON"):
            handle.result()


def test_a_settled_map_and_a_step_pass_a_lost_result_on_without_a_failure_job() -> None:
    queue, undone = Holdfast().queue("Q"), []
    render = queue.task("render")(lambda size: "x" * size)
    undo = queue.task("undo")(lambda: undone.append(1))

    @queue.workflow("settled", on_failure=undo)
    def settled(job: Job) -> None:
        small, large = job.map("pages", [render.call(1), render.call(5_000_000)], settled=True)
        assert small == "x" and isinstance(large, JobFailedError)
        raise large

    @queue.workflow("reads", on_failure=undo)
    def reads(job: Job) -> None:
        job.step("read", lost.result)

    with TestClient() as jobs:
        lost = render.enqueue(5_000_000)
        for flow in settled, reads:
            handle = flow.enqueue()
            with pytest.raises(StepFailedError, match="ResultLostError"):
                jobs.drain()
            jobs.drain()
            assert (handle.info().state, undone) == ("dead", [])


def test_an_inner_step_with_a_lost_value_is_not_repeated() -> None:
    charges = []

    def charge() -> object:
        charges.append(1)
        return object()

    @Holdfast().queue("Q").workflow("order")
    def order(job: Job) -> None:
        job.step("outer", lambda: job.step("charge", charge))

    with TestClient() as jobs:
        handle = order.enqueue()
        for _ in range(2):
            with pytest.raises(ResultLostError, match="'charge' ran"):
                jobs.drain()
            handle.redrive()
        assert charges == [1]
