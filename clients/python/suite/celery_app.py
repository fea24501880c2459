"""The Celery application of testenv/clients/celery_test.go. Its tasks append their starts and ends to the file `runs`."""

# mypy: disable-error-code="untyped-decorator"

import contextlib
import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from celery import Celery, chord, group
from kombu import Exchange, Queue
from kombu.common import Broadcast
from kombu.exceptions import OperationalError

app = Celery("celery_app")
app.conf.result_backend = "holdfast://"
app.conf.update(task_acks_late=True, task_acks_on_failure=False, task_ignore_result=True)
app.conf.beat_schedule = {"tick": {"task": "note", "schedule": 0.5, "args": ["beat"]}}
app.conf.task_queues = [Queue("celery"), Queue("eu.orders", Exchange("orders", "topic"), "eu.#"), Broadcast("all")]
app.conf.update(json.loads(os.environ.get("SETTINGS", "{}")))
WORKER = os.environ.get("WORKER", "")


def record(*words: object) -> None:
    with open("runs", "ab", buffering=0) as file:
        file.write(" ".join(map(str, words)).encode() + b"\n")


@app.task(name="note", bind=True)
def note(self: Any, name: str, retries: int = 0, seconds: float = 0) -> None:
    record("start", name, self.request.retries, WORKER)
    if self.request.retries < retries:
        raise self.retry(countdown=0.2)
    time.sleep(seconds)
    record("end", name)


@app.task(name="hold")
def hold(name: str) -> None:
    """Run until there is a file with the worker's name."""
    record("start", name, 0, WORKER)
    while not Path(WORKER).exists():
        time.sleep(0.05)
    record("end", name)


@app.task(name="divide", ignore_result=False)
def divide(a: int, b: int) -> int:
    return a // b


@app.task(name="total")
def total(numbers: list[int]) -> None:
    record("total", sum(numbers))


@app.task(name="weigh")
def weigh(number: int, text: str) -> None:
    record("weighed", number, len(text))


@app.task(name="crash")
def crash() -> None:
    os.kill(os.getpid(), signal.SIGKILL)


@app.task(name="repeat", ignore_result=False)
def repeat(text: str, times: int, fail: bool = False) -> str:
    if fail:
        raise ValueError(text * times)
    return text * times


@app.task(name="twice", bind=True)
def twice(self: Any, number: int) -> int:
    """Report to the chord twice, as a task does that runs again after its worker was lost."""
    self.backend.on_chord_part_return(self.request, "SUCCESS", number)
    return number


@app.task(name="progress", bind=True, ignore_result=False)
def progress(self: Any) -> None:
    self.update_state(state="HALF")
    until(Path("HALF").exists)


@app.task(name="exhaust")
def exhaust() -> None:
    raise MemoryError("no more")


@app.task(name="unreported", on_failure=lambda *_: 1 / 0)
def unreported() -> None:
    raise ValueError("the handling of this failure fails too")


def until(condition: Callable[[], object]) -> None:
    while not condition():
        time.sleep(0.05)


def fails(result: Any, cause: str, timeout: float = 120) -> None:
    try:
        value = result.get(timeout=timeout)
    except Exception as error:
        assert cause in repr(error), repr(error)
    else:
        raise AssertionError(f"got {value!r} in place of {cause}")


def fill_quota() -> None:
    """Store tasks, and then use up a quota of 4 MiB, whose margin takes one result of 300 kB."""
    divide.apply_async([6, 2], task_id="done")
    divide.apply_async([1, 0], task_id="failed")
    (divide.s(8, 2) | divide.s(2).set(task_id="chained"))()
    chord([divide.s(1, 1), divide.s(2, 1)])(repeat.s(1).set(task_id="joined"))
    note.apply_async(["retried", 1], task_id="retried", ignore_result=False)
    repeat.apply_async(["x", 600_000], task_id="impatient", soft_time_limit=0.5)
    for name in ("first", "second"):
        repeat.apply_async(["x", 300_000], task_id=name, countdown=3600)
    for size in (500_000, 50_000, 5000, 0):
        with contextlib.suppress(OperationalError):
            while True:
                weigh.apply_async([0, "x" * size], queue="filler")


def outcomes_at_a_full_quota() -> None:
    for name, value in {"done": 3, "chained": 2, "joined": [1, 2], "retried": None}.items():
        assert app.AsyncResult(name).get(timeout=60) == value, name
    fails(app.AsyncResult("failed"), "ZeroDivisionError")
    fails(app.AsyncResult("impatient"), "SoftTimeLimitExceeded")


def results() -> None:
    assert app.AsyncResult("unknown").state == "PENDING"
    fails(app.AsyncResult("unknown"), "TimeoutError", 0.01)
    brief = Celery(backend="holdfast://", set_as_current=False, changes={"result_expires": 1}).backend
    brief.mark_as_done("brief", 1)

    odd = repeat.apply_async(["x", 900_000], task_id="a.b *>ü")
    assert len(odd.get()) == 900_000
    odd.forget()
    assert odd.state == "PENDING"
    fails(repeat.delay("x", 9_000_000), "the result is too large")
    fails(repeat.delay("x", 9_000_000, fail=True), "ValueError")
    progress.delay().get(on_message=lambda meta: Path(meta["status"]).touch())
    with ThreadPoolExecutor(4) as threads:
        assert list(threads.map(lambda result: result.get(), [divide.delay(n, 1) for n in range(8)])) == list(range(8))

    assert group(divide.s(n, 1) for n in range(5))().get() == list(range(5))
    fails((divide.s(1, 0) | divide.s(1))(), "ZeroDivisionError")
    assert chord(twice.s(n) for n in range(5))(repeat.s(1)).get() == list(range(5))
    with contextlib.suppress(ZeroDivisionError):  # and not ChordError
        raise AssertionError(chord([divide.s(1, 1), divide.s(1, 0)])(repeat.s(1)).get())
    failed = chord([divide.s(1, 1), repeat.s("x", 9_000_000)])(repeat.s(1))
    fails(app.AsyncResult(failed.id), "the result is too large")
    until(lambda: brief.get_state("brief") == "PENDING")


def large_chord() -> None:
    header = chord(divide.s(n, 1) for n in range(2000))(total.s()).parent
    record("sent")
    header.results[700].get()
    record("a third")
    assert header.get() == list(range(2000))


def supervise(*flags: str) -> None:
    """Run a worker until SIGTERM, and replace it when it exits."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    while True:
        subprocess.run([sys.executable, "-m", "celery", "-A", "celery_app", "worker", *flags])  # an exit kills it


def upload(count: int, size: int) -> None:
    app.conf.broker_pool_limit = count
    app.set_default()
    weigh.delay(0, "x" * size)
    with ThreadPoolExecutor(count) as threads:
        list(threads.map(lambda number: weigh.delay(number, "x" * size), range(1, count)))


def load() -> None:
    def publish(i: int) -> None:
        note.apply_async([i, 2 * (i % 20 == 0)], countdown=1 if i % 10 == 1 else None)
        if i == 300:
            chord(divide.s(n, 1) for n in range(50))(total.s())
        while i > 1000 and not Path("killing").exists():  # the rest is published around the leader's kill
            time.sleep(0.01)

    app.set_default()
    with ThreadPoolExecutor(8) as threads:
        list(threads.map(publish, range(2000)))


def backlog() -> None:
    """Store tasks while no worker runs."""
    note.apply_async(["purged"], queue="spare")
    with app.connection_for_write() as connection:
        assert connection.default_channel.queue_declare("spare", passive=True).message_count == 1
        assert connection.default_channel.queue_purge("spare") == 1
    divide.apply_async([17, 0], task_id="by-zero")
    note.apply_async(["tomorrow"], countdown=86400, headers={"holdfast_key": "k", "holdfast_tenant": "acme"})
    for priority in None, 1, 9:
        note.apply_async([f"priority-{priority}"], priority=priority)
    for name in "unique", "duplicate":
        note.apply_async([name, 1], headers={"holdfast_unique": "u"})
    note.apply_async(["compressed"], compression="zlib")
    note.apply_async(["topic"], exchange="orders", routing_key="eu")
    rejected("no durable queue", exchange="orders", routing_key="us.boston")
    rejected("no durable queue", exchange="orders", routing_key="europe.x")
    rejected("control characters", headers={"holdfast_key": "a\r\nb"})
    rejected("366", countdown=400 * 86400)


def rejected(cause: str, **options: object) -> None:
    try:
        note.apply_async(["rejected"], **options)
    except Exception as error:
        assert cause in str(error), error
    else:
        raise AssertionError(f"a task with {options} was accepted")


def control() -> None:
    """Use remote control, events, a broadcast and a result of the one worker."""
    assert app.control.ping(limit=1, timeout=60) == [{f"{WORKER}@test": {"ok": "pong"}}]
    with app.connection_for_read() as connection:
        events: list[Any] = []
        receiver = app.events.Receiver(connection, handlers={"task-succeeded": events.append}, routing_key="task.#")
        with receiver.consumer_context(wakeup=False) as (consuming, _, _):
            app.control.enable_events(reply=True, limit=1, timeout=60)
            result = divide.delay(6, 3)
            assert result.get(timeout=60, interval=0.05) == 2
            while not any(event["uuid"] == result.id for event in events):
                consuming.drain_events(timeout=60)
    note.apply_async([f"broadcast-{WORKER}"], queue="all")


def outage() -> None:
    """Publish before and during an outage. Each line of input starts the next phase."""
    note.delay("before")
    input()
    start = time.monotonic()
    try:
        note.delay("during")
    except OperationalError as error:
        limit = (app.conf.task_publish_retry_policy["max_retries"] + 1) * app.conf.broker_connection_timeout
        assert time.monotonic() - start < limit
        record("failed", error)
    input()
    note.apply_async(["after"], retry_policy={"max_retries": 100})
