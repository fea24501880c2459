"""Common mistakes get a message that names the cause or the remedy."""

from dataclasses import dataclass
from typing import Any

import pytest

from holdfast_mq import Handle, HoldfastError, Queue, errors
from holdfast_mq._cli import find_queues
from holdfast_mq.testing import TestClient


def answer_with(monkeypatch: pytest.MonkeyPatch, *replies: dict[str, Any]) -> None:
    remaining = list(replies)

    async def request(*_: object, **__: object) -> dict[str, Any]:
        return {"seq": 1, "subject": "q.t"} | remaining.pop(0)

    monkeypatch.setattr(Handle, "_request", request)


@pytest.mark.parametrize(
    ("info", "message"),
    [
        ({"state": "running"}, "job 1 of Q has not ended; it is running$"),
        ({"state": "ready", "held_by": "no_consumer"}, "no worker takes it"),
        ({"state": "blocked", "held_by": "key"}, "held by: key"),
        ({"state": "delayed", "held_by": "signal", "waiting_for_signal": "paid"}, "the signal 'paid'"),
        ({"state": "delayed", "held_by": "time", "due": "noon"}, "until noon, .* no task for q.t"),
        ({"state": "delayed", "held_by": "time", "due": "noon", "sleeping": True}, "until noon$"),
        ({"state": "delayed", "held_by": "time", "errors": [{"text": "KeyError: 1\nstack"}]}, "error was KeyError: 1$"),
    ],
)
def test_a_timeout_says_why(queue: Queue, monkeypatch: pytest.MonkeyPatch, info: dict[str, Any], message: str) -> None:
    answer_with(monkeypatch, info)
    with pytest.raises(TimeoutError, match=message):
        queue.handle(seq=1).result(timeout=0)


def test_a_wait_without_a_worker_warns_once(
    queue: Queue, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    idle = {"state": "ready", "held_by": "no_worker"}
    answer_with(monkeypatch, idle, idle, {"state": "done", "result": "Nw=="})
    assert queue.handle(seq=1).result() == 7
    assert caplog.text.count("no worker takes it") == 1


@pytest.mark.parametrize("option", ["id", "key", "unique", "tenant"])
def test_a_name_is_not_a_flag(queue: Queue, option: str) -> None:
    with pytest.raises(errors.InvalidError, match=f"{option}: expected a name"):
        queue.task("t")(lambda: None).using(**{option: True})


def test_an_option_among_the_arguments(queue: Queue) -> None:
    task = queue.task("t")(lambda key: None)
    with pytest.raises(errors.InvalidError, match=r"using\(priority=\.\.\.\)"):
        task.enqueue(key=1, priority="high")


def test_a_stack_starts_at_the_handler(queue: Queue, memory: TestClient) -> None:
    @dataclass(frozen=True)
    class FrozenError(Exception):
        pass

    @queue.task("t")
    def fail() -> None:
        raise FrozenError

    handle = fail.enqueue()
    with pytest.raises(FrozenError):
        memory.drain()
    assert handle.info().errors[0].splitlines()[2].endswith("in fail")


@pytest.mark.parametrize(("target", "message"), [("string.py", "leave out .py"), ("string:queue", "no variable queue")])
def test_a_mistyped_target(target: str, message: str) -> None:
    with pytest.raises(HoldfastError, match=message):
        find_queues(target)
