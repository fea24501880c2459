"""The option `timeout` of a step."""

import asyncio
import contextvars
import threading
from collections.abc import Iterator
from typing import Any

import pytest
from workflow_harness import Harness

from holdfast_mq import Job, PermanentError, Queue, StepFailedError
from holdfast_mq._workflow import _timeouts
from holdfast_mq._workflow._calls import Step
from holdfast_mq.errors import Interrupted
from holdfast_mq.testing import TestClient


@pytest.fixture
def h(queue: Queue, memory: TestClient) -> Harness:
    return Harness(queue, memory)


@pytest.fixture
def release() -> Iterator[threading.Event]:
    event = threading.Event()
    yield event
    event.set()
    for thread in threading.enumerate():
        if thread.name == "holdfast-step":
            thread.join()


def test_a_hanging_coroutine_fails_its_try(h: Harness) -> None:
    async def call() -> str:
        if len(h.effects) < 2:
            h.do("hang")
            await asyncio.Event().wait()
        return "reply"

    async def flow(job: Job) -> str:
        return await job.retrying(timeout=0.01).astep("call", call)

    info = h.run(flow).info()
    assert info.result == "reply"
    assert ["TimeoutError: the step 'call' timed out after 0.01 s" in error for error in info.errors] == [True] * 2


def test_a_check_after_the_timeout_fails_only_the_try(h: Harness) -> None:
    async def hang(job: Job) -> None:
        try:
            await asyncio.Event().wait()
        finally:
            job.check()

    async def flow(job: Job) -> None:
        with pytest.raises(StepFailedError, match="TimeoutError"):
            await job.retrying(timeout=0.01, attempts=1).astep("call", hang, job)

    assert h.run(flow).info().state == "done"


def test_a_hanging_thread_is_abandoned_and_told_to_stop(h: Harness, release: threading.Event) -> None:
    stopped = threading.Event()

    def hang(job: Job) -> None:
        release.wait()
        with pytest.raises(Interrupted, match="the step timed out"):
            job.check()
        stopped.set()

    def flow(job: Job) -> bool:
        with pytest.raises(StepFailedError, match="TimeoutError"):
            job.retrying(timeout=0.01, attempts=1).step("call", hang, job)
        return job.stopped

    assert h.run(flow).result() is False
    release.set()
    assert stopped.wait(30)


def test_a_function_within_its_time_has_its_context_and_its_errors(h: Harness) -> None:
    user = contextvars.ContextVar[str]("user")

    def flow(job: Job) -> Any:
        user.set("ada")
        return job.retrying(timeout="1h").step("call", lambda: h.do(user.get(), 1, OSError))

    assert (h.run(flow).result(), h.effects) == ("ada", ["ada", "ada"])


def test_abandoned_threads_are_bounded(h: Harness, release: threading.Event) -> None:
    def hang() -> None:
        if len(_timeouts._abandoned) == 100:
            h.do(threading.Event().wait(0.05))
        else:
            release.wait()

    def flow(job: Job) -> Any:
        with pytest.raises(StepFailedError, match="TimeoutError"):
            job.retrying(timeout=0.001, attempts=101).step("call", hang)
        return len(_timeouts._abandoned), len(h.effects)

    assert h.run(flow).result() == [100, 1]


def test_a_wait_inside_a_tool_does_not_time_out(h: Harness) -> None:
    async def flow(job: Job) -> Any:
        policy = {"timeout": 100, "attempts": 1}
        step = Step("tool", lambda: job.await_for("ok"), job.task._signature.guard, policy, nests=True)
        return await asyncio.shield(job._acall(step))

    info = h.run(flow).info()
    assert (info.held_by, info.errors) == ("signal", [])


def test_a_timeout_of_zero_is_rejected(h: Harness) -> None:
    with pytest.raises(PermanentError, match="above 0"):
        h.run(lambda job: job.retrying(timeout=0))
