"""Labels and limits on the test client. The shared suite runs them on a server."""

import json
from typing import Any
from urllib.parse import parse_qs, urlsplit

import pytest

from holdfast_mq import Job, LimitInfo, LinkSigner, PermanentError, Queue, RetryAfter
from holdfast_mq.errors import InvalidError, RejectedError
from holdfast_mq.testing import TestClient

ORDER = {"order": "17"}


def labels(job: Job) -> dict[str, str]:
    return dict(job.labels)


@pytest.mark.parametrize(
    "invalid",
    [dict.fromkeys("abcde", "x"), {"": "x"}, {"a" * 33: "x"}, {"a b": "x"}, {"a\n": "x"}, ["a"]]
    + [{"a": value} for value in ("", "é" * 128, "x\ny", "\x85", "\ud800", 17, None)],
)
def test_invalid_labels_are_rejected(queue: Queue, invalid: Any) -> None:
    with pytest.raises(InvalidError, match="label"):
        queue.task("t")(labels).using(labels=invalid)
    with pytest.raises(InvalidError, match="label"):
        queue.cancel(labels=invalid)


def test_labels_add_to_those_of_the_task_and_the_parent(queue: Queue, memory: TestClient) -> None:
    longest = {"n" * 32: ' "é' + "x" * 251}
    child = queue.task("child", labels={"kind": "page"})(labels)

    @queue.workflow("parent", labels=longest)
    def parent(job: Job, more: dict[str, str]) -> list[dict[str, str]]:
        return job.map("children", [child.using(labels=more).call()])

    fits = parent.using(labels=ORDER).enqueue({"order": "18", "site": "a"})
    memory.drain()
    assert fits.info().labels == longest | ORDER
    assert fits.result() == [longest | {"order": "18", "kind": "page", "site": "a"}]
    parent.using(labels=ORDER).enqueue({"site": "a", "depth": "1"})
    with pytest.raises(PermanentError, match="5 labels"):
        memory.drain()


def test_a_failure_job_and_a_redrive_keep_the_labels(queue: Queue, memory: TestClient) -> None:
    @queue.task("fail", on_failure=queue.task("undo")(labels))
    def fail() -> None:
        raise PermanentError("no")

    for own in (ORDER, None):
        fail.using(tenant="acme", labels=own).enqueue()
        with pytest.raises(PermanentError):
            memory.drain()
    memory.drain()
    assert [job.task for job in queue.jobs(state="done", labels=ORDER)] == ["undo"]
    assert queue.counts(labels=ORDER).dead == 1
    with pytest.raises(InvalidError, match="all_tenants"):
        queue.redrive(labels=ORDER)
    assert queue.tenant("acme").redrive(labels=ORDER).redriven == 1
    assert [job.labels for job in queue.jobs()] == [ORDER]


def test_a_cancel_by_label_needs_a_tenant_and_spares_its_caller(queue: Queue, memory: TestClient) -> None:
    @queue.task("stop", tenant="acme", labels=ORDER)
    def stop() -> int:
        return queue.cancel(tenant="acme", labels=ORDER)

    later = queue.task("later", delay="forever", labels=ORDER)(labels)
    own, other = later.using(tenant="acme").enqueue(), later.using(tenant="globex").enqueue()
    mistakes: list[Any] = [{"labels": ORDER}, {"labels": {}}, {"labels": None}, {"all_tenants": True}]
    for mistake in mistakes:
        with pytest.raises(InvalidError):
            queue.cancel(**mistake)
    caller = stop.enqueue()
    memory.drain()
    assert (caller.result(), own.info().state, other.info().state) == (1, "cancelled", "delayed")
    assert queue.purge(labels=ORDER, all_tenants=True) == 1


def test_a_schedule_a_row_and_a_link_carry_labels(queue: Queue, memory: TestClient) -> None:
    task = queue.task("t", labels=ORDER)(labels)
    queue.schedule("hourly", "@every 1h", task.call())
    memory.advance("90m")
    assert [job.labels for job in queue.jobs(state="done")] == [ORDER]
    assert json.loads(task.call().outbox_row()["headers"]) == {"Holdfast-Labels": '{"order":"17"}'}
    signer = LinkSigner("https://jobs.example.com", "s" * 32)
    links = [signer.sign_task(task, "1h"), signer.sign_task(task, "1h", labels={"order": "18"})]
    assert [parse_qs(urlsplit(link).query)["labels"] for link in links] == [['{"order":"17"}'], ['{"order":"18"}']]


def test_a_limit_is_stored_and_checked(queue: Queue) -> None:
    sites, slow = queue.limit("sites"), queue.limit("sites", "example.com")
    sites.configure(tasks=[queue.task("fetch")(labels)], by="site", max_running=3, rate="10/s")
    sites.configure(rate=None)
    slow.configure(max_running="unlimited")
    slow.pause()
    assert sites.info() == LimitInfo(tasks=["fetch"], by="site", max_running=3)
    assert slow.info() == LimitInfo(tasks=["fetch"], by="site", max_running="unlimited", paused=True)
    mistakes: list[Any] = [{"tasks": "fetch"}, {"tasks": []}, {"by": "a b"}, {"max_running": 0}, {"weight": 1}]
    for mistake in mistakes:
        with pytest.raises(InvalidError):
            sites.configure(**mistake)
    with pytest.raises(InvalidError, match="not a setting of a value"):
        slow.configure(by="host")
    with pytest.raises(InvalidError):
        queue.limit("sites", None)  # type: ignore[arg-type]
    with pytest.raises(RejectedError, match="at most one"):
        queue.limit("other").configure(tasks=["fetch"])
    sites.remove()
    with pytest.raises(RejectedError, match="no limit sites"):
        sites.info()


@pytest.mark.parametrize(("tasks", "state"), [(["busy"], "done"), (["unrelated"], "ready")])
def test_the_hold_of_a_limit_is_the_tenants_without_one(
    queue: Queue, memory: TestClient, tasks: list[str], state: str
) -> None:
    @queue.task("busy")
    def busy() -> None:
        raise RetryAfter("10m", hold="limit")

    queue.limit("sites").configure(tasks=tasks)
    busy.enqueue()
    memory.advance("1s")
    other = queue.task("other")(labels).enqueue()
    memory.advance("1s")
    assert other.info().state == state
