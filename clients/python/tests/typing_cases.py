"""Type tests, which mypy runs. Under --strict an unused `type: ignore` is an error, so each marked line must fail."""

from dataclasses import dataclass
from typing import assert_type

from holdfast_mq import Handle, Holdfast, Job
from holdfast_mq.errors import JobFailedError

queue = Holdfast().queue("Q")


@dataclass
class Order:
    number: int


@queue.task("plain")
def plain(number: int, *, note: str = "") -> str:
    return note


@queue.task("with-job")
def with_job(job: Job, order: Order) -> Order:
    return order


@queue.workflow("coroutine")
async def coroutine(text: str) -> int:
    return 1


@queue.declare("elsewhere")
async def elsewhere(job: Job, text: str) -> list[int]:
    raise NotImplementedError


def charge(number: int) -> Order:
    return Order(number)


async def acharge(number: int) -> Order:
    return Order(number)


async def producers() -> None:
    assert_type(plain.using(priority="high", delay="2h").enqueue(1, note="x").result(), str)
    assert_type(with_job.enqueue(order=Order(1)).result(), Order)
    assert_type(await (await coroutine.aenqueue("x")).aresult(), int)
    assert_type(elsewhere.handle("id").result(), list[int])
    assert_type(queue.enqueue_many([plain.call(1)]), list[Handle[str]])
    assert_type(queue.fan_out([plain.call(1), with_job.call(Order(1))], then=coroutine.call("x")), Handle[int])

    plain.enqueue("1")  # type: ignore[arg-type]
    plain.enqueue()  # type: ignore[call-arg]
    plain.enqueue(1, notes="x")  # type: ignore[call-arg]
    plain.using(id="a").call(None)  # type: ignore[arg-type]
    plain.using(priority="highest")  # type: ignore[arg-type]
    plain.using(dealy=1)  # type: ignore[call-arg]
    with_job.enqueue({"number": 1})  # type: ignore[arg-type]
    await coroutine.aenqueue(1)  # type: ignore[arg-type]
    elsewhere.enqueue(1)  # type: ignore[arg-type]
    queue.work(concurrency="8")  # type: ignore[arg-type]


async def steps(job: Job) -> None:
    assert_type(job.step("a", charge, 1), Order)
    assert_type(job.step("a", lambda: 1), int)
    assert_type(await job.astep("a", acharge, 1), Order)
    assert_type(await job.astep("a", charge, 1), Order)
    assert_type(job.wait_for("a", "1h", type=Order), Order | None)
    assert_type(job.map("a", map(coroutine.call, ["x"])), list[int])
    assert_type(job.map("a", [coroutine.call("x")], settled=True), list[int | JobFailedError])
    assert_type(await job.retrying(attempts=3).astep("a", acharge, 1), Order)
    assert_type(job.receive("a", "orders", type=Order), Order | None)
    assert_type(job.results(with_job), list[Order])

    job.step("a", charge, "1")  # type: ignore[arg-type]
    job.map("a", [1])  # type: ignore[arg-type]


def output(job: Job) -> None:
    job.emit("token", 1)
    job.log("text", level="warn")
    job.emit("token")  # type: ignore[call-arg]
    job.log("text", "loud")  # type: ignore[arg-type]
