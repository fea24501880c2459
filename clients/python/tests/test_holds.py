"""The shared suite has the effects of holds. These are the cases that only this library has."""

import pickle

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
