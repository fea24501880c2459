"""The shared suite has the effects of holds. These are the cases that only this library has."""

import contextlib
import pickle
from datetime import UTC, datetime, timedelta

import pytest

from holdfast_mq import Holdfast, Job, RetryAfter, StepFailedError
from holdfast_mq._codec._changes import Guard
from holdfast_mq._workflow._calls import Step
from holdfast_mq._workflow._fields import ErrorFields
from holdfast_mq._workflow._journal import Entry
from holdfast_mq._workflow._retries import delay_of, held_wait
from holdfast_mq._workflow._rules import _failed_try
from holdfast_mq.errors import InvalidError
from holdfast_mq.testing import TestClient


def test_a_hold_needs_a_valid_scope() -> None:
    with pytest.raises(InvalidError, match='"tenant", "limit" or "queue", not True'):
        RetryAfter(1, hold=True)  # type: ignore[arg-type]


GROUP = ExceptionGroup("tasks", [ValueError(), RetryAfter(60, hold="queue")])


@pytest.mark.parametrize("error", [pickle.loads(pickle.dumps(RetryAfter(60, hold="queue"))), GROUP])
def test_a_hold_from_a_process_pool_or_a_task_group_counts(error: Exception) -> None:
    calls = []

    @Holdfast().queue("Q").task("sync")
    def sync(number: int) -> None:
        calls.append(number)
        raise error

    with TestClient() as jobs:
        sync.enqueue(1)
        sync.enqueue(2)
        jobs.advance(59)
        assert len(calls) == 1
        jobs.advance(1)
        assert len(calls) == 2


@pytest.mark.parametrize(("seconds_ago", "delay"), [(1, 1), (61, None)])
def test_a_date_that_has_just_passed_causes_no_backoff(seconds_ago: int, delay: int | None) -> None:
    date = datetime.now(UTC) - timedelta(seconds=seconds_ago)
    for value in (date, date.strftime("%a, %d %b %Y %H:%M:%S GMT")):
        assert delay_of(RetryAfter(value, hold="queue")) == delay


@pytest.mark.parametrize("pattern", [None, "%a, %d %b %Y %H:%M:%S GMT", "%a %b %d %H:%M:%S %Y"])
def test_a_hold_lasts_until_a_datetime_or_an_http_date(pattern: str | None) -> None:
    calls, until = [], datetime.now(UTC) + timedelta(hours=1)

    @Holdfast().queue("Q").task("sync", max_attempts=1)
    def sync() -> None:
        calls.append(1)
        raise RetryAfter(until.strftime(pattern) if pattern else until, hold="queue")

    with TestClient() as jobs:
        sync.enqueue()
        jobs.advance("50m")
        assert len(calls) == 1
        jobs.advance("10m")
        assert len(calls) == 2


@pytest.mark.parametrize(("other", "state"), [(RetryAfter(1, hold="tenant"), "delayed"), (ValueError(), "dead")])
def test_a_task_group_uses_no_attempt_only_if_none_of_its_errors_does(other: Exception, state: str) -> None:
    group = ExceptionGroup("tasks", [other, RetryAfter(None, hold="queue")])

    @Holdfast().queue("Q").task("sync", max_attempts=1)
    def sync() -> None:
        raise group

    with TestClient() as jobs:
        job = sync.enqueue()
        with contextlib.suppress(ExceptionGroup):
            jobs.advance(0.5)
        assert job.info().state == state


@pytest.mark.parametrize("in_step", [False, True])
@pytest.mark.parametrize(("delay", "attempts", "alive", "calls"), [("1h", 2, "71h", 73), ("2d", 4, "143h", 4)])
def test_holds_end_after_three_days_and_as_many_as_attempts(
    in_step: bool, delay: str, attempts: int, alive: str, calls: int
) -> None:
    made = []

    def call() -> None:
        made.append(1)
        raise RetryAfter(delay, "HTTP 429", hold="queue")

    @Holdfast().queue("Q").workflow("sync", max_attempts=attempts)
    def sync(job: Job) -> None:
        return job.step("call", call) if in_step else call()

    with TestClient() as jobs:
        job = sync.enqueue()
        jobs.advance(alive)
        assert job.info().state == "delayed" and "HTTP 429" in job.info().errors[-1]
        with pytest.raises(StepFailedError if in_step else RetryAfter):
            jobs.advance("1h")
        assert (job.info().state, len(made)) == ("dead", calls)


def test_three_days_of_short_holds_fit_into_a_journal() -> None:
    previous, now = Entry({}), 0
    step, fields = Step("call", int, Guard()), ErrorFields(Holdfast()._field_options, "", lambda *_: None)
    while previous.state != "failed":
        previous = _failed_try(step, RetryAfter(1, hold="queue"), previous, {"attempts": 30, "base": 1, "max": 1}, fields)
        previous.time = now
        now += previous.head.get("ms", 0)
    assert previous.head["held"] < 1000 and 72 <= now / 3_600_000 < 73


def test_a_hold_without_a_delay_backs_off() -> None:
    made = []

    @Holdfast().queue("Q").task("sync", max_attempts=1)
    def sync() -> None:
        made.append(1)
        raise RetryAfter(None, hold="queue")

    with TestClient() as jobs:
        sync.enqueue()
        jobs.advance(100)
        assert len(made) == 7


@pytest.mark.parametrize("in_step", [False, True])
def test_the_wait_doubles_with_each_hold_up_to_five_minutes(in_step: bool) -> None:
    calls = []

    def call() -> None:
        calls.append(1)
        raise RetryAfter(60, hold="queue")

    @Holdfast().queue("Q").workflow("sync")
    def sync(job: Job) -> None:
        job.step("call", call) if in_step else call()

    with TestClient() as jobs:
        sync.enqueue()
        jobs.advance(479)  # the waits are 1, 1 to 2, 2 to 4, 4 to 5, and 5 minutes
        assert len(calls) == 4
        jobs.advance(241)
        assert len(calls) == 5


def test_steps_that_were_held_together_return_apart() -> None:
    waits = {held_wait(1000, 4) for _ in range(100)}
    assert 4000 <= min(waits) < max(waits) <= 8000
