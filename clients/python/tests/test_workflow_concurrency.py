"""Workflows that use the standard library's tools for tasks and threads."""

import asyncio
import contextlib
import threading
from concurrent.futures import ThreadPoolExecutor
from queue import SimpleQueue
from typing import Any

import pytest
from workflow_harness import Harness, race

from holdfast_mq import Job, PermanentError, Queue, StepFailedError
from holdfast_mq._workflow import _rules, _workflow_run
from holdfast_mq.testing import TestClient


@pytest.fixture
def h(queue: Queue, memory: TestClient) -> Harness:
    return Harness(queue, memory)


def test_three_sleeps_overlap(h: Harness) -> None:
    async def flow(job: Job) -> None:
        await asyncio.gather(*(job.asleep(name, 3) for name in "abc"))

    assert (h.run(flow).result(), h.server.now) == (None, 3000)


@pytest.mark.parametrize("cancel", [True, False])
@pytest.mark.parametrize(("after", "winner"), [(1, "no"), (11, None)])
def test_a_race_keeps_its_winner(h: Harness, cancel: bool, after: int, winner: str | None) -> None:
    async def flow(job: Job) -> None:
        h.do(await race(job.await_for("yes"), race(race(job.await_for("no"))), job.asleep("limit", 10), cancel=cancel))
        await job.asleep("rest", 60)

    handle = h.deploy(flow).enqueue()
    h.client.advance(after)
    assert handle.signal("no", "no") and handle.signal("yes", "yes")
    h.client.drain()
    assert (handle.result(), set(h.effects)) == (None, {winner})


def test_gather_returns_failures_but_no_suspension(h: Harness) -> None:
    async def branch(job: Job) -> None:
        calls = job.astep("a", h.do, "a", 1), job.astep("b", h.do, "b", 1, OSError), job.asleep("c", 9)
        h.do([type(result).__name__ for result in await asyncio.gather(*calls, return_exceptions=True)])

    async def flow(job: Job) -> None:
        await race(branch(job))

    h.deploy(flow).enqueue()
    asyncio.run(h.client.adrain())
    assert h.effects == ["a", "b", "b", ["StepFailedError", "str", "NoneType"]]


def test_as_completed_keeps_its_order(h: Harness) -> None:
    async def branch(job: Job, i: int) -> int:
        await job.asleep(f"sleep-{i}", i)
        return i

    async def flow(job: Job) -> None:
        h.do([await done for done in asyncio.as_completed([branch(job, i) for i in (3, 1, 2)])])
        await job.asleep("rest", 1)

    h.run(flow)
    assert h.effects == [[1, 2, 3]] * 2


def test_a_task_group_ends_its_steps_before_the_compensation(h: Harness) -> None:
    async def slow() -> None:
        try:
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(0.01)
            h.do("cancelled")

    async def flow(job: Job) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(job.asleep("first", 1))
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(job.astep("slow", slow))
                group.create_task(job.astep("hotel", h.do, "hotel", 1))
        except Exception:
            await job.astep("undo", h.do, "undo")
            await job.asleep("rest", 1)
            raise

    with pytest.RaisesGroup(StepFailedError):
        h.run(flow)
    assert (h.effects, h.server.jobs[0].state) == (["hotel", "cancelled", "undo"], "dead")


@pytest.mark.parametrize("limit", ["semaphore", "pool", "to_thread"])
def test_limited_branches_retry_only_their_failed_step(h: Harness, limit: str) -> None:
    def page(job: Job, i: int) -> Any:
        return job.step(f"page-{i}", h.do, i, i in (1, 2), OSError)

    def pooled(job: Job) -> list[int]:
        with ThreadPoolExecutor(2) as pool:
            return list(pool.map(page, [job] * 6, range(6)))

    async def flow(job: Job) -> list[int]:
        async def branch(i: int) -> Any:
            async with semaphore:
                if limit == "to_thread":
                    return await asyncio.to_thread(page, job, i)
                return await job.astep(f"page-{i}", h.do, i, i in (1, 2), OSError)

        semaphore = asyncio.Semaphore(2)
        return await asyncio.gather(*map(branch, range(6)))

    assert h.run(pooled if limit == "pool" else flow).result() == [*range(6)]
    assert sorted(h.effects) == [0, 1, 1, 2, 2, 3, 4, 5]


def test_a_branch_that_is_busy_outside_a_step_wins_in_each_run(h: Harness, monkeypatch: pytest.MonkeyPatch) -> None:
    async def busy(job: Job) -> str:
        await asyncio.sleep(0.05)
        return await job.astep("step", str, "busy")

    async def flow(job: Job) -> None:
        h.do(await race(job.asleep("limit", 1), busy(job), cancel=False))
        await job.asleep("rest", 2)

    monkeypatch.setattr(_rules, "PATIENCE", 3600)
    h.run(flow)
    assert h.effects == ["busy"] * 3


def test_a_timer_of_asyncio_is_not_lost_in_a_suspension(h: Harness) -> None:
    async def flow(job: Job) -> None:
        with pytest.raises(asyncio.TimeoutError):
            await asyncio.wait_for(job.await_for("ok"), 0.05)

    assert h.run(flow).info().state == "done"


async def in_task_group(job: Job) -> None:
    async with asyncio.TaskGroup() as group:
        group.create_task(job.await_for("late"))


WAITS = {
    "sleep": lambda job: job.asleep("late", 60),
    "signal": lambda job: job.await_for("late"),
    "message": lambda job: job.areceive("late", "topic"),
    "ask": lambda job: job.aask("late", "Sure?"),
    "gather": lambda job: asyncio.gather(job.astep("step", str), job.await_for("late")),
    "task group": in_task_group,
}


@pytest.mark.parametrize("wait", WAITS)
def test_a_wait_inside_a_timeout_of_asyncio_is_rejected(h: Harness, wait: str) -> None:
    async def flow(job: Job) -> None:
        with contextlib.suppress(Exception):
            async with asyncio.timeout(30):
                await WAITS[wait](job)

    with pytest.raises(PermanentError, match=r"'late' would suspend the job inside asyncio\.timeout"):
        h.run(flow)


def test_a_timeout_of_asyncio_may_surround_steps_beside_a_wait(h: Harness) -> None:
    async def limited(job: Job) -> None:
        async with asyncio.timeout(60):
            await job.astep("slow", asyncio.sleep, 0.01)

    async def flow(job: Job) -> None:
        await asyncio.gather(limited(job), job.asleep("beside", 60))
        async with asyncio.timeout(None):
            await job.asleep("unlimited", 60)

    assert h.run(flow).info().state == "done"


def test_a_saved_wait_inside_a_timeout_of_asyncio_still_ends(h: Harness) -> None:
    async def flow(job: Job) -> None:
        async with asyncio.timeout(limit):
            await job.await_for("ok")

    limit = None
    handle, limit = h.run(flow), 60
    handle.signal("ok")
    h.client.drain()
    assert handle.info().state == "done"


@pytest.mark.parametrize("feeder", ["branch", "timer"])
def test_a_queue_allows_a_suspension_only_if_a_branch_feeds_it(h: Harness, feeder: str) -> None:
    async def feed(job: Job, inbox: asyncio.Queue[str]) -> None:
        await job.asleep("rest", 60)
        inbox.put_nowait("branch")

    async def flow(job: Job) -> str:
        inbox: asyncio.Queue[str] = asyncio.Queue()
        branch = asyncio.create_task(feed(job, inbox) if feeder == "branch" else job.await_for("never"))
        if feeder == "timer":
            asyncio.get_running_loop().call_later(0.05, inbox.put_nowait, "timer")
        try:
            return await inbox.get()
        finally:
            branch.cancel()

    assert h.run(flow).result() == feeder


def test_a_busy_thread_wakes_its_job(h: Harness, caplog: pytest.LogCaptureFixture) -> None:
    suspended = threading.Event()

    def flow(job: Job) -> None:
        with ThreadPoolExecutor() as pool:
            if not suspended.is_set():
                pool.submit(job.wait_for, "ok").add_done_callback(lambda _: suspended.set())
            suspended.wait()
            job.step("ask", h.do, "ask")

    assert (h.run(flow).result(), h.effects) == (None, ["ask"])
    assert "busy outside a step" in caplog.text


def test_a_late_task_wakes_its_job_from_the_thread_of_an_interrupted_one(h: Harness) -> None:
    waited = threading.Event()

    def wait(job: Job, suspended: SimpleQueue[None]) -> None:
        waited.set()
        try:
            job.wait_for("ok")
        finally:
            suspended.put(None)

    def flow(job: Job) -> None:
        asked = threading.Event()
        suspended: SimpleQueue[None] = SimpleQueue()
        with ThreadPoolExecutor(2) as pool:
            if not waited.is_set():
                pool.submit(asked.wait)  # leaves one thread for both calls
                pool.submit(wait, job, suspended)
                suspended.get()  # blocks in C, like a request
            ask = pool.submit(job.step, "ask", h.do, "ask")
            ask.add_done_callback(lambda _: asked.set())
            ask.result()

    assert (h.run(flow).info().state, h.effects) == ("done", ["ask"])


@pytest.mark.parametrize("threads", [1, 4])
def test_a_pool_that_reacts_to_a_suspension_does_not_wake_its_job(h: Harness, threads: int) -> None:
    interrupted = threading.Condition()

    def branch(job: Job) -> None:
        with interrupted:  # is free once the handler waits
            with contextlib.suppress(BaseException):
                job.wait_for("ok")
            interrupted.notify()
        job.step("next", h.do, "next")

    def flow(job: Job) -> None:
        h.do("run")
        undone = threading.Event()
        with ThreadPoolExecutor(threads) as pool:
            for _ in range(threads - 1):
                pool.submit(undone.wait)  # leaves one thread for all calls
            with interrupted:
                pool.submit(branch, job)
                interrupted.wait()
            undo = pool.submit(job.step, "undo", h.do, "undo")
            undo.add_done_callback(lambda _: undone.set())
            undo.result()

    h.run(flow)
    assert h.effects == ["run"]


def test_a_branch_behind_the_lock_of_another_job_wakes_its_job(h: Harness) -> None:
    free_slots = iter([0, 1])

    async def ask(job: Job) -> None:
        async with asyncio.Semaphore(next(free_slots)):
            await job.astep("ask", h.do, "ask")

    async def flow(job: Job) -> None:
        await asyncio.gather(job.await_for("ok"), ask(job))

    h.run(flow)
    assert h.effects == ["ask"]


def test_running_steps_are_saved_before_a_failure_ends_the_job(h: Harness) -> None:
    async def flow(job: Job) -> None:
        ended = asyncio.Event()
        try:
            await asyncio.gather(job.astep("slow", ended.wait), job.astep("hotel", h.do, "hotel", 1))
        finally:
            ended.set()

    handle = h.deploy(flow).enqueue()
    h.drain_through(StepFailedError)
    assert (handle.info().state, handle.info().steps) == ("dead", {"slow": True})


@pytest.mark.parametrize("cancel", [True, False])
def test_a_losing_step_does_not_spoil_a_success(h: Harness, cancel: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    async def flow(job: Job) -> Any:
        return await race(job.astep("slow", asyncio.Event().wait), job.astep("fast", int), cancel=cancel)

    monkeypatch.setattr(_rules, "PATIENCE", 3600 if cancel else 0)
    info = h.run(flow).info()
    assert (info.result, info.errors) == (0, [])


def test_an_inner_step_is_not_repeated_with_its_outer_one(h: Harness) -> None:
    handle = h.run(lambda job: job.step("outer", lambda: [job.step("inner", h.do, "in"), h.do("out", 1, OSError)]))
    assert (handle.result(), h.effects) == (["in", "out"], ["in", "out", "out"])


@pytest.mark.parametrize("in_pool", [False, True])
def test_a_wait_in_a_secondary_thread_warns_once(
    queue: Queue, memory: TestClient, in_pool: bool, caplog: pytest.LogCaptureFixture
) -> None:
    @queue.workflow("flow")
    def flow(job: Job) -> object:
        with ThreadPoolExecutor() as pool:
            pool.submit(job.step, "ask", lambda: 1).result()
            return pool.submit(job.wait_for, "answer").result() if in_pool else job.wait_for("answer")

    for handle in (flow.enqueue(), flow.enqueue()):
        handle.signal("answer", 7)
        memory.drain()
        assert handle.result() == 7
    assert caplog.text.count("waits in a secondary thread") == in_pool


def test_a_replay_passes_only_its_new_calls_to_the_loop(h: Harness, monkeypatch: pytest.MonkeyPatch) -> None:
    passed, make_caller = list[str](), _workflow_run._Thread

    def note_call(call: Any, outer: Any) -> Any:
        passed.append(call.name)
        return make_caller(call, outer)

    def flow(job: Job) -> list[int]:
        values = []
        for i in range(5):
            values.append(job.step(f"step-{i}", int, i))
            job.sleep(f"sleep-{i}", 60)
        return values

    monkeypatch.setattr(_workflow_run, "_Thread", note_call)
    assert h.run(flow).result() == [0, 1, 2, 3, 4]
    assert (passed.count("step-0"), passed.count("sleep-0")) == (1, 2)
