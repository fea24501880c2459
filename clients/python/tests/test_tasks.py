import asyncio
import json
import pickle
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import Any

import pytest
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from holdfast_mq import Call, Debounce, Holdfast, HoldfastError, Job, Middleware, Queue, errors
from holdfast_mq._runtime import _io
from holdfast_mq._worker import _run
from holdfast_mq.otel import Tracing
from holdfast_mq.testing import TestClient


@dataclass
class Payment:
    id: str


def test_arguments_are_stored_by_name_and_checked(queue: Queue, memory: TestClient) -> None:
    @queue.task("pay", priority="low")
    def pay(payment: Payment, job: str = "", **notes: int) -> Payment:
        return payment

    handle = pay.enqueue(Payment("p"), "cook", self=1)
    [info] = memory.enqueued(pay)
    assert (info.args, info.priority) == ({"payment": {"id": "p"}, "job": "cook", "self": 1}, 1)
    for args, kwargs in [((), {}), ((1,), {}), ((Payment("p"), "", 3), {}), ((Payment("p"),), {"note": "x"})]:
        with pytest.raises(errors.InvalidError, match="invalid arguments for pay"):
            pay.enqueue(*args, **kwargs)
    with pytest.raises(HoldfastError, match="drain"):
        handle.result()
    memory.drain()
    assert handle.result() == Payment("p")
    assert memory.enqueued(pay) == []


def test_a_task_has_one_handler(queue: Queue) -> None:
    queue.task("a")(json.loads)
    with pytest.raises(errors.InvalidError, match="has a handler already"):
        queue.task("a")(json.dumps)


def test_a_worker_is_idle_during_a_test(queue: Queue, memory: TestClient, caplog: pytest.LogCaptureFixture) -> None:
    task = queue.task("tick", cron="@daily")(lambda: None)
    with queue.worker():
        task.enqueue()
    assert (len(memory.enqueued(task)), caplog.text) == (1, "")


def test_order_and_duplicates(queue: Queue, memory: TestClient) -> None:
    ran: list[str] = []

    @queue.task("note")
    def note(text: str) -> None:
        ran.append(text)

    note.using(delay="1h", key="k").enqueue("delayed")
    note.using(priority="urgent", key="k").enqueue("behind its key")
    note.using(id="a").enqueue("plain")
    assert note.using(id="a").enqueue("duplicate").duplicate
    replaced, _ = (note.using(debounce=Debounce("d", "2h")).enqueue(text) for text in ("first", "last"))
    note.using(priority="high").enqueue("high")
    memory.drain()
    assert ran == ["high", "plain", "delayed", "behind its key", "last"]
    with pytest.raises(errors.JobCancelledError, match="replaced"):
        replaced.result()


def test_a_workflow_repeats_no_step(queue: Queue, memory: TestClient) -> None:
    charges: list[int] = []
    faults = [KeyError("to")]

    def charge(number: int) -> Payment:
        charges.append(number)
        return Payment("p")

    @queue.task("double")
    async def double(number: int) -> int:
        return 2 * number

    @queue.workflow("ship")
    def ship(job: Job) -> list[Any]:
        payment = job.step("charge", charge, 17)
        if faults:
            raise faults.pop()
        with suppress(BaseException):
            job.sleep("rest", "2h")
        signals = job.wait_for("paid", type=Payment), job.wait_for("never", "1h")
        return [payment.id, signals[0].id, signals[1], job.map("none", []), job.map("all", map(double.call, [1, 2]))]

    handle = ship.enqueue()
    memory.drain()
    assert handle.info().errors[0].startswith("KeyError: 'to'\nTraceback")
    assert handle.info().waiting_for_signal == "paid"
    handle.signal("paid", Payment("q"))
    memory.drain()
    assert (handle.result(), charges) == (["p", "q", None, [], [2, 4]], [17])


@pytest.mark.parametrize("ending", ["sleep", "failure"])
def test_concurrent_steps_are_saved_before_the_run_ends(queue: Queue, memory: TestClient, ending: str) -> None:
    ran: list[int] = []
    faults = [KeyError()] if ending == "failure" else []

    @queue.workflow("many")
    async def many(job: Job) -> None:
        started, ending_began = asyncio.Event(), asyncio.Event()

        async def slow(i: int) -> None:
            ran.append(i)
            if len(ran) == 3:
                started.set()
            await ending_began.wait()

        async def end() -> None:
            if len(ran) < 3:
                await started.wait()
            asyncio.get_running_loop().call_soon(ending_began.set)
            if faults:
                raise faults.pop()
            await job.asleep("rest", 1)

        await asyncio.gather(*(job.astep(f"step {i}", slow, i) for i in range(3)), end())

    handle = many.enqueue()
    with suppress(KeyError):
        asyncio.run(memory.adrain())
    memory.drain()
    assert (handle.info().state, sorted(ran)) == ("done", [0, 1, 2])


def test_a_lambda_step_warns_that_its_class_is_lost(queue: Queue, memory: TestClient) -> None:
    handle = queue.workflow("pay")(lambda job: job.step("a", lambda: Payment("p"))["id"]).enqueue()
    with pytest.warns(UserWarning, match="return annotation"):
        memory.drain()
    assert handle.result() == "p"


def test_a_failed_child_ends_its_parent_and_a_join(queue: Queue, memory: TestClient) -> None:
    child = queue.task("child", max_attempts=1)(lambda: 1 / 0)
    parent = queue.workflow("parent")(lambda job: job.map("children", [child.call()]))
    join = queue.task("join")(lambda job: job.results(child))
    handles = parent.enqueue(), queue.fan_out([child.call()], then=join.call())
    empty = queue.fan_out([], then=join.call())
    for expected in (ZeroDivisionError, ZeroDivisionError, errors.JobFailedError):
        with pytest.raises(expected):
            memory.drain()
    assert [(h.info().state, h.info().reason) for h in handles] == [("dead", "term"), ("dead", "dependency")]
    assert empty.result() == []


def test_middleware_and_traces(memory: TestClient) -> None:
    seen: list[object] = []

    class Stamp(Middleware):
        @contextmanager
        def enqueue(self, call: Call[Any]) -> Iterator[None]:
            call.headers["User"] = "ada"
            try:
                yield
            except HoldfastError as error:
                seen.append(type(error))
                raise

    spans, provider = InMemorySpanExporter(), TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(spans))
    queue = Holdfast(middleware=[Tracing(provider), Stamp()]).queue("Q")
    task = queue.task("who")(lambda job, pad="": job.headers["User"])
    with pytest.raises(errors.InvalidError) as caught:
        queue.enqueue_many([task.call("x" * 9_000_000), task.call()])
    too_large, handle = caught.value.outcomes
    memory.drain()
    assert (handle.result(), seen) == ("ada", [type(too_large)])
    stored, failed, run = spans.get_finished_spans()
    assert (run.parent.span_id, stored.parent, failed.status.is_ok) == (stored.context.span_id, None, False)
    assert json.loads(task.call().outbox_row()["headers"]).keys() == {"User", "traceparent"}


def test_a_long_error_keeps_its_type_and_innermost_frame() -> None:
    def ping(depth: int) -> None:
        pong(depth)

    def pong(depth: int) -> None:
        if not depth:
            raise ValueError("é" * 5000)
        ping(depth - 1)

    with pytest.raises(ValueError) as caught:
        ping(200)
    text = _run.describe(caught.value, mask=str)
    assert len(text) <= 8192
    assert text.startswith("ValueError: é".encode()) and b"raise ValueError" in text


def test_a_bulk_enqueue_raises_with_all_outcomes(queue: Queue) -> None:
    task = queue.task("note")(lambda text: None)
    calls = [task.call("short"), task.call("x" * 9_000_000)]
    for enqueue in (queue.enqueue_many, lambda calls: asyncio.run(queue.aenqueue_many(calls))):
        with pytest.raises(errors.InvalidError, match="1 of 2 jobs were not enqueued") as caught:
            enqueue(calls)
        handle, error = caught.value.outcomes
        assert handle.info().state == "ready" and error.not_stored and not caught.value.not_stored
    assert str(pickle.loads(pickle.dumps(caught.value))) == str(caught.value)


def test_a_task_name_has_at_most_255_bytes(queue: Queue) -> None:
    assert queue.task("a." * 127 + "a")(lambda: None).enqueue().seq == 1
    with pytest.raises(errors.InvalidError, match="255 bytes"):
        queue.task("é." * 85 + "a")(lambda: None)


def test_the_log_escapes_control_characters(caplog: pytest.LogCaptureFixture) -> None:
    text = "müller\x1b[2J\r\x9b\nERROR forged"
    _io.log.error("failed: %s", text, exc_info=ValueError(text))
    assert caplog.text.count("müller\\x1b[2J\\r\\x9b\n    ERROR forged") == 2
