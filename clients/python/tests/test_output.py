import asyncio
import base64
import contextvars
import json
import logging
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from workflow_harness import Harness

from holdfast_mq import Handle, Holdfast, HoldfastError, Job, JobLogHandler, Queue, Transcript, current_job
from holdfast_mq._supervisor._supervisor import configure_logging
from holdfast_mq._transport import _output_buffer
from holdfast_mq._transport._output_buffer import OutputBuffer
from holdfast_mq._worker._output import _key
from holdfast_mq.errors import InvalidError
from holdfast_mq.testing import TestClient


@pytest.fixture(params=[False, True], ids=["async", "blocking"])
def flow(request: pytest.FixtureRequest, queue: Queue, memory: TestClient) -> Harness:
    return Harness(queue, memory, blocking=request.param)


def read(handle: Handle[Any], **options: Any) -> Transcript:
    transcript = Transcript()
    for event in handle.follow(**options):
        transcript.add(event)
    return transcript


def test_failed_tries_and_replays_repeat_no_value(flow: Harness) -> None:
    async def handler(job: Job) -> None:
        def answer() -> None:
            job.emit("token", len(flow.effects))
            job.log("asking", "warn")
            flow.do("ask", 2, OSError)

        job.emit("status", "busy")
        job.emit("status", "busy")
        await job.astep("answer", answer)
        await job.asleep("nap", "1h")
        job.emit("status", "busy")

    handle = flow.deploy(handler).enqueue()
    flow.drain_through(OSError)
    transcript = read(handle)
    assert (transcript.values("token"), transcript.values("status")) == ([2], ["busy"] * 3)
    assert [(line.level, line.step) for line in read(handle, topics=["log"]).lines] == [("warn", "answer")] * 3
    assert transcript.ended and not transcript.incomplete
    events = list(handle.follow())
    for i, event in enumerate(events[:-1]):
        assert list(handle.follow(after=event.position)) == events[i + 1 :]


def test_a_replay_logs_nothing_and_a_restart_emits_again(flow: Harness) -> None:
    async def handler(job: Job, again: bool = True) -> None:
        job.log("before")
        await job.asleep("nap", "1h")
        job.log("after")
        job.emit("status", "rested")
        if again:
            await job.arestart(False)

    assert [line.value for line in read(flow.run(handler)).lines] == ["before", "after", "rested"] * 2


def test_an_inner_step_keeps_its_values(queue: Queue, memory: TestClient) -> None:
    flow, contexts = Harness(queue, memory), []

    async def handler(job: Job) -> None:
        async def outer() -> None:
            await job.astep("inner", asyncio.to_thread, job.emit, "token", "inner ")
            job.emit("token", "outer")
            contexts.append(contextvars.copy_context())
            flow.do("outer", 1, OSError)

        await job.astep("outer", outer)
        contexts[-1].run(job.emit, "token", "from a try that has ended")

    assert read(flow.run(handler)).text("token") == "inner outer"


def test_a_value_without_the_context_gets_a_warning(flow: Harness, caplog: pytest.LogCaptureFixture) -> None:
    async def handler(job: Job) -> None:
        await job.astep("answer", contextvars.Context().run, job.emit, "token", "text")

    assert read(flow.run(handler)).text("token") == "text" and "copy_context" in caplog.text


def test_a_large_backlog_precedes_the_save_and_the_outcome(flow: Harness) -> None:
    async def handler(job: Job) -> str:
        def export() -> None:
            for i in range(12):
                job.emit("row", [i, "é" * 30_000])

        await job.astep("export", export)
        export()
        return "x" * 65_000

    transcript = read(flow.run(handler))
    assert [row[0] for row in transcript.values("row")] == [*range(12)] * 2
    assert not transcript.incomplete and _output_buffer._process.size == 0


def test_bad_values_and_bad_names_become_gaps(flow: Harness, caplog: pytest.LogCaptureFixture) -> None:
    async def handler(job: Job) -> int:
        for topic in ("", "a b", "log", "é" * 128):
            job.emit(topic, 1)
        for value in (object(), "x" * 65_535, "x" * 65_534):
            job.emit("value", value)
        job.log("\0" * 100_000)
        flow.do(job)
        return 1

    handle = flow.run(handler)
    flow.effects[0].log("after the end")
    assert [event.kind for event in handle.follow()] == ["gap"] * 6 + ["line", "line", "end"]
    assert handle.result() == 1 and read(handle).incomplete and read(handle).text("log").endswith("\0…")
    assert "topic" in caplog.messages[0] and "not JSON" in caplog.messages[1] and "64 KiB" in caplog.messages[2]
    for options in ({"after": "1"}, {"after": -1}, {"topics": "token"}, {"topics": []}):
        with pytest.raises(InvalidError):
            handle.follow(**options)


def test_a_waiting_job_shows_its_lines_and_a_cancel_ends_them(flow: Harness, caplog: pytest.LogCaptureFixture) -> None:
    async def handler(job: Job) -> None:
        job.emit("question", 1)
        job.emit("question", 2)
        await job.await_for("answer")

    flow.server.stores_output = False
    handle = flow.run(handler)
    assert len(caplog.messages) == 1 and "has no history" in caplog.text
    events = handle.follow()
    assert [next(events).value, next(events).value] == [1, 2]
    with pytest.raises(HoldfastError, match="has not ended"):
        next(events)
    handle.cancel()
    first, *lines, last = handle.follow(after=99)
    assert first.reset and len(lines) == 2 and (last.state, last.incomplete) == ("cancelled", True)


def test_a_cancel_keeps_the_values_of_the_last_try() -> None:
    with TestClient() as client:
        queue = Holdfast().queue("Q")

        @queue.workflow("flow")
        def flow(job: Job) -> None:
            def answer() -> None:
                job.emit("token", "Hel")
                queue.handle(seq=job.seq).cancel()
                job.check()

            job.step("answer", answer)

        handle = flow.enqueue()
        client.drain()
        assert (handle.info().state, [line.value for line in read(handle).lines]) == ("cancelled", ["Hel"])


def test_the_logging_handler_finds_its_job(flow: Harness) -> None:
    logger = logging.Logger("app")
    logger.addHandler(JobLogHandler())

    async def handler(job: Job) -> None:
        flow.do(current_job())
        logger.debug("row %d", 1)
        logger.critical("broken", exc_info=OSError("disk"))

    handle = flow.run(handler)
    logger.info("outside a job")
    assert [(it.level, it.value) for it in read(handle).lines] == [("debug", "row 1"), ("error", "broken\nOSError: disk")]
    assert flow.effects[0].seq == handle.seq and current_job() is None


def test_the_logging_handler_follows_a_step_into_a_pool(queue: Queue, memory: TestClient) -> None:
    logger = logging.Logger("app")
    logger.addHandler(JobLogHandler())

    def handler(job: Job, text: str) -> None:
        pool.submit(job.step, "work", lambda: logger.info(text)).result()
        pool.submit(logger.info, "of no job").result()

    task = queue.workflow("t")(handler)
    with ThreadPoolExecutor(1) as pool:
        for text in ("first", "second"):
            handle = task.enqueue(text)
            memory.drain()
            assert [(line.step, line.value) for line in read(handle).lines] == [("work", text)]


def test_logging_never_fails_a_job(flow: Harness, caplog: pytest.LogCaptureFixture) -> None:
    class Row:
        def __str__(self) -> str:
            raise OSError("detached")

    async def handler(job: Job) -> None:
        log: Any = job.log
        log("x", "WARNING")
        log("x", logging.CRITICAL)
        log("x", {"id": 7})
        log("x", "y", 1, order=7)
        log(Row(), None)
        log("\udc80")

    *lines, _ = [f"{line.level} {line.value}" for line in read(flow.run(handler)).lines]
    assert lines == ["warn x", "error x", "info x {'id': 7}", "info x y 1 order=7", "info <unprintable Row>"]
    assert len(caplog.messages) == 1 and "not a level" in caplog.text


def test_the_logging_handler_does_not_silence_the_worker(capsys: pytest.CaptureFixture[str]) -> None:
    level = logging.root.level
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(logging.root, "handlers", [JobLogHandler()])
        logging.getLogger("app").error("in a script")
        configure_logging()
        logging.getLogger("app").error("in the command")
    logging.root.setLevel(level)
    first, second = capsys.readouterr().err.splitlines()
    assert first == "in a script" and second.endswith("app: in the command")


def test_a_full_buffer_keeps_voids_sent_lines_and_the_newest() -> None:
    async def scenario() -> list[Any]:
        stored: list[Any] = []
        began, answer = asyncio.Event(), asyncio.Event()

        async def send(header: bytes) -> bytes:
            reply = json.loads(base64.b64decode(header.split()[1]))
            assert reply["at"] == len(stored) and len(header) < 128 << 10
            stored.extend(line.get("type") or line["n"] for line in reply["lines"])
            began.set()
            await answer.wait()
            return b""

        buffer = OutputBuffer(asyncio.get_running_loop(), 128 << 10, send)
        buffer.add(b'{"n":"first"}')
        await began.wait()
        buffer.add(b'{"type":"void"}', droppable=False)
        for n in range(100):
            buffer.add(b'{"n":%d,"value":"%b"}' % (n, b"x" * 60_000))
        answer.set()
        await buffer.make_room(0)
        return stored

    assert asyncio.run(scenario()) == ["first", "void", "gap", *range(31, 100)]


def test_keys_are_those_of_the_protocol() -> None:
    assert _key("status", 1, b'"started"') == b"1r11xJK2GmAN"
