"""Durable calls in a plain task, and the checkpoints that tasks saved up to release 0.8.0."""

import asyncio
import base64
import json
from collections.abc import Callable
from contextlib import AbstractContextManager, suppress
from typing import Any

import pytest
from test_values import accept_changed_values
from workflow_harness import Harness

from holdfast_mq import Handle, Holdfast, HoldfastError, Job, Middleware, PermanentError, Queue, StepFailedError
from holdfast_mq._worker import _run
from holdfast_mq.testing import TestClient

INVOICE = {"name": "invoice", "kind": "step", "value": "invoice"}
SLEEP = {"name": "wait", "kind": "sleep"}
SIGNAL = {"name": "wait", "kind": "signal", "state": "waiting"}
MAP = {"name": "wait", "kind": "map", "state": "starting", "batch": "b", "count": 1}


@pytest.fixture(params=["async def", "def"])
def h(request: pytest.FixtureRequest, queue: Queue, memory: TestClient) -> Harness:
    return Harness(queue, memory, blocking=request.param == "def")


def resume(h: Harness, handler: Any, *steps: dict[str, Any], **options: Any) -> Handle[Any]:
    """Enqueue a job that has saved these steps as a task."""
    handle = h.deploy(handler, **options).enqueue()
    h.server.jobs[-1].headers["Holdfast-Checkpoint"] = base64.b64encode(json.dumps({"steps": steps}).encode()).decode()
    return handle


@pytest.mark.parametrize(
    ("method", "call"),
    [
        ("step", lambda job: job.astep("a", pytest.fail)),
        ("step", lambda job: job.retrying(attempts=2).astep("a", pytest.fail)),
        ("sleep", lambda job: job.asleep("a", 1)),
        ("wait_for", lambda job: job.await_for("a")),
        ("receive", lambda job: job.areceive("a", "chat")),
        ("wait_for_any", lambda job: job.await_for_any("a", signals=["yes"])),
        ("map", lambda job: job.amap("a", [job.task.call()])),
        ("restart", lambda job: job.arestart()),
    ],
)
def test_a_durable_call_in_a_task_fails_the_test(h: Harness, method: str, call: Callable[[Job], Any]) -> None:
    async def order(job: Job) -> None:
        with suppress(Exception):
            await call(job)
        h.do("continued")

    handle = h.deploy(order, as_task=True, on_failure=h.queue.task("undo")(lambda: None), max_attempts=1).enqueue()
    with pytest.raises(HoldfastError) as caught:
        h.client.drain()
    assert str(caught.value) == f'task "flow" calls {method}, which only a workflow can do; declare the task with workflow'
    assert (h.effects, h.replies, len(h.server.jobs), handle.info().attempts) == ([], [b"+SNOOZE 1h"], 1, 0)


@pytest.mark.parametrize("afterwards", [lambda: "result", object, lambda: 1 / 0])
def test_a_handler_cannot_replace_the_put_off(h: Harness, afterwards: Callable[[], object]) -> None:
    async def order(job: Job) -> object:
        with suppress(BaseException):
            await job.astep("charge", h.do, "charge")
        return afterwards()

    with pytest.raises(HoldfastError, match="calls step"):
        h.run(order, as_task=True)
    assert (h.effects, h.replies) == ([], [b"+SNOOZE 1h"])


def test_middleware_cannot_replace_the_put_off(memory: TestClient) -> None:
    class Forgiving(Middleware):
        def run(self, job: Job) -> AbstractContextManager[None]:
            return suppress(BaseException)

    task = Holdfast(middleware=[Forgiving()]).queue("Q").task("order")(lambda job: job.sleep("rest", 1))
    task.enqueue()
    server = memory._memory
    ending = _run.run(Job(task, server.lease(server.jobs[0]), server))
    assert (ending.body, ending.headers) == (
        b"+SNOOZE 1h",
        b'X-Holdfast-Unreadable: task "order" calls sleep, which only a workflow can do; declare the task with workflow\r\n',
    )


@pytest.mark.parametrize("in_thread", [False, True])
def test_gather_does_not_take_the_put_off_for_a_result(queue: Queue, memory: TestClient, in_thread: bool) -> None:
    results: list[object] = []

    @queue.task("order")
    async def order(job: Job) -> None:
        charge = asyncio.to_thread(job.step, "charge", int) if in_thread else job.astep("charge", int)
        results.extend(await asyncio.gather(charge, return_exceptions=True))

    order.enqueue()
    with pytest.raises(HoldfastError, match="calls step"):
        asyncio.run(memory.adrain())
    assert results == []


def test_a_task_becomes_a_workflow_but_not_the_reverse(h: Harness) -> None:
    async def order(job: Job) -> list[Any]:
        seen = [await job.astep("invoice", h.do, "again"), await job.asleep("wait", 1), await job.await_for("a")]
        return [*seen, await job.await_for("b", "1h"), await job.await_for("c")]

    received = {"name": "a", "kind": "signal", "state": "received", "value": 1}
    handle = resume(h, order, INVOICE, SLEEP, received, SIGNAL | {"name": "b"}, as_task=True)
    with pytest.raises(HoldfastError, match="calls step"):
        h.client.drain()
    h.deploy(order)
    h.client.drain()
    h.deploy(order, as_task=True)
    handle.signal("c", 3)
    h.client.drain()
    assert handle.info().held_by == "unreadable"
    h.deploy(order)
    h.client.drain()
    assert (handle.result(), h.effects, h.server.now) == (["invoice", None, 1, None, 3], [], 0)


@pytest.mark.parametrize("wait", [SLEEP, SIGNAL, MAP], ids=lambda wait: wait["kind"])
def test_a_step_that_failed_in_the_task_never_runs_again(h: Harness, wait: dict[str, Any]) -> None:
    child, messages = h.queue.task("child")(lambda: None), []

    async def order(job: Job) -> str:
        try:
            paid = await job.astep("card", h.do, "card")
        except StepFailedError as error:
            messages.append(error.message)
            paid = await job.astep("invoice", h.do, "invoice")
        if wait is MAP:
            await job.amap("wait", [child.call()])
        else:
            await (job.asleep if wait is SLEEP else job.await_for)("wait", "1d")
        await job.asleep("later", 1)
        await job.astep("ship", h.do, "ship", 1)
        return paid

    handle = resume(h, order, INVOICE, wait)
    with pytest.raises(StepFailedError, match="'ship'"):
        h.client.drain()
    handle.redrive()
    h.client.drain()
    assert (handle.result(), h.effects) == ("invoice", ["ship", "ship"])
    assert len(messages) >= 3
    assert set(messages) == {"the step failed before the task became a workflow, and its error was not saved"}


def test_a_step_that_failed_between_two_waits_does_not_run(h: Harness) -> None:
    async def order(job: Job) -> None:
        await job.asleep("first", 1)
        with suppress(StepFailedError):
            await job.astep("card", h.do, "card")
        await job.asleep("wait", 1)
        await job.astep("ship", h.do, "ship")

    handle = resume(h, order, SLEEP | {"name": "first"}, SLEEP)
    h.client.drain()
    assert (handle.result(), h.effects) == (None, ["ship"])


def test_an_operator_can_have_such_a_step_run(h: Harness) -> None:
    async def order(job: Job) -> None:
        with suppress(StepFailedError):
            await job.astep("card", h.do, "card")
        await job.asleep("wait", 1)

    resume(h, order, SLEEP)
    h.server.jobs[0].journal.note(0, kind="forget", name="card")
    h.client.drain()
    assert h.effects == ["card"]


def test_a_new_step_before_a_saved_wait_puts_the_job_off(h: Harness, caplog: pytest.LogCaptureFixture) -> None:
    async def order(job: Job) -> None:
        if added:
            await job.astep("audit", h.do, "audit")
        await job.asleep("wait", 1)

    added, handle = True, resume(h, order, SLEEP, max_attempts=1)
    h.client.drain()
    assert (handle.info().held_by, handle.info().attempts, h.server.jobs[0].journal.lines) == ("unreadable", 0, [])
    assert "the step 'audit' precedes a wait that the job saved as a task" in caplog.text
    added = False
    h.client.drain()
    assert (handle.result(), h.effects) == (None, [])


def test_the_loose_values_of_a_checkpoint_stay_loose(h: Harness) -> None:
    accept_changed_values(h.queue)

    def fetch() -> bytes:
        raise PermanentError("it is saved")

    async def download(job: Job) -> str:
        return repr([await job.astep("fetch", fetch), await job.await_for("file", type=bytes)])

    step = {"name": "fetch", "kind": "step", "value": "text", "loose": True}
    handle = resume(h, download, step, {"name": "file", "kind": "signal", "state": "received", "value": "no base64"})
    h.client.drain()
    assert handle.result() == "['text', 'no base64']"


def test_a_failure_task_sees_the_steps_of_a_checkpoint(h: Harness) -> None:
    undo = h.queue.task("undo")(lambda job: h.do(job.failure.steps))

    async def order(job: Job) -> None:
        raise AssertionError

    resume(h, order, INVOICE, as_task=True, on_failure=undo).cancel()
    h.client.drain()
    assert h.effects == [{"invoice": "invoice"}]
