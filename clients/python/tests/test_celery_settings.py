from types import SimpleNamespace
from typing import Any

import kombu.pools
import pytest
from celery import Celery
from celery.exceptions import ImproperlyConfigured
from kombu.exceptions import OperationalError

from holdfast_mq._transport._producer import Outgoing, Stored
from holdfast_mq.celery import _startup
from holdfast_mq.celery._backend import MIN_CHORD_TTL
from holdfast_mq.celery._broker import Link
from holdfast_mq.celery._jobs import Jobs
from holdfast_mq.errors import InvalidError, UnconfirmedError


@pytest.fixture
def stored(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The priorities of the jobs that were sent."""
    priorities = []

    def store(_link: Link, _prefix: str, _queue: str, job: Outgoing, _timeout: float) -> Stored:
        priorities.append(job.headers["Holdfast-Priority"])
        return Stored(len(priorities), duplicate=False)

    async def connect(*_: Any) -> None: ...

    monkeypatch.setattr(Link, "store", store)
    monkeypatch.setattr(Link, "connect", connect)
    kombu.pools.reset()  # a pooled connection would not declare its queue again
    return priorities


def new_app(**settings: Any) -> Any:
    return Celery(broker="holdfast://", set_as_current=False, changes=settings)


def start_worker(app: Any, concurrency: int = 1, prefetch_multiplier: int = 4) -> None:
    _startup.check_worker(SimpleNamespace(app=app, concurrency=concurrency, prefetch_multiplier=prefetch_multiplier))


@pytest.mark.parametrize(("order", "expected"), [(None, "0039"), ("rabbitmq", "0039"), ("redis", "9960")])
def test_the_order_of_priorities(
    order: str | None, expected: str, stored: list[str], caplog: pytest.LogCaptureFixture
) -> None:
    with kombu.Connection("holdfast://", transport_options={"priority_steps": [0, 3], "priority_order": order}) as broker:
        for priority in (None, 0, 3, 9):
            broker.Producer().publish({}, routing_key="celery", priority=priority)
    assert "".join(stored) == expected and ("priority_order" in caplog.text) == (order is None)


def test_an_unknown_order_is_an_error() -> None:
    with pytest.raises(ImproperlyConfigured, match='"redis"'):
        kombu.Connection("holdfast://", transport_options={"priority_order": "reverse"}).create_transport()


@pytest.mark.parametrize("maximum", [None, 10, 255])
@pytest.mark.parametrize("priority", [-1, 4.5, 10, 200])
def test_a_priority_that_jobs_lack_is_rejected(priority: float, maximum: int | None, stored: list[str]) -> None:
    app = new_app(task_queue_max_priority=maximum)
    app.send_task("ship", priority=9)
    with pytest.raises(InvalidError, match=f"0 to 9, not {priority}"):
        app.send_task("ship", priority=priority)
    assert stored == ["9"]


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ({"task_queue_max_priority": 9}, "379"),
        ({"task_queue_max_priority": 5}, "355"),
        ({"task_queues": [kombu.Queue("celery", max_priority=5)]}, "355"),
        ({"task_queues": [kombu.Queue("celery", queue_arguments={"x-max-priority": 5})]}, "355"),
        ({"broker_transport_options": {"priority_order": "redis"}}, "620"),
    ],
)
def test_priorities_merge_as_on_the_other_brokers(settings: dict[str, Any], expected: str, stored: list[str]) -> None:
    app = new_app(task_default_priority=200, **settings)
    start_worker(app)
    for priority in (3, 7, 200):
        app.send_task("ship", priority=priority)
    assert "".join(stored) == expected


@pytest.mark.parametrize(
    ("settings", "cause"),
    [
        ({"task_default_priority": 10}, "task_default_priority: .* not 10"),
        ({"task_routes": {"mail.*": {"priority": 10}}}, "task_routes: .* not 10"),
        ({"task_annotations": {"celery.chain": {"priority": 10}}}, "the task celery.chain: .* not 10"),
        ({"beat_schedule": {"tick": {"options": {"priority": 10}}}}, "tick of beat_schedule: .* not 10"),
        ({"task_queues": [kombu.Queue("eu.mail"), kombu.Queue("EU_mail")]}, "would share the job queue EU_MAIL"),
    ],
)
def test_a_worker_rejects_settings_that_would_lose_their_meaning(settings: dict[str, Any], cause: str) -> None:
    with pytest.raises(SystemExit, match=cause):
        start_worker(new_app(**settings))


def test_a_producer_rejects_two_names_of_one_job_queue() -> None:
    link = Link(_startup.connection_settings(kombu.Connection("holdfast://")))
    link.producer("eu.mail")
    with pytest.raises(InvalidError, match="would share the job queue EU_MAIL"):
        link.producer("eu_mail")


@pytest.mark.usefixtures("stored")
def test_a_revoke_does_not_outwait_an_outage(monkeypatch: pytest.MonkeyPatch) -> None:
    async def broadcast(*_: Any) -> None: ...

    async def find(*_: Any) -> None:
        raise UnconfirmedError("the queue has no leader")

    monkeypatch.setattr(Link, "broadcast", broadcast)
    monkeypatch.setattr(Jobs, "find", find)
    with pytest.raises(OperationalError, match="may not be cancelled: the queue has no leader"):
        new_app().control.revoke("any")


def test_an_unlimited_prefetch_must_fill_the_pool() -> None:
    start_worker(new_app(), concurrency=1000, prefetch_multiplier=0)
    start_worker(new_app(), concurrency=1001, prefetch_multiplier=1)
    with pytest.raises(SystemExit, match="at most 1000 tasks"):
        start_worker(new_app(), concurrency=1001, prefetch_multiplier=0)


@pytest.mark.parametrize(("setting", "expected"), [(None, MIN_CHORD_TTL), (60, 60), (0, 0)])
def test_the_expiry_of_chords(setting: int | None, expected: int) -> None:
    assert new_app(result_backend="holdfast://", result_chord_expires=setting).backend._chord("group")._ttl == expected


@pytest.mark.parametrize("name", ["result_expires", "result_failure_expires", "result_chord_expires"])
def test_a_negative_expiry_is_rejected(name: str) -> None:
    with pytest.raises(ImproperlyConfigured, match=f"{name} is negative"):
        new_app(result_backend="holdfast://", **{name: -1}).AsyncResult("any")
