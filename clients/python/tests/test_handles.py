"""A handle reaches only the job that its caller means."""

from collections.abc import Callable
from decimal import Decimal
from typing import Any

import pytest

from holdfast_mq import Handle, Queue, errors
from holdfast_mq.testing import TestClient


@pytest.mark.parametrize("number", [2, 2.0, Decimal(2)])
def test_a_bare_number_is_rejected(queue: Queue, number: Any) -> None:
    task = queue.task("order")(lambda: None)
    assert [task.using(id=id).enqueue().seq for id in ("2", "other")] == [1, 2]
    for owner in (queue, task):
        with pytest.raises(errors.InvalidError, match=r"handle\(id=2.*handle\(seq=2"):
            owner.handle(number)
        assert [h.info().seq for h in (owner.handle(id=2), owner.handle("2"), owner.handle(seq=2))] == [1, 1, 2]
    with pytest.raises(errors.InvalidError, match="name one job"):
        queue.handle(id=1, seq=1)


USES: list[Callable[[Handle[Any]], object]] = [
    Handle.info,
    Handle.cancel,
    Handle.result,
    Handle.run_now,
    Handle.redrive,
    lambda handle: handle.signal("go"),
    lambda handle: handle.send("chat", 1),
    lambda handle: list(handle.follow()),
]


@pytest.mark.parametrize("tenant", ["acme", None, ""])
def test_the_job_of_another_tenant_is_unknown(queue: Queue, tenant: str | None) -> None:
    task = queue.task("order")(lambda: None)
    job = task.using(tenant="bolt", delay="1h").enqueue()
    handles = [owner.handle(seq=job.seq, tenant=tenant) for owner in (queue, task)]
    for handle in [*handles, task.using(tenant=tenant).handle(seq=job.seq)]:
        for use in USES:
            with pytest.raises(errors.UnknownJobError) as caught:
                use(handle)
            assert "bolt" not in str(caught.value)
        handle.erase()
    assert job.info().state == "delayed"


@pytest.mark.parametrize("tenant", ["acme", None])
def test_a_sequence_reaches_the_jobs_of_its_tenant(queue: Queue, memory: TestClient, tenant: str | None) -> None:
    task = queue.task("order")(lambda: 7)
    own, other = (task.using(tenant=name).enqueue() for name in (tenant, "bolt"))
    memory.drain()
    handle = task.handle(seq=own.seq, tenant=tenant)
    assert handle.result() == queue.handle(seq=other.seq).result() == 7
    handle.seq = other.seq
    with pytest.raises(errors.UnknownJobError):
        handle.result()
