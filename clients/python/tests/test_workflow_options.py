"""Workflows through deploys, cancels and late messages, each with an `async def` and a `def` handler."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any

import pytest
from workflow_harness import Harness, race

from holdfast_mq import Job, PermanentError, Queue, RetryAfter, StepFailedError, Task
from holdfast_mq._journal_link import Failure
from holdfast_mq._transport._lease import Cause, Lease
from holdfast_mq._worker._engine import Engine
from holdfast_mq._workflow import _rules
from holdfast_mq._workflow._journal_link import JOURNAL
from holdfast_mq.errors import HoldfastError, InvalidError, JobFailedError
from holdfast_mq.testing import TestClient


@pytest.fixture(params=["async def", "def"])
def h(request: pytest.FixtureRequest, queue: Queue, memory: TestClient) -> Harness:
    return Harness(queue, memory, blocking=request.param == "def")


@pytest.fixture
def failures() -> list[Failure]:
    return []


@pytest.fixture
def undo(queue: Queue, failures: list[Failure]) -> Task[..., None]:
    @queue.task("undo")
    def undo(job: Job, **_: Any) -> None:
        assert job.failure
        failures.append(job.failure)

    return undo


@pytest.fixture
def ship(h: Harness) -> Task[[str], str]:
    @h.queue.task("ship")
    def ship(item: str) -> str:
        if item == "broken":
            raise Declined(402)
        return str(h.do(item))

    return ship


class Declined(PermanentError):
    def __init__(self, code: int) -> None:
        self.code, self.request, self.api_key = code, {"headers": {"Authorization": "Bearer x"}}, "k"


@dataclass
class Payment:
    id: str
    currency: str


def payment() -> Payment:
    raise AssertionError("a saved step has run again")


@pytest.mark.parametrize("change", ["arguments", "type", "inner type", "kind", "name", "result", "signal"])
def test_a_bad_deploy_puts_a_job_off_until_its_rollback(
    h: Harness, change: str, ship: Any, undo: Any, failures: list[Failure], caplog: pytest.LogCaptureFixture
) -> None:
    async def good(job: Job) -> Any:
        await job.astep("charge", h.do, {"id": "p"})
        await job.amap("parcels", [ship.call("book")])
        await job.await_for("packed")
        return await job.await_for("go")

    async def bad(job: Job) -> None:
        try:
            if change == "inner type":
                await job.astep("outer", job.astep if job.task._signature.is_async else job.step, "charge", payment)
            await job.astep("charge", payment if change == "type" else dict)
            if change == "name":
                await job.astep("charge", dict)
            child = h.queue.declare("ship")(payment).call() if change == "result" else ship.call("book")
            await job.amap("parcels", [child])
            await job.await_for("packed", type=Payment if change == "signal" else Any)
            await job.await_for_any("go", signals=["go"])
        except Exception:
            h.do("caught")

    async def needs_more(job: Job, currency: str) -> None:
        pass

    handle = h.run(good, on_failure=undo)
    handle.signal("packed")
    h.client.drain()
    h.deploy(needs_more if change == "arguments" else bad, on_failure=undo)
    handle.signal("go", 1)
    h.client.drain()
    info = handle.info()
    assert (info.state, info.held_by, info.attempts, info.errors) == ("delayed", "unreadable", 0, [])
    why = {"arguments": "invalid arguments", "kind": "saved as a signal", "name": "twice"}.get(change, "does not fit")
    assert "job 1 of task flow in queue Q is put off" in caplog.text and why in caplog.text
    with pytest.raises(HoldfastError, match=why):
        handle.result()
    h.deploy(good, on_failure=undo)
    h.client.drain()
    assert (handle.result(), h.effects, failures) == (1, [{"id": "p"}, "book"], [])


def test_a_map_that_has_changed_its_size_puts_the_job_off(h: Harness, ship: Any) -> None:
    async def flow(job: Job) -> Any:
        return await job.amap("parcels", [ship.call(item) for item in items])

    items = ["book"]
    handle = h.deploy(flow).enqueue()
    h.server.jobs[0].journal.note(0, kind="map", name="parcels", state="starting", batch="b", count=2)
    h.client.drain()
    assert handle.info().held_by == "unreadable"
    items.append("lamp")
    h.client.drain()
    assert handle.result() == items


def test_bad_arguments_of_a_new_job_still_make_a_dead_letter(h: Harness) -> None:
    async def flow(job: Job, count: int) -> None:
        pass

    h.deploy(flow)
    handle = h.queue.declare("flow")(lambda: None).enqueue()
    h.drain_through(PermanentError)
    assert handle.info().state == "dead"


def test_a_worker_puts_off_the_journal_of_an_unknown_task_and_logs_it_once(
    queue: Queue, caplog: pytest.LogCaptureFixture
) -> None:
    queue.task("other")(lambda: None)
    engine, sent = Engine(queue, {}), []
    vars(engine.leases)["finish"] = lambda lease, *reply: sent.append(reply)
    engine._dispatch([Lease(("q.flow", b"$JS.ACK.Q.workers.1.7.1.0.0", {JOURNAL: "1"}, b""), 0)] * 2)
    assert sent == [(b"+SNOOZE 15s", b"X-Holdfast-Unreadable: this worker has no handler for the task 'flow' of Q\r\n")] * 2
    assert caplog.text.count("job 7 of task flow in queue Q is put off") == 1


def test_a_job_keeps_its_version_until_it_restarts(h: Harness) -> None:
    async def flow(job: Job) -> None:
        await job.astep("note", h.do, job.version)
        if await job.areceive("next", "go") == "again":
            await job.arestart()
        h.do(f"ended as {job.version}")

    old, restarted = h.run(flow), h.run(flow)
    new = h.run(flow, version=2)
    old.send("go", "end")
    restarted.send("go", "again")
    h.client.drain()
    assert h.effects == [0, 0, 2, "ended as 0", 2]
    h.deploy(flow, version=1)
    for handle in (new, restarted):
        handle.send("go", "end")
        h.client.drain()
        assert handle.info().held_by == "version"
    h.deploy(flow, version=3)
    h.client.drain()
    assert h.effects[5:] == ["ended as 2"] * 2


@pytest.mark.parametrize("second", ["charge", "bill"])
def test_a_renamed_step_gets_one_warning(h: Harness, second: str, caplog: pytest.LogCaptureFixture) -> None:
    async def flow(job: Job) -> None:
        await job.astep(name, h.do, name)
        await job.asleep("rest", "1h")
        await job.astep("ship", h.do, "ship")

    name, task = "charge", h.deploy(flow)
    task.enqueue()
    task.enqueue()
    h.client.advance(0)
    name = second
    h.client.drain()
    assert caplog.text.count("was passed over") == caplog.text.count("option version") == (second == "bill")


def test_run_now_lets_a_wait_gain_a_signal(h: Harness) -> None:
    async def flow(job: Job) -> Any:
        return await job.await_for_any("decision", signals=signals)

    signals = ["approve"]
    handle = h.run(flow)
    signals.append("reject")
    handle.run_now()
    h.client.drain()
    handle.signal("reject", 1)
    h.client.drain()
    assert handle.result() == ["reject", 1]


@pytest.mark.parametrize("children", ["cancel", "keep", None])
def test_the_end_of_a_job_cancels_its_descendants_unless_it_keeps_them(
    h: Harness, children: Any, ship: Any, undo: Any, failures: list[Failure]
) -> None:
    @h.queue.workflow("pack")
    def pack(job: Job) -> None:
        job.map("later", [ship.using(delay="1h").call("lamp")])

    async def flow(job: Job) -> None:
        await job.amap("first", [ship.call("flight")])
        await job.amap("none", [])
        await job.amap("parcels", [pack.call(), ship.call("book")])

    h.deploy(flow, children=children, on_failure=undo).enqueue()
    h.client.advance("1s")
    h.server._cancel_one(h.server.jobs[0])
    h.client.drain()
    assert h.effects == ["flight", "book", "lamp"][: 3 if children == "keep" else 2]
    assert (failures[0].steps, failures[0].children) == ({"first": ["flight"], "none": []}, {"parcels": {1: "book"}})


def test_a_map_that_loses_a_race_is_cancelled(queue: Queue, memory: TestClient) -> None:
    child = queue.task("child", delay="1h")(lambda: None)

    @queue.workflow("flow")
    async def flow(job: Job) -> None:
        parcels = asyncio.ensure_future(job.amap("parcels", [child.call()]))
        await job.asleep("rest", "1s")
        parcels.cancel()

    flow.enqueue()
    memory.drain()
    assert [queue.handle(seq=seq).info().state for seq in (1, 2)] == ["done", "cancelled"]


@pytest.mark.parametrize(("children", "shipped"), [(None, ["book"]), ("cancel", [])])
def test_a_job_that_began_without_the_rule_gets_it_only_from_the_option(
    h: Harness, ship: Any, children: Any, shipped: list[str]
) -> None:
    def flow(job: Job) -> None:
        job.sleep("rest", "1m")
        job.map("parcels", [ship.using(delay="1h").call("book")])

    h.deploy(flow, children="keep").enqueue()
    h.client.advance("1s")
    h.deploy(flow, children=children)
    h.client.advance("2m")
    h.server._cancel_one(h.server.jobs[0])
    h.client.drain()
    assert h.effects == shipped


def test_the_fields_of_an_error_pass_up_without_credentials(
    h: Harness, ship: Any, undo: Any, failures: list[Failure]
) -> None:
    async def flow(job: Job) -> None:
        h.do((await job.amap("settled", [ship.call("book"), ship.call("broken")], settled=True))[1].__cause__.fields)  # type: ignore[union-attr]
        try:
            await job.amap("parcels", [ship.call("broken")])
        except StepFailedError as error:
            h.do((error.fields["code"], error.fields["position"]))
            raise

    handle = h.deploy(flow, on_failure=undo).enqueue()
    h.drain_through(Declined, StepFailedError)
    with pytest.raises(JobFailedError) as raised:
        handle.result()
    assert raised.value.fields == {"code": 402} == h.effects[1] and h.effects[-1] == (402, 0)
    assert failures[0].children == {"settled": {0: "book"}, "parcels": {}}
    assert {name: value[0]["position"] for name, value in failures[0].steps.items()} == {"settled": 1}


def test_the_delay_of_a_retry_is_no_field(queue: Queue, memory: TestClient) -> None:
    @queue.task("busy", max_attempts=1)
    def busy() -> None:
        raise RetryAfter(5)

    handle = busy.enqueue()
    with pytest.raises(RetryAfter):
        memory.drain()
    with pytest.raises(JobFailedError) as raised:
        handle.result()
    assert raised.value.fields == {}


@pytest.mark.parametrize(("size", "requests"), [(1, 20), (40_000, 20 + 19 * 20 // 2)])
def test_children_in_sequence_need_one_request_each_if_their_results_are_small(
    h: Harness, size: int, requests: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    child = h.queue.task("child")(lambda: "x" * size)

    async def flow(job: Job) -> int:
        return sum([len((await job.amap(f"map-{i}", [child.call()]))[0]) for i in range(20)])

    asked, results = [], h.server._results
    monkeypatch.setattr(_rules, "MAX_RESULTS", 1000)
    monkeypatch.setattr(h.server, "_results", lambda *batch: (asked.append(batch), results(*batch))[1])  # type: ignore[func-returns-value]
    assert (h.run(flow).result(), len(asked)) == (20 * size, requests)


@pytest.mark.parametrize("on_unread", ["restart", None])
def test_a_message_after_the_last_wait_is_received(h: Harness, on_unread: Any, caplog: pytest.LogCaptureFixture) -> None:
    async def chat(job: Job, user: str) -> None:
        h.do((user, await job.areceive("question", "chat", "1h")))

    handle = h.deploy(chat, on_unread=on_unread).enqueue("ada")
    h.client.advance(0)
    h.server.now += 3_600_001
    handle.send("chat", "late")
    h.client.drain()
    assert (handle.result(), h.effects) == (None, [("ada", None), ("ada", "late")])
    assert "unread" not in caplog.text


def test_a_round_that_takes_no_message_makes_a_dead_letter(h: Harness, undo: Any, failures: list[Failure]) -> None:
    async def deaf(job: Job) -> None:
        h.do("run")

    handle = h.deploy(deaf, on_unread="restart", on_failure=undo).enqueue()
    handle.send("chat", 1)
    with pytest.raises(PermanentError, match="unread messages"):
        h.client.drain()
    h.client.drain()
    assert (h.effects, handle.info().unread, failures) == (["run", "run"], {"chat": 1}, [])


@pytest.mark.parametrize("in_step", [False, True])
def test_a_timeout_outside_durable_calls_names_its_cause(h: Harness, in_step: bool) -> None:
    def time_out() -> None:
        lease = h.server.jobs[0].lease
        assert lease
        lease.stop(Cause.TIMEOUT)

    async def flow(job: Job) -> None:
        await job.astep("first", time_out if in_step else dict)
        time_out()
        job.check()

    h.deploy(flow, max_attempts=1).enqueue()
    with pytest.raises(TimeoutError) as raised:
        h.client.drain()
    assert ("outside any durable call" in str(raised.value)) is not in_step


HIDING: dict[str, Callable[[Awaitable[Any]], Awaitable[Any]]] = {
    "shield": asyncio.shield,
    "wait_for": lambda wait: asyncio.wait_for(wait, 3600),
}


@pytest.mark.parametrize("suspend", [None, "always"])
@pytest.mark.parametrize("hide", HIDING)
def test_a_hidden_wait_suspends(queue: Queue, memory: TestClient, hide: str, suspend: Any) -> None:
    @queue.workflow("flow", suspend=suspend)
    async def flow(job: Job) -> Any:
        return await asyncio.gather(HIDING[hide](job.await_for("approval")), job.astep("slow", asyncio.sleep, 0.05, "done"))

    handle = flow.enqueue()
    memory.drain()
    assert (handle.info().held_by, handle.info().steps) == ("signal", {"slow": "done"})
    handle.signal("approval", "yes")
    memory.drain()
    assert handle.result() == ["yes", "done"]


def test_a_suspension_waits_for_a_branch_that_is_on_its_way_to_a_saved_wait(queue: Queue, memory: TestClient) -> None:
    @queue.workflow("flow", suspend="always")
    async def flow(job: Job) -> None:
        async def second() -> None:
            await asyncio.sleep(delay)
            await job.await_for("b")

        await asyncio.gather(job.await_for("a"), second())

    delay, handle = 0.0, flow.enqueue()
    memory.drain()
    delay = 0.1
    handle.signal("b")
    memory.drain()
    assert handle.info().steps == {"b": True}


@pytest.mark.parametrize(
    "options",
    [{"version": -1}, {"version": True}, {"version": "2"}, {"children": "stop"}, {"on_unread": True}, {"suspend": ""}],
)
def test_a_bad_option_is_rejected(queue: Queue, options: dict[str, Any]) -> None:
    with pytest.raises(InvalidError, match=f"{min(options)} must be"):
        queue.workflow("flow", **options)
    with pytest.raises(InvalidError, match="of a workflow"):
        queue.task("task", **options)(lambda: None)


@pytest.mark.parametrize("end", ["return", "die", "cancel"])
@pytest.mark.parametrize("second_stays", [True, False])
def test_a_shared_child_ends_with_its_last_parent(queue: Queue, memory: TestClient, end: str, second_stays: bool) -> None:
    report = queue.task("report")(lambda: "report").using(id="shared", delay="1h")

    @queue.workflow("parent")
    async def parent(job: Job) -> Any:
        if (value := await race(job.amap("report", [report.call()]), job.await_for("end"))) == "die":
            raise PermanentError(value)
        return value

    first, second = parent.enqueue(), parent.enqueue()
    memory.advance(0)
    if end == "cancel":
        first.cancel()
    else:
        first.signal("end", end)
    with contextlib.suppress(PermanentError):
        memory.advance(0)
    if second_stays:
        memory.drain()
        assert second.result() == ["report"]
    else:
        second.cancel()
        assert memory._memory.jobs[2].state == ("ready" if end == "die" else "cancelled")
