"""Asks, in `def` and `async def` handlers."""

import asyncio
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any, Literal
from urllib.parse import parse_qs, urlsplit

import pytest
from workflow_harness import Harness, race

from holdfast_mq import Ask, Job, LinkSigner, PermanentError, Queue, StepFailedError
from holdfast_mq.errors import InvalidError, RejectedError
from holdfast_mq.testing import TestClient


@pytest.fixture(params=["def", "async"])
def h(queue: Queue, memory: TestClient, request: pytest.FixtureRequest) -> Harness:
    return Harness(queue, memory, blocking=request.param == "def")


@dataclass
class Decision:
    amount: int


def test_three_clicks_pay_one_invoice(h: Harness) -> None:
    mails: list[Ask] = []

    async def flow(job: Job, invoice: int = 1) -> None:
        if await job.aask("approve", {"invoice": invoice}, notify=mails.append):
            await job.astep("pay", h.do, invoice)
        await job.arestart(invoice=invoice + 1)

    h.run(flow)
    outcomes = []
    for _ in range(3):
        outcomes.append(mails[0].answer(True))
        h.client.drain()
    assert (outcomes, h.effects) == (["stored", "duplicate", "duplicate"], [1])
    assert [mail.question for mail in mails] == [{"invoice": 1}, {"invoice": 2}]
    assert list(h.queue.asks()) == mails[1:]


@pytest.mark.parametrize("end", ["timeout", "run_now"])
def test_a_late_answer_reaches_no_other_ask(h: Harness, end: str) -> None:
    async def flow(job: Job) -> Any:
        return [await job.aask(f"invoice-{i}", i, "1h", default="late") for i in range(2)]

    handle = h.deploy(flow).enqueue()
    h.client.advance(0)
    [first] = h.queue.asks()
    assert first.deadline == first.asked + timedelta(hours=1)
    if end == "run_now":
        with pytest.raises(RejectedError, match="would time out"):
            handle.run_now()
        handle.run_now(wait="invoice-0")
        with pytest.raises(RejectedError, match="is over"):
            handle.run_now(wait="invoice-0")
        assert first.answer(True) == "closed"
    h.client.advance("1h" if end == "timeout" else 0)
    assert first.answer(True) == "closed"
    [second] = h.queue.asks()
    assert h.queue.answer(second.id, False) == "stored"
    h.client.drain()
    assert handle.result() == ["late", False]
    assert handle.info().steps == {"invoice-1": False}


def test_an_ask_is_announced_again_after_an_answer_that_does_not_fit(h: Harness) -> None:
    notices: list[Any] = []

    async def flow(job: Job) -> int:
        decision = await job.aask("approve", type=Decision, notify=notices.append)
        assert decision
        return decision.amount

    handle = h.run(flow)
    [ask] = h.queue.asks()
    assert ask.answer({"amount": "x" * 4_000_000}) == "stored"
    h.client.drain()
    assert sum(map(len, h.server.jobs[0].journal.lines)) < 30_000
    assert ask.answer(Decision(7)) == "stored"
    h.client.drain()
    assert (handle.result(), notices) == (7, [ask, ask])


@pytest.mark.parametrize(
    ("kind", "takes"),
    [(bool, "a boolean"), (float | None, "a number or null"), (Decision, "an object"), (Literal["a", "b"], "a string")],
)
def test_an_ask_rejects_the_kinds_of_json_that_its_type_rules_out(h: Harness, kind: Any, takes: str) -> None:
    async def flow(job: Job) -> Any:
        return await job.aask("approve", type=kind)

    h.run(flow)
    [ask] = h.queue.asks()
    with pytest.raises(RejectedError, match=f"takes {takes}, such as .*, but the answer is an array"):
        ask.answer([])
    assert [*h.queue.asks()] == [ask]


def test_notify_can_correct_its_answer_in_the_same_run(h: Harness) -> None:
    answers = [3, 2.5, 1.5]

    async def flow(job: Job) -> Any:
        return await job.aask("count", type=int, notify=lambda ask: ask.answer(answers.pop()))

    assert h.run(flow).result() == 3


def test_notify_can_answer(h: Harness) -> None:
    async def flow(job: Job) -> Any:
        return [await job.aask(f"ask-{i}", i, type=int, notify=lambda ask: ask.answer(ask.question)) for i in range(70)]

    assert h.run(flow).result() == [*range(70)]


def test_notify_is_retried_with_the_same_ask(h: Harness) -> None:
    async def flow(job: Job) -> Any:
        return await job.aask("approve", notify=lambda ask: h.do(ask.id, 2, OSError))

    h.run(flow)
    assert h.effects == [ask.id for ask in h.queue.asks()] * 3 != []


def test_an_ask_closes_if_notify_fails_for_good(h: Harness) -> None:
    async def flow(job: Job) -> None:
        with pytest.raises(StepFailedError, match="approve:notify"):
            await job.aask("approve", notify=lambda ask: h.do(ask.id, 1))
        await job.await_for("end")

    handle = h.run(flow)
    assert (h.queue.answer(h.effects[0], True), handle.info().waiting_for_signal) == ("closed", "end")


@pytest.mark.parametrize("end", ["answer", "timeout"])
def test_an_answer_or_the_timeout_ends_the_retries_of_notify(h: Harness, end: str) -> None:
    async def flow(job: Job) -> Any:
        answer = await job.aask("approve", None, "1h", default="late", notify=lambda _: h.do("mail", 99, OSError))
        await job.asleep("rest", "7d")
        return answer

    handle = h.deploy(flow).enqueue()
    h.client.advance("3599s")
    [ask], tries = h.queue.asks(), len(h.effects)
    if end == "answer":
        assert ask.answer(True) == "stored"
    h.client.advance("169h")
    assert (handle.info().result, len(h.effects)) == ("late" if end == "timeout" else True, tries)


def test_an_answer_counts_although_notify_then_fails_for_good(h: Harness) -> None:
    async def flow(job: Job) -> Any:
        answer = await job.aask("approve", notify=lambda ask: h.do(ask.answer(True), 1))
        await job.asleep("rest", 1)
        return answer

    assert (h.run(flow).result(), h.effects) == (True, ["stored"])


def test_the_failure_of_notify_is_replayed_after_the_deadline(h: Harness) -> None:
    async def flow(job: Job) -> Any:
        with pytest.raises(StepFailedError):
            await job.aask("approve", None, "1h", notify=lambda _: h.do("mail", 1))
        await job.asleep("rest", "2h")

    assert (h.run(flow).info().state, h.effects) == ("done", ["mail"])


def test_an_answer_that_does_not_fit_replaces_a_failing_notify(h: Harness) -> None:
    async def flow(job: Job) -> Any:
        return await job.aask("count", type=int, notify=lambda _: h.do("mail", 1, OSError))

    handle = h.deploy(flow, backoff="1h").enqueue()
    for value in (1.5, 2):
        h.client.advance(0)
        [ask] = h.queue.asks()
        assert ask.answer(value) == "stored"
    h.client.drain()
    assert (handle.result(), h.effects) == (2, ["mail", "mail"])


def test_a_running_notify_finishes_before_its_ask_returns(queue: Queue, memory: TestClient) -> None:
    h = Harness(queue, memory)

    async def post(ask: Ask) -> None:
        await ask.aanswer(True)
        await asyncio.sleep(0.05)
        h.do("posted")

    async def flow(job: Job) -> None:
        async def approve() -> None:
            await job.aask("approve", notify=post)
            await job.astep("update", h.do, "updated")

        await asyncio.gather(approve(), job.astep("other", asyncio.sleep, 0.01))

    h.run(flow)
    assert h.effects == ["posted", "updated"]


def test_a_forgotten_ask_is_announced_again(h: Harness) -> None:
    async def flow(job: Job) -> Any:
        return await job.aask("approve", notify=lambda ask: h.do(ask.id))

    handle = h.run(flow)
    h.server.jobs[0].journal.note(0, kind="forget", name="approve")
    handle.run_now()
    h.client.drain()
    assert len(set(h.effects)) == 2


@pytest.mark.parametrize("in_notify", [False, True])
def test_an_ask_that_loses_a_race_closes(queue: Queue, memory: TestClient, in_notify: bool) -> None:
    mails: list[Ask] = []

    async def mail(ask: Ask) -> None:
        mails.append(ask)
        if in_notify:
            raise OSError

    @queue.workflow("flow")
    async def flow(job: Job) -> None:
        await race(job.aask("approve", notify=mail), job.await_for("withdrawn"))
        await job.await_for("end")

    handle = flow.enqueue()
    memory.advance(0)
    handle.signal("withdrawn")
    memory.drain()
    assert (asyncio.run(mails[0].aanswer(True)), list(queue.asks())) == ("closed", [])


@pytest.mark.parametrize(("rounds", "failures"), [(70, 0), (1, 99)])
def test_the_loser_of_a_race_closes_without_a_cancel(queue: Queue, memory: TestClient, rounds: int, failures: int) -> None:
    h = Harness(queue, memory)

    async def flow(job: Job) -> Any:
        for i in range(rounds):
            manager = job.aask(f"manager-{i}", notify=lambda ask: h.do(ask.name, failures, OSError))
            await race(manager, job.aask(f"director-{i}"), cancel=False)
        await job.await_for("end")

    h.deploy(flow, backoff="1h").enqueue()
    memory.advance(0)
    for _ in range(rounds):
        manager, director = queue.asks()
        assert director.answer(True) == "stored"
        memory.advance(0)
        assert manager.answer(False) == "closed"
    memory.advance("1d")
    assert (list(queue.asks()), len(h.effects)) == ([], rounds)


def test_an_ask_stays_open_through_its_reminders(queue: Queue, memory: TestClient) -> None:
    h = Harness(queue, memory)

    async def flow(job: Job) -> Any:
        approval = asyncio.ensure_future(job.aask("approve"))
        for day in range(9):
            rest = asyncio.ensure_future(job.asleep(f"rest-{day}", "1d"))
            await asyncio.wait([approval, rest], return_when=asyncio.FIRST_COMPLETED)
            if approval.done():
                break
            await job.astep(f"remind-{day}", h.do, day, day, OSError)
        return await approval

    handle = h.deploy(flow, backoff="1h").enqueue()
    memory.advance("2890m")  # the second reminder is retried
    [ask] = queue.asks()
    assert (h.effects, ask.answer(True)) == ([0, 1], "stored")
    memory.drain()
    assert handle.result() is True


def test_each_answer_of_a_quorum_counts(queue: Queue, memory: TestClient) -> None:
    h = Harness(queue, memory)

    async def flow(job: Job) -> Any:
        pending, votes = {asyncio.ensure_future(job.aask(name)) for name in "abc"}, 0
        while pending:
            done, pending = await asyncio.wait(pending, return_when=asyncio.FIRST_COMPLETED)
            votes += len(done)
            await job.asleep(f"pause-{votes}", "1m")
        return votes

    handle = h.run(flow)
    first, second, third = queue.asks()
    assert (first.answer(True), second.answer(True)) == ("stored", "stored")
    memory.drain()
    assert third.answer(True) == "stored"
    memory.drain()
    assert handle.result() == 3


@pytest.mark.parametrize("answered", [False, True])
def test_an_ask_stays_open_while_a_new_step_before_it_is_retried(h: Harness, answered: bool) -> None:
    async def flow(job: Job) -> Any:
        if h.effects:
            await job.astep("screen", h.do, "screen", 1, OSError)
        return await job.aask("approve")

    handle = h.run(flow, backoff="1h")
    [ask] = h.queue.asks()
    h.do("deploy")
    if not answered:
        handle.run_now()
        h.client.advance(0)
    assert ask.answer(True) == "stored"
    h.client.drain()
    assert (handle.result(), h.effects) == (True, ["deploy", "screen", "screen"])


def test_the_asks_of_a_dead_job_open_again_after_a_redrive(queue: Queue, memory: TestClient) -> None:
    h = Harness(queue, memory)

    async def flow(job: Job) -> Any:
        async def fail_once() -> None:
            await job.asleep("rest", 1)
            h.do("fail", 1)

        return await asyncio.gather(job.aask("approve"), fail_once())

    handle = h.deploy(flow).enqueue()
    memory.advance(0)
    [ask] = queue.asks()
    h.drain_through(PermanentError)
    assert ask.answer(True) == "closed"
    handle.redrive()
    assert ask.answer(True) == "stored"
    memory.drain()
    assert handle.result() == [True, None]


def test_a_cancel_closes_an_ask(h: Harness) -> None:
    async def flow(job: Job) -> Any:
        return await job.aask("approve")

    handle = h.run(flow)
    [ask] = h.queue.asks()
    handle.cancel()
    assert (ask.answer(True), list(h.queue.asks())) == ("closed", [])


def test_a_tenant_reaches_only_its_own_asks(queue: Queue, memory: TestClient) -> None:
    @queue.workflow("flow")
    def flow(job: Job) -> Any:
        return job.ask("approve", job.tenant)

    async def list_asks() -> list[Ask]:
        return [ask async for ask in queue.aasks(tenant="b")]

    handles = [flow.using(tenant=tenant).enqueue() for tenant in "ab"]
    memory.drain()
    [ask] = asyncio.run(list_asks())
    assert (ask.question, ask.tenant, ask.task, ask.seq, ask.deadline) == ("b", "b", "flow", handles[1].seq, None)
    assert [queue.answer(ask.id, True, tenant=tenant) for tenant in "ab"] == ["closed", "stored"]
    missing: Any = None
    with pytest.raises(InvalidError, match="every tenant"):
        list(queue.asks(tenant=missing))
    with pytest.raises(InvalidError, match="every tenant"):
        queue.answer(ask.id, True, tenant=missing)
    with pytest.raises(InvalidError, match="ID of an ask"):
        queue.answer(missing, True)
    with pytest.raises(RejectedError, match="ID of an ask"):
        queue.answer("approve", True)


@pytest.mark.parametrize(("timeout", "days"), [("48h", 32), (None, 396)])
def test_a_link_outlasts_its_ask(h: Harness, timeout: str | None, days: int) -> None:
    signer = LinkSigner("https://jobs.example.com", "s" * 32)

    async def flow(job: Job) -> Any:
        return await job.aask("approve", None, timeout, notify=lambda ask: h.do(ask.link(signer, True, reply="Thanks")))

    h.deploy(flow).enqueue()
    h.client.advance(0)
    [ask], link = h.queue.asks(), urlsplit(h.effects[0])
    query = parse_qs(link.query)
    assert (link.path, query["value"], query["reply"]) == (f"/v1/queues/Q/asks/{ask.id}", ["true"], ["Thanks"])
    expiry = datetime.now(UTC) + timedelta(days=days)
    assert int(query["expires"][0]) == pytest.approx(expiry.timestamp(), abs=60)


@pytest.mark.parametrize(
    ("question", "problem"),
    [("x" * 8190, ""), ("x" * 8191, "8 KiB"), (object(), "not JSON")],
    ids=["full", "large", "object"],
)
def test_a_question_is_json_of_up_to_8_kib(h: Harness, question: object, problem: str) -> None:
    async def flow(job: Job) -> Any:
        return await job.aask("approve", question)

    if problem:
        with pytest.raises(PermanentError, match=problem):
            h.run(flow)
    else:
        h.run(flow)
    assert [ask.question for ask in h.queue.asks()] == ([] if problem else [question])


def test_64_asks_may_be_open(queue: Queue, memory: TestClient) -> None:
    @queue.workflow("flow")
    async def flow(job: Job, count: int) -> None:
        await asyncio.gather(*(job.aask(f"ask-{i}") for i in range(count)))

    flow.enqueue(64)
    flow.enqueue(65)
    with pytest.raises(PermanentError, match="64 open"):
        memory.drain()
    assert len(list(queue.asks())) == 64


def test_a_def_handler_rejects_an_async_notify(queue: Queue, memory: TestClient) -> None:
    queue.workflow("flow")(_with_async_notify).enqueue()
    with pytest.raises(StepFailedError, match="aask"):
        memory.drain()


def _with_async_notify(job: Job) -> Any:
    return job.ask("approve", notify=lambda _: asyncio.sleep(0))
