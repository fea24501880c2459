"""The rules of workflows, each for an `async def` and a `def` handler."""

import itertools
import json
from contextlib import suppress
from datetime import date
from typing import Any

import pytest
from workflow_harness import Harness

from holdfast_mq import Job, PermanentError, Queue, RetryAfter, Snooze, StepFailedError
from holdfast_mq._transport._lease import LEASE_LOST
from holdfast_mq._workflow import _channel
from holdfast_mq.errors import Interrupted, InvalidError, JobFailedError
from holdfast_mq.testing import TestClient


@pytest.fixture(params=["async def", "def"])
def h(request: pytest.FixtureRequest, queue: Queue, memory: TestClient) -> Harness:
    return Harness(queue, memory, blocking=request.param == "def")


@pytest.mark.parametrize("refunds", [True, False])
def test_a_redrive_ships_only_an_order_that_was_not_refunded(h: Harness, refunds: bool) -> None:
    async def order(job: Job) -> None:
        await job.astep("charge", h.do, "charge")
        try:
            await job.astep("ship", h.do, "ship", 1)
        except StepFailedError as error:
            if refunds:
                await job.astep("refund", h.do, "refund")
                await job.asleep("rest", "1h")
            raise LookupError from error

    handle = h.deploy(order).enqueue()
    h.drain_through(LookupError)
    h.redrive()
    h.drain_through(LookupError)
    assert h.effects == ["charge", "ship", "refund" if refunds else "ship"]
    assert handle.info().state == ("dead" if refunds else "done")


def test_a_late_branch_that_replays_its_call_does_not_act_on_a_failure(h: Harness) -> None:
    runs = itertools.count()

    async def order(job: Job) -> None:
        if next(runs) == 0:
            await job.asleep("branch", 1)
        try:
            await job.astep("ship", h.do, "ship", 1)
        finally:
            await job.asleep("branch", 1)  # as a thread that is scheduled late

    handle = h.deploy(order).enqueue()
    h.drain_through(StepFailedError)
    h.redrive()
    h.drain_through(StepFailedError)
    assert (h.effects, handle.info().state) == (["ship", "ship"], "done")


def test_a_final_failure_is_the_same_in_every_run(h: Harness, caplog: pytest.LogCaptureFixture) -> None:
    declined = OSError("é\n\ud800")
    vars(declined).update(code=402, day=date(2030, 1, 2), socket=object(), page="x" * 9000, _secret=1)
    errors, seen = iter([Snooze(5), RetryAfter(7), declined]), []

    async def order(job: Job) -> None:
        try:
            await job.retrying(attempts=2).astep("pay", h.do, "pay", 9, lambda _: next(errors))
        except StepFailedError as error:
            seen.append((error.step, error.type, error.message, error.fields, error.__cause__))
        await job.asleep("rest", 1)

    assert len(h.run(order).info().errors) == caplog.text.count("the step 'pay'") == 2
    assert seen == [("pay", "OSError", "é\n\ud800", {"code": 402, "day": "2030-01-02"}, None)] * 2
    assert h.server.now == 13_000


@pytest.mark.parametrize("redriven_first", [False, True])
def test_a_dead_child_is_withheld_from_redrives_before_its_refund(h: Harness, redriven_first: bool) -> None:
    ship = h.queue.task("ship")(lambda: h.do("ship", 1))

    async def order(job: Job) -> None:
        try:
            await job.amap("parcels", [ship.call()])
        except JobFailedError as error:
            assert isinstance(error, StepFailedError) and (error.step, error.reason) == ("parcels", "term")
            await job.astep("refund", h.do, "refund")

    def intercept(body: bytes) -> bytes | None:
        child = h.server.jobs[-1]
        if b'"acted":[{"batch":"%b","failed":1}]' % child.headers.get("Holdfast-Batch", "").encode() in body:
            if redriven_first:
                child.state, child.end_time = "ready", float("inf")
                return b"-ERR batch changed"
            h.do("withhold")
        return None

    h.intercept = intercept
    handle = h.deploy(order).enqueue()
    h.drain_through(PermanentError)
    assert h.effects == (["ship", "ship"] if redriven_first else ["ship", "withhold", "refund"])
    assert (handle.result(), len(h.server.jobs)) == (None, 2)


def test_a_settled_map_keeps_results_and_many_failures(h: Harness) -> None:
    @h.queue.task("page")
    def page(day: int) -> date:
        h.do(day, day > 2)
        return date(2030, 1, day)

    async def book(job: Job) -> list[int]:
        pages = await job.amap("pages", map(page.call, range(1, 71)), settled=True)
        assert await job.amap("none", []) == []
        await job.asleep("rest", 1)
        return [-p.seq if isinstance(p, JobFailedError) else p.day for p in pages]

    handle = h.deploy(book, priority="high").enqueue()
    h.drain_through(PermanentError)
    assert handle.result() == [1, 2, *range(-4, -72, -1)]
    assert {job.priority for job in h.server.jobs} == {7}


def test_a_saved_map_counts_when_its_list_has_become_empty(h: Harness) -> None:
    ship = h.queue.task("ship")(lambda: h.do("ship", 1))

    async def order(job: Job) -> None:
        await job.amap("parcels", [] if h.effects else [ship.call()])

    h.deploy(order).enqueue()
    with pytest.raises(JobFailedError):
        h.drain_through(PermanentError)


@pytest.mark.parametrize("in_step", [True, False])
def test_monthly_hiccups_do_not_add_up(h: Harness, in_step: bool) -> None:
    async def subscription(job: Job) -> None:
        for month in range(12):
            await job.astep(f"charge-{month}", h.do, month, in_step, OSError)
            h.do(f"outside-{month}", not in_step, KeyError)
            await job.asleep(f"month-{month}", "30d")

    handle = h.deploy(subscription, max_attempts=5, backoff="10s").enqueue()
    h.drain_through(KeyError)
    assert (handle.result(), len(handle.info().errors)) == (None, 12)
    assert 60_000 * in_step <= h.server.now - 360 * 86_400_000 <= 120_000


def test_changing_names_are_no_progress(h: Harness) -> None:
    async def flow(job: Job) -> None:
        assert len(h.effects) < 5
        await job.astep(f"step-{len(h.effects)}", h.do, 1)
        raise KeyError

    handle = h.deploy(flow, max_attempts=3).enqueue()
    h.drain_through(KeyError)
    assert (handle.info().state, len(h.effects)) == ("dead", 3)


def test_each_of_200_answers_costs_one_small_write(h: Harness) -> None:
    async def agent(job: Job) -> int:
        answers = [await job.astep(f"answer-{i}", h.do, "x" * 5000) for i in range(200)]
        await job.asleep("rest", 1)
        return len("".join(answers))

    assert (h.run(agent).result(), len(h.effects)) == (1_000_000, 200)
    assert b'"suspend":true' in h.replies[200] and max(map(len, h.replies)) < 5200


def test_a_chat_gets_each_message_once_amid_crashes(h: Harness) -> None:
    async def chat(job: Job) -> list[Any]:
        return [await job.areceive(f"turn-{i}", "chat", "1h") for i in range(501)]

    takes = itertools.count()
    h.intercept = lambda body: LEASE_LOST if b'"take"' in body and next(takes) in (0, 98) else None
    h.loses_answer = lambda body: b'"take"' in body and body.endswith((b"\t7\n", b"\t300\n"))
    handle = h.deploy(chat).enqueue()
    assert all(handle.send("chat", i, id=f"m{i}") for i in range(500))
    assert not handle.send("chat", "again", id="m3") and handle.send("other", 1)
    h.drain_through(Interrupted)
    assert handle.result() == [*range(500), None]
    assert (handle.info().unread, len(handle.info().errors)) == ({"other": 1}, 4)


def test_the_earliest_event_wins_however_late_the_worker_is(h: Harness) -> None:
    async def flow(job: Job) -> list[Any]:
        return [await job.await_for_any(name, signals=["yes", "no"], topics=["chat"], timeout=1) for name in "abc"]

    handle = h.deploy(flow).enqueue()
    h.client.advance(0)
    h.server.now = 2000
    assert handle.send("chat", 1) and handle.signal("no", 2) and handle.signal("yes", 3) and not handle.signal("no", 4)
    h.client.drain()
    assert handle.result() == [None, ["chat", 1], ["no", 2]]


def test_values_that_do_not_decode_are_quarantined(h: Harness) -> None:
    async def flow(job: Job) -> list[Any]:
        return [await job.await_for("ok"), repr(await job.areceive("day", "days", type=date))]

    handle, journal = h.run(flow), h.server.jobs[0].journal
    journal.receive({"name": "ok", "value": "eWVz"}, 0)  # yes, without quotes
    h.client.drain()
    assert handle.signal("ok", "yes") and handle.send("days", "soon") and handle.send("days", date(2030, 1, 2))
    h.client.drain()
    assert handle.result() == ["yes", "datetime.date(2030, 1, 2)"]
    assert [json.loads(line.split(b"\t")[2]) for line in journal.lines if b"quarantined" in line] == ["eWVz", "InNvb24i"]


@pytest.mark.parametrize("state", ["cancelled", "dead"])
def test_one_failure_task_sees_the_charge(h: Harness, state: str) -> None:
    @h.queue.task("undo")
    def undo(job: Job, number: int) -> None:
        assert job.failure
        h.do((number, job.failure.id, job.failure.state, job.failure.steps["charge"]))

    async def order(job: Job, number: int) -> None:
        assert job.failure is None
        await job.astep("charge", h.do, "payment")
        await job.asleep("rest", "1d")
        raise SystemExit

    handle = h.deploy(order, on_failure=undo, max_attempts=2, id="o").enqueue(17)
    h.client.advance("1h")
    if state == "cancelled":
        handle.cancel()
    h.drain_through(SystemExit)
    assert h.effects == ["payment", (17, "o", state, "payment")]


def test_a_failure_task_must_fit(queue: Queue) -> None:
    for other, message in [(print, "another task"), (queue.task("u")(lambda: 1), "same")]:
        with pytest.raises(InvalidError, match=message):
            queue.workflow("order", on_failure=other)(lambda number: None)


def test_a_stopping_worker_saves_its_step_and_starts_none(h: Harness) -> None:
    def deploy(step: int) -> None:
        assert not h.server.stopping
        h.server.stopping = True
        h.do(step)

    async def flow(job: Job) -> None:
        h.server.stopping = False
        for i in range(3):
            await job.astep(f"step-{i}", deploy, i)

    assert (h.run(flow).info().errors, h.effects, h.replies.count(b"+SNOOZE 0s")) == ([], [0, 1, 2], 2)


def test_a_deploy_adds_no_old_receipts_to_a_loop_that_restarts(h: Harness) -> None:
    async def subscription(job: Job, month: int) -> None:
        if deployed:
            await job.astep("receipt", h.do, month)
        await job.await_for("renew", "30d")
        await job.arestart(month + 1)

    deployed, handle = False, h.deploy(subscription).enqueue(1)
    handle.signal("renew")
    h.client.advance("301d")
    deployed = True
    handle.run_now(wait="renew")
    h.client.advance(0)
    assert (h.effects, handle.info().args) == ([12, 13], {"month": 13})


def test_a_full_quota_repeats_no_step(h: Harness, monkeypatch: pytest.MonkeyPatch) -> None:
    async def flow(job: Job) -> Any:
        return await job.astep("a", h.do, 1)

    monkeypatch.setattr(_channel, "QUOTA_PAUSE", 0)
    h.intercept = lambda _: b"-ERR quota: full" if len(h.replies) < 3 else None
    assert (h.run(flow).result(), h.effects) == (1, [1])


def test_a_suspension_runs_no_except_block_and_no_later_step(h: Harness) -> None:
    async def flow(job: Job) -> None:
        try:
            await job.asleep("rest", 1)
        except Exception:
            h.do("except")
        finally:
            h.do("finally")
            await job.astep("clean", h.do, "step")

    h.run(flow)
    assert h.effects == ["finally", "finally", "step"]


@pytest.mark.parametrize(
    ("misuse", "message"),
    [
        (lambda job: job.asleep("first", 1), "used twice"),
        (lambda job: job.await_for("first", 1), "used twice.*wait_for_any"),
        (lambda job: job.astep("a", lambda: job.task.handle(id="other")), "return the job's number"),
        (lambda job: job.astep("a", object), "not JSON"),
        (lambda job: job.astep("a", lambda: "x" * 5_000_000), "'a' ran, but .* too large"),
        (lambda job: job.astep("a", lambda: job.asleep("b", 1).send(None)), "inside a step"),
        (lambda job: job.await_for_any("a", signals="stop"), "lists of names"),
        (lambda job: job.amap("a", [job.task.call()]), "parent's key"),
        (lambda job: job.arestart(1), "not restarted: invalid arguments"),
        (lambda job: job.retrying(attempts=0), "at least 1"),
    ],
)
def test_misuse_kills_the_job_without_compensation(h: Harness, misuse: Any, message: str) -> None:
    async def flow(job: Job) -> None:
        await job.astep("first", int)
        with suppress(Exception):
            await misuse(job)
        h.do("compensate")

    with pytest.raises(PermanentError, match=message):
        h.run(flow, key="k")
    assert (h.server.jobs[0].state, h.effects) == ("dead", [])
