"""Measures a Python application for `make bench-applications`: python appbench.py holdfast|celery|arq|dbos ADDRESS.

It reads one request from standard input, and replies with the milliseconds per operation. Every system has its default
settings, except that Celery acks late. ../bench/benchmarks.md describes the operations.
"""

import asyncio
import contextlib
import dataclasses
import json
import multiprocessing
import os
import random
import statistics
import subprocess
import sys
import threading
import time
import uuid
from collections.abc import Awaitable, Callable
from datetime import UTC, datetime
from importlib.metadata import version
from queue import SimpleQueue
from typing import Any

from pydantic import BaseModel, Field

LINE_BYTES = 155
QUIET_SECONDS = 0.125
QUIET_CALLS = 48
# A message comes after its workflow has begun to wait.
MESSAGE_SECONDS = 0.03
fork = multiprocessing.get_context("fork")


class Price(BaseModel):
    cents: int
    currency: str = "EUR"


class Line(BaseModel):
    sku: str
    title: str
    quantity: int
    price: Price
    tags: list[str]
    note: str | None = None


class Order(BaseModel):
    id: uuid.UUID
    placed: datetime
    lines: list[Line]
    gift: bool = False


class TracedOrder(Order):
    trace: uuid.UUID = Field(default_factory=uuid.uuid4)


@dataclasses.dataclass
class PlainPrice:
    cents: int
    currency: str = "EUR"


@dataclasses.dataclass
class PlainLine:
    sku: str
    title: str
    quantity: int
    price: PlainPrice
    tags: list[str]
    note: str | None = None


@dataclasses.dataclass
class PlainOrder:
    id: uuid.UUID
    placed: datetime
    lines: list[PlainLine]
    gift: bool = False


SHAPES: dict[str, tuple[Any, Any, Any]] = {
    "model": (Order, Line, Price),
    "generated": (TracedOrder, Line, Price),
    "dataclass": (PlainOrder, PlainLine, PlainPrice),
}
name, address = sys.argv[1:]
request = json.loads(sys.stdin.readline())
count: int = request["jobs"]
Shape, LineShape, PriceShape = SHAPES[request["shape"]]
order = Shape(
    id=uuid.uuid4(),
    placed=datetime.now(UTC),
    lines=[
        LineShape(
            sku=os.urandom(6).hex(),
            title=os.urandom(16).hex(),
            quantity=random.randint(1, 9),
            price=PriceShape(cents=random.randint(1, 99999)),
            tags=["new", "sale"],
        )
        for _ in range(request["payload"] // LINE_BYTES)
    ],
)
# The number of the jobs that have run, and the times of the first and the latest one.
runs = fork.Array("d", 3)
# The times of a workflow's steps.
steps = SimpleQueue[float]()
stack = contextlib.ExitStack()


def handle(value: Any) -> int:
    with runs.get_lock():
        now = time.monotonic()
        runs[:] = [runs[0] + 1, runs[1] or now, now]
    return len(value.lines)


def load() -> Shape:  # type: ignore[valid-type]
    steps.put(time.monotonic())
    return order


@dataclasses.dataclass
class System:
    """The operations of a system. Those that it lacks are None."""

    imports: str
    enqueue: Any = None
    aenqueue: Any = None
    result: Any = None
    work: Any = None
    # Starts a workflow of `count` steps, which first waits for a message before each step if its argument is true.
    # It returns the functions that send a message and that wait for the end.
    start_workflow: Any = None


def holdfast() -> System:
    from holdfast_mq import Holdfast, Job

    queue = stack.enter_context(Holdfast(address)).queue(f"Q{os.getpid()}")

    @queue.task("ship")
    def ship(value: Shape) -> int:  # type: ignore[valid-type]
        return handle(value)

    @queue.workflow("process")
    def process(job: Job, waits: bool) -> None:
        for i in range(count):
            if waits:
                job.receive(f"wait-{i}", "events")
            job.step(f"step-{i}", load)

    def work() -> None:
        with queue.worker():
            threading.Event().wait()

    def start_workflow(waits: bool) -> tuple[Callable[[], object], Callable[[], object]]:
        job = process.enqueue(waits)
        return lambda: job.send("events", 1), job.result

    if request["op"] in {"steps", "wake"}:
        stack.enter_context(queue.worker())
    return System(
        "from holdfast_mq import Holdfast",
        enqueue=lambda: ship.enqueue(order),
        aenqueue=lambda: ship.aenqueue(order),
        result=lambda: ship.enqueue(order).result(),
        work=work,
        start_workflow=start_workflow,
    )


def celery() -> System:
    import redis
    from celery import Celery  # type: ignore[import-untyped,unused-ignore]

    url = f"redis://{address}"
    redis.Redis.from_url(url).flushall()
    app = Celery(broker=url, backend=url if request["op"] == "result" else None)
    app.conf.task_acks_late = True

    @app.task(name="ship", pydantic=True)  # type: ignore[untyped-decorator]
    def ship(value: Order) -> int:
        return handle(value)

    def enqueue() -> Any:
        return ship.delay(order.model_dump(mode="json") if isinstance(order, BaseModel) else dataclasses.asdict(order))

    def work() -> None:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stderr.fileno())  # it warns of the root user
        app.Worker(quiet=True, loglevel="ERROR").start()

    return System("from celery import Celery", enqueue=enqueue, result=lambda: enqueue().get(), work=work)


def arq() -> System:
    import redis.asyncio
    from arq import ArqRedis

    redis.Redis.from_url(f"redis://{address}").flushall()
    pool = ArqRedis(redis.asyncio.ConnectionPool.from_url(f"redis://{address}"))
    return System("from arq import ArqRedis", aenqueue=lambda: pool.enqueue_job("ship", order))


def dbos() -> System:
    from dbos import DBOS

    url = address.replace("postgres://", "postgresql://")
    DBOS(config={"name": "bench", "system_database_url": url, "log_level": "ERROR"})
    step = DBOS.step()(load)

    @DBOS.workflow()
    def process(waits: bool) -> None:
        for _ in range(count):
            if waits:
                DBOS.recv("events")
            step()

    def start_workflow(waits: bool) -> tuple[Callable[[], object], Callable[[], object]]:
        job = DBOS.start_workflow(process, waits)
        return lambda: DBOS.send(job.workflow_id, 1, "events"), job.get_result

    DBOS.launch()
    stack.callback(DBOS.destroy)
    return System("from dbos import DBOS", start_workflow=start_workflow)


def time_calls(call: Callable[[], object], pause: float = 0, least: int = 1) -> list[float]:
    """Repeat a call for the request's duration after one call that warms up, and return the seconds of each."""
    call()
    took: list[float] = []
    end = time.monotonic() + request["ms"] / 1000
    while len(took) < least or time.monotonic() < end:
        if pause:
            time.sleep(pause)
        began = time.monotonic()
        call()
        took.append(time.monotonic() - began)
    return took


async def time_callers(call: Callable[[], Awaitable[object]]) -> float:
    """Return the duration divided by the calls of all callers."""
    await call()
    began, calls = time.monotonic(), 0

    async def repeat() -> None:
        nonlocal calls
        while time.monotonic() < began + request["ms"] / 1000:
            await call()
            calls += 1

    await asyncio.gather(*(repeat() for _ in range(request["parallel"])))
    return (time.monotonic() - began) / calls


def start_worker(system: System) -> None:
    def work() -> None:
        os.dup2(sys.stderr.fileno(), sys.stdout.fileno())
        system.work()

    fork.Process(target=work).start()  # the benchmark ends it with this process's group


def time_backlog(system: System) -> float:
    for _ in range(count):
        system.enqueue()
    start_worker(system)
    while runs[0] < count:
        time.sleep(0.02)
    return float(runs[2] - runs[1]) / (count - 1)


def time_wakes(system: System) -> float:
    """Return the mean time from the sending of a message until the step that follows it."""
    send, finish = system.start_workflow(True)
    took = []
    for _ in range(count):
        time.sleep(MESSAGE_SECONDS)
        began = time.monotonic()
        send()
        took.append(steps.get() - began)
    finish()
    return statistics.mean(took)


def measure(system: System) -> float:
    match request["op"]:
        case "enqueue":
            return statistics.mean(time_calls(system.enqueue))
        case "quiet":
            return statistics.median(time_calls(system.enqueue, QUIET_SECONDS, QUIET_CALLS))
        case "aenqueue":
            return asyncio.run(time_callers(system.aenqueue))
        case "run":
            return time_backlog(system)
        case "result":
            start_worker(system)
            return statistics.median(time_calls(system.result))
        case "steps":
            return statistics.median(time_calls(lambda: system.start_workflow(False)[1]()))
        case "wake":
            return time_wakes(system)
        case "start":
            command = [sys.executable, "-c", system.imports]
            return statistics.median(time_calls(lambda: subprocess.run(command, check=True)))
    raise ValueError(f"unknown operation {request['op']}")


versions = {"celery": "Celery", "arq": "arq", "dbos": "DBOS for Python"}
with stack:
    seconds = measure({"holdfast": holdfast, "celery": celery, "arq": arq, "dbos": dbos}[name]())
    reply = {"median_ms": seconds * 1000, "versions": f"{versions[name]} {version(name)}" if name in versions else ""}
    print(json.dumps(reply), flush=True)
