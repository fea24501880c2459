"""Values of 4 MiB arrive whole, and one byte more gets an error that repeats no finished work."""

import time
from collections.abc import Callable

from holdfast_mq import Holdfast, Job
from holdfast_mq.errors import HoldfastError
from holdfast_mq.testing import TestNode

LIMIT = 4 << 20
queue = Holdfast().queue("LARGE")
runs: list[int] = []


def text(json_bytes: int) -> str:
    return "x" * (json_bytes - 2)


def fails(call: Callable[[], object], problem: str) -> None:
    try:
        call()
    except HoldfastError as error:
        assert problem in str(error), error
    else:
        raise AssertionError(f"no error with {problem!r}")


def produce(size: int) -> str:
    runs.append(size)
    return text(size)


make = queue.task("make")(produce)


@queue.workflow("save")
def save(job: Job, size: int) -> int:
    return len(job.step("produce", produce, size))


@queue.workflow("collect")
async def collect(job: Job, value: str) -> str:
    values = [
        await job.astep("step", text, LIMIT),
        await job.aask("ask", type=str),
        await job.await_for("signal", type=str),
        await job.areceive("message", "chat", type=str),
        *await job.amap("children", [make.call(LIMIT)]),
    ]
    assert (value, values) == (ARGUMENT, [text(LIMIT)] * 5)
    assert await job.areceive("number", "numbers", type=int) == 7
    return text(LIMIT)


ARGUMENT = text(LIMIT - len('{"value":}'))

with TestNode(), queue.worker():
    fails(lambda: collect.enqueue(ARGUMENT + "x"), str(LIMIT))
    handle = collect.enqueue(ARGUMENT)
    deadline = time.monotonic() + 60
    while not (asks := list(queue.asks())):
        assert time.monotonic() < deadline
        time.sleep(0.01)
    fails(lambda: asks[0].answer(text(LIMIT + 1)), str(LIMIT))
    fails(lambda: handle.signal("signal", text(LIMIT + 1)), str(LIMIT))
    fails(lambda: handle.send("chat", text(LIMIT + 1)), str(LIMIT))
    assert [asks[0].answer(text(LIMIT)), asks[0].answer("again")] == ["stored", "duplicate"]
    assert handle.signal("signal", text(LIMIT)) and handle.send("chat", text(LIMIT))
    assert handle.send("numbers", text(LIMIT)) and handle.send("numbers", 7)
    assert handle.result(timeout=120) == text(LIMIT)

    runs.clear()
    fails(lambda: make.enqueue(LIMIT + 1).result(timeout=60), "too large")
    too_large = save.enqueue(LIMIT + 1)
    fails(lambda: too_large.result(timeout=60), "too large")
    too_large.redrive()
    fails(lambda: too_large.result(timeout=60), "too large")
    assert runs == [LIMIT + 1] * 2
