"""The limits of values, and the cache of journals."""

import asyncio
from typing import Any

import pytest
from workflow_harness import Harness

from holdfast_mq import Job, PermanentError, Queue
from holdfast_mq._runtime import _io
from holdfast_mq._transport._lease import Lease
from holdfast_mq._workflow import _cache
from holdfast_mq.errors import RejectedError, ResultLostError
from holdfast_mq.testing import TestClient

MIB = 1 << 20


def text(json_bytes: int) -> str:
    return "x" * (json_bytes - 2)


@pytest.fixture
def h(queue: Queue, memory: TestClient) -> Harness:
    return Harness(queue, memory)


@pytest.mark.parametrize("as_task", [False, True])
def test_a_result_holds_4_mib(h: Harness, as_task: bool, caplog: pytest.LogCaptureFixture) -> None:
    task = h.deploy(lambda size: text(h.do(size)), as_task=as_task)
    full, large = task.enqueue(4 * MIB), task.enqueue(4 * MIB + 1)
    h.client.drain()
    assert len(full.result()) == 4 * MIB - 2
    with pytest.raises(ResultLostError, match="4194305 bytes are too large"):
        large.result()
    assert (len(h.effects), caplog.text.count("too large")) == (2, 1)


def test_a_restart_holds_4_mib(h: Harness) -> None:
    def flow(job: Job, value: str = "") -> None:
        job.restart(text(4 * MIB))

    with pytest.raises(PermanentError, match="4 MiB"):
        h.run(flow)


def test_a_rejected_batch_loses_only_the_value_that_is_too_large(h: Harness) -> None:
    async def flow(job: Job) -> None:
        await asyncio.gather(job.astep("a", h.do, "small"), job.astep("b", h.do, "large"), job.astep("c", h.do, "tiny"))

    h.intercept = lambda body: b"-ERR too large: a lower limit" if b'\t"large"' in body else None
    handle = h.deploy(flow).enqueue()
    h.drain_through(ResultLostError)
    assert b'"count":3' in h.replies[0]
    assert (handle.info().steps["a"], handle.info().steps["c"]) == ("small", "tiny")
    handle.redrive()
    h.drain_through(ResultLostError)
    assert h.effects == ["small", "large", "tiny"]


def test_a_full_journal_names_its_limit(h: Harness) -> None:
    with pytest.raises(ResultLostError, match=r"'step-7' ran.*32 MiB"):
        h.run(lambda job: [job.step(f"step-{i}", text, 4 * MIB) for i in range(8)])


def test_the_test_client_has_the_total_limits(h: Harness) -> None:
    handle = h.deploy(lambda job: None).enqueue()
    assert handle.signal("a", text(4 * MIB)) and handle.signal("b", text(MIB // 4))
    with pytest.raises(RejectedError, match=r"4\.25 MiB"):
        handle.signal("c", 1)
    assert all(handle.send("chat", text(size * MIB)) for size in (4, 4, 4, 4, 1))
    with pytest.raises(RejectedError, match="17 MiB"):
        handle.send("chat", 1)


def test_a_large_message_of_the_wrong_type_is_quarantined(h: Harness) -> None:
    handle = h.deploy(lambda job: job.receive("number", "chat", type=int)).enqueue()
    handle.send("chat", text(4 * MIB))
    handle.send("chat", 7)
    h.client.drain()
    assert handle.result() == 7


def test_the_bytes_read_per_turn_do_not_grow(h: Harness) -> None:
    bytes_read: list[int] = []
    ask = h.server.ask

    async def counting(lease: Lease, body: bytes, headers: bytes = b"") -> bytes:
        answer = await ask(lease, body, headers)
        bytes_read[-1] += len(answer) if body.startswith(b"+READ") else 0
        return answer

    def flow(job: Job) -> bool:
        bytes_read.append(0)
        values = []
        for turn in range(40):
            values.append(job.step(f"model-{turn}", lambda turn=turn: f"{turn} {text(20_000)}"))
            job.sleep(f"tool-{turn}", 1)
        return values == [f"{turn} {text(20_000)}" for turn in range(40)]

    vars(h.server)["ask"] = counting
    assert h.run(flow).result()
    assert len(bytes_read) == 41
    assert all(20_000 < size < 21_000 for size in bytes_read[:-1])  # each run reads before its handler starts


def test_a_cached_journal_of_another_round_is_not_used(h: Harness) -> None:
    def flow(job: Job) -> str:
        value = job.step("load", lambda: "old" + text(20_000))
        job.sleep("first", 1)
        job.wait_for("end")
        return value[:3]

    handle = h.run(flow)
    journal = h.server.jobs[0].journal
    journal.lines = [b"9" + line.replace(b"old", b"new") for line in journal.lines]
    handle.signal("end")
    h.client.drain()
    assert handle.result() == "new"


def lines(size: int) -> _cache.Lines:
    return _cache.Lines([b"\n"], 1, size)


def test_the_cache_holds_128_mib_of_journals_above_16_kib() -> None:
    async def kept(sizes: list[int]) -> list[int]:
        cache = _cache.Cache()
        for key, size in enumerate(sizes):
            cache.put(key, lines(size))
        return [key for key in range(len(sizes)) if cache.take(key)]

    assert _io.call(kept([16 << 10, (16 << 10) + 1])) == [1]
    assert _io.call(kept([64 * MIB, 64 * MIB])) == [0, 1]
    assert _io.call(kept([64 * MIB, 64 * MIB + 1])) == [1]


def test_a_cached_journal_expires(monkeypatch: pytest.MonkeyPatch) -> None:
    async def expire() -> Any:
        cache = _cache.Cache()
        cache.put("job", lines(MIB))
        before = cache.size
        await asyncio.sleep(0.002)
        return before, cache.size, cache.take("job")

    monkeypatch.setattr(_cache, "LIFETIME", 0.001)
    assert _io.call(expire()) == (MIB, 0, None)
