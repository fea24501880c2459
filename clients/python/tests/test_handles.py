"""A number in `handle` is a sequence, and must not be mistaken for the ID of another job."""

import random
from collections.abc import Callable
from typing import Any

import pytest

from holdfast_mq import Holdfast, Job, Queue, errors
from holdfast_mq._runtime import _io
from holdfast_mq._transport import _sequences
from holdfast_mq.testing import TestClient


def test_a_number_that_names_two_jobs_is_rejected(queue: Queue) -> None:
    task = queue.task("order")(lambda: None)
    task.using(id="2").enqueue()
    task.using(id="other").enqueue()
    with pytest.raises(errors.InvalidError, match="2 is ambiguous"):
        task.handle(2).cancel()
    assert task.handle(seq=2).info().id == "other"


@pytest.mark.parametrize("source", ["handle", "explicit handle", "info", "list", "enqueued", "job", "error", "failure"])
def test_a_returned_sequence_is_a_plain_and_unambiguous_integer(source: str, memory: TestClient, queue: Queue) -> None:
    seen: dict[str, Any] = {}

    def fail(job: Job) -> None:
        if source == "job":
            seen[source] = job.seq
        raise errors.PermanentError

    def clean_up(job: Job) -> None:
        seen["failure"] = job.failure and job.failure.seq

    queue.declare("other", id="2")(lambda: None).enqueue()
    task = queue.task("fail", id="wanted", on_failure=queue.task("clean")(clean_up) if source == "failure" else None)(fail)
    handle = task.enqueue()

    def run() -> Any:
        with pytest.raises(errors.PermanentError):
            memory.drain()
        memory.drain()
        with pytest.raises(errors.JobDeadError) as caught:
            handle.result()
        return seen.get(source, caught.value.seq)

    sources: dict[str, Callable[[], Any]] = {
        "handle": lambda: handle.seq,
        "explicit handle": lambda: task.handle(seq=2).seq,
        "info": lambda: handle.info().seq,
        "list": lambda: next(queue.jobs(task=task)).seq,
        "enqueued": lambda: memory.enqueued(task)[0].seq,
    }
    seq = sources.get(source, run)()
    assert type(seq) is int and queue.handle(seq).info().id == "wanted"


def test_each_test_client_has_its_own_sequences() -> None:
    task = Holdfast().queue("Q").task("order")(lambda: None)
    with TestClient():
        assert [task.enqueue().seq, task.enqueue().seq] == [1, 2]
    with TestClient(), pytest.raises(errors.InvalidError, match="ambiguous"):
        task.using(id="2").enqueue()
        task.enqueue()
        task.handle(2).cancel()


def test_sequences_are_kept_in_bounded_ranges(monkeypatch: pytest.MonkeyPatch) -> None:
    rng, sequences, added = random.Random(1), _sequences.Sequences(), set[int]()
    for _ in range(150):
        added.add(sequences.add(rng.randrange(1, 100)))
        assert {seq for seq in range(101) if seq in sequences} == added
        assert len(sequences._bounds) == 2 * sum(seq - 1 not in added for seq in added)
    monkeypatch.setattr(_sequences, "MAX_RANGES", 50)
    for seq in range(200, 1000, 2):
        assert sequences.add(seq) in sequences and seq + 1 not in sequences and len(sequences._bounds) <= 100


def test_a_known_sequence_that_is_also_an_id_gets_a_warning(queue: Queue, memory: TestClient, caplog: Any) -> None:
    task = queue.task("t")(lambda: None)
    first, second = (task.using(id=id).enqueue().seq for id in ("2", "7"))
    _io.warn_once.cache_clear()
    assert queue.handle(first).info().id == "2" and queue.handle(seq=second).info().id == "7" and not caplog.text
    assert queue.handle(2).info().id == "7" and "is read as a sequence" in caplog.text
