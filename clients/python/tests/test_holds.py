"""The shared suite has the effects of holds. These are the cases that only this library has."""

import contextlib
import pickle
from datetime import datetime, timedelta, timezone

import pytest

from holdfast_mq import Holdfast, RetryAfter
from holdfast_mq.errors import InvalidError
from holdfast_mq.testing import TestClient


def test_a_hold_needs_a_valid_scope() -> None:
    with pytest.raises(InvalidError, match='"tenant" or "queue", not True'):
        RetryAfter(1, hold=True)  # type: ignore[arg-type]


class ExceptionGroup(Exception):  # Python 3.10 lacks it
    exceptions = ValueError(), RetryAfter(60, hold="queue")


@pytest.mark.parametrize("error", [pickle.loads(pickle.dumps(RetryAfter(60, hold="queue"))), ExceptionGroup()])
def test_a_hold_from_a_process_pool_or_a_task_group_counts(error: Exception) -> None:
    calls = []

    @Holdfast().queue("Q").task("sync")
    def sync(number: int) -> None:
        calls.append(number)
        raise error

    with TestClient(strict=True) as jobs:
        sync.enqueue(1)
        sync.enqueue(2)
        jobs.advance(59)
        assert len(calls) == 1
        jobs.advance(1)
        assert len(calls) == 2


@pytest.mark.parametrize("pattern", [None, "%a, %d %b %Y %H:%M:%S GMT", "%a %b %d %H:%M:%S %Y"])
def test_a_hold_lasts_until_a_datetime_or_an_http_date(pattern: str | None) -> None:
    calls, until = [], datetime.now(timezone.utc) + timedelta(hours=1)

    @Holdfast().queue("Q").task("sync", max_attempts=1)
    def sync() -> None:
        calls.append(1)
        raise RetryAfter(until.strftime(pattern) if pattern else until, hold="queue", uses_attempt=False)

    with TestClient(strict=True) as jobs:
        sync.enqueue()
        jobs.advance("50m")
        assert len(calls) == 1
        jobs.advance("10m")
        assert len(calls) == 2


@pytest.mark.parametrize(("other", "state"), [(RetryAfter(1, uses_attempt=False), "delayed"), (ValueError(), "dead")])
def test_a_task_group_uses_no_attempt_only_if_none_of_its_errors_does(other: Exception, state: str) -> None:
    group = ExceptionGroup()
    group.exceptions = other, RetryAfter(None, hold="queue", uses_attempt=False)

    @Holdfast().queue("Q").task("sync", max_attempts=1)
    def sync() -> None:
        raise group

    with TestClient(strict=True) as jobs:
        job = sync.enqueue()
        with contextlib.suppress(ExceptionGroup):
            jobs.advance(0.5)
        assert job.info().state == state
