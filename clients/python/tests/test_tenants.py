"""A tenant that a call cannot use is rejected."""

import contextlib
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from holdfast_mq import Call, Holdfast, Job, Middleware, Queue, TenantInfo, _tenant, errors
from holdfast_mq._workflow._children import Children
from holdfast_mq.testing import TestClient


class TenantOfChildren(Middleware):
    def enqueue(self, call: Call[Any]) -> contextlib.AbstractContextManager[None]:
        if call.task.name == "child":
            call.headers["Holdfast-Tenant"] = "acme"
        return contextlib.nullcontext()


def declare_parent(queue: Queue, tenant_of_children: str | None) -> Any:
    @queue.task("child", tenant=tenant_of_children)
    def child(job: Job) -> str | None:
        return job.tenant

    def parent(job: Job) -> list[str | None]:
        return job.map("children", [child.call(), child.call()])

    return queue.workflow("parent")(parent)


@pytest.mark.parametrize("by_middleware", [False, True])
def test_a_parent_without_its_childrens_tenant_dies_at_once(memory: TestClient, by_middleware: bool) -> None:
    queue = Holdfast(middleware=[TenantOfChildren()] * by_middleware).queue("Q")
    handle = declare_parent(queue, None if by_middleware else "acme").enqueue()
    with pytest.raises(errors.PermanentError, match="tenant 'acme'"):
        memory.drain()
    assert handle.info().state == "dead"


def test_a_child_of_another_tenant_is_rejected_also_after_a_redrive(queue: Queue, memory: TestClient) -> None:
    parent = declare_parent(queue, "acme")
    handle = parent.using(tenant="globex").enqueue()
    for _ in range(2):
        with pytest.raises(errors.PermanentError, match="tenant 'acme', but its parent has 'globex'"):
            memory.drain()
        assert not list(queue.jobs(task="child", state="done"))
        handle.redrive()
    handle.cancel()
    handle = parent.using(tenant="acme").enqueue()
    memory.drain()
    assert handle.result() == ["acme", "acme"]


def test_a_map_that_has_begun_gives_its_children_the_parents_tenant(
    queue: Queue, memory: TestClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*_: object) -> None:
        raise errors.PermanentError("the map is saved as starting")

    handle = declare_parent(queue, None).using(tenant="globex").enqueue()
    with monkeypatch.context() as patch, pytest.raises(errors.PermanentError):
        patch.setattr(Children, "enqueue", fail)
        memory.drain()
    declare_parent(queue, "acme")
    handle.redrive()
    memory.drain()
    assert handle.result() == ["globex", "globex"]


@pytest.mark.parametrize(
    ("call", "name"), [("purge", "tenant"), ("purge", "task"), ("purge", "state"), ("redrive", "task"), ("jobs", "tenant")]
)
def test_a_filter_that_is_none_is_rejected(queue: Queue, call: str, name: str) -> None:
    handle = queue.task("t", tenant="acme")(lambda: None).enqueue()
    with pytest.raises(errors.InvalidError, match=rf"{call}\({name}=None\)"):
        list(getattr(queue, call)(**{name: None}))
    assert handle.info().state == "ready"
    assert queue.purge() == 1


def test_an_erase_names_the_jobs_whose_handlers_do_not_stop(
    queue: Queue, memory: TestClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    tenant, seconds = queue.tenant("acme"), iter([0, 59.9, 60])
    monkeypatch.setattr(_tenant, "time", SimpleNamespace(monotonic=lambda: next(seconds)))
    monkeypatch.setattr(tenant, "_info", AsyncMock(return_value=TenantInfo(running=1)))

    @queue.task("stuck", tenant="acme")
    def stuck() -> None:
        with pytest.raises(errors.RejectedError, match="among the jobs 1 still run"):
            tenant.erase()

    stuck.enqueue()
    memory.drain()
    assert not list(seconds) and queue.tenant("acme").info().paused
