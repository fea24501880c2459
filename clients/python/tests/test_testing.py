"""The test client. The shared suite compares it with the server."""

import asyncio
from datetime import UTC, datetime, timedelta

import pytest

from holdfast_mq import Holdfast, Job, PermanentError, Queue, RetryAfter
from holdfast_mq._testing._memory_cron import parse_pattern
from holdfast_mq.errors import InvalidError, RejectedError
from holdfast_mq.testing import TestClient


def test_numeric_progress_a_negative_sleep_a_bare_restart_and_a_discarded_result() -> None:
    rounds: list[None] = []

    @Holdfast().queue("Q").workflow("w", discard_result=True)
    def flow(job: Job) -> TestClient:
        job.set_progress(42)
        job.sleep("late", timedelta(seconds=-5))
        rounds.append(None)
        return job.restart() if len(rounds) == 1 else test

    with TestClient() as test:
        handle = flow.enqueue()
        test.advance(0)
        assert [handle.result(), handle.info().progress, len(rounds)] == [None, "42", 2]


def test_the_backoff_doubles_and_only_the_last_error_is_raised() -> None:
    @Holdfast().queue("Q").task("t", backoff="1m", max_attempts=3)
    def broken(job: Job) -> None:
        raise ValueError(job.attempt)

    with TestClient() as test:
        broken.enqueue()
        test.advance(179)
        with pytest.raises(ValueError, match="3"):
            test.advance(1)


def test_late_firings_run_after_the_job_that_has_failed() -> None:
    client, times = Holdfast(), []

    @client.queue("Q").task("t", cron="@daily")
    def bill(job: Job) -> None:
        times.append(job.scheduled_at)
        if len(times) == 1:
            raise RetryAfter("300h")

    with TestClient(client) as test:
        test.advance("14d")
    assert [(at - times[0]).days for at in times] == [0, *range(11), 13]


def test_the_cron_of_a_task_is_checked_and_fires_only_in_advance() -> None:
    client, runs = Holdfast(), []
    client.queue("Q").task("t", cron="@daily")(lambda: runs.append(1))
    with TestClient(client) as test:
        test.drain()
        test.advance("3d")
        assert len(runs) == 3
        client.queue("Q").task("u", cron="0 25 * * *")(lambda: None)
        with pytest.raises(RejectedError, match="bad hour"):
            test.drain()


def test_a_pattern_follows_its_zone() -> None:
    pattern, time = parse_pattern("30 8 * * mon,fri", "Europe/Berlin"), datetime(2030, 3, 29, tzinfo=UTC)
    for expected in ("03-29 07:30", "04-01 06:30", "04-05 06:30"):
        time = pattern(time) or time
        assert f"{time:%m-%d %H:%M}" == expected


def test_a_handle_redrives_only_its_job(queue: Queue, memory: TestClient) -> None:
    charged, in_stock = [], False

    @queue.workflow("ship")
    def ship(job: Job, number: int) -> int:
        job.step("charge", charged.append, number)
        if not in_stock:
            raise PermanentError("no stock")
        return number

    first, second, third = [ship.using(unique=str(number)).enqueue(number) for number in (1, 2, 3)]
    with pytest.raises(RejectedError, match="job 1 of Q is ready, not dead"):
        first.redrive()
    for _ in range(3):
        with pytest.raises(PermanentError):
            memory.drain()
    in_stock = True
    asyncio.run(second.aredrive())
    memory.drain()
    assert (first.info().state, second.result(), charged) == ("dead", 2, [1, 2, 3])

    ship.using(unique="3").enqueue(3)
    with pytest.raises(RejectedError, match="not redriven: another job has its ID or unique name"):
        third.redrive()
    queue.purge(state="dead")
    with pytest.raises(RejectedError, match="has no dead letter"):
        first.redrive()


def test_an_option_that_selects_no_behaviour_is_rejected() -> None:
    queue = Holdfast().queue("Q")
    queue.task("t")(lambda: None)
    with TestClient(strict=True):
        for call, message in [
            (lambda: TestClient(strict=False), "remove strict=False"),
            (lambda: RetryAfter(1, hold="queue", uses_attempt=False), "uses_attempt can only be True"),
            (lambda: queue.worker(kill_subprocesses=False), "kill_subprocesses is not an option"),
            (lambda: queue.configure(large_results=False), "large_results is not a setting"),
        ]:
            with pytest.raises(InvalidError, match=message):
                call()


def test_a_job_of_another_service_gets_the_options_of_its_task() -> None:
    queue, runs = Holdfast().queue("Q"), []

    @queue.task("charge", max_attempts=2, backoff="1h", priority=7)
    def charge(job: Job) -> None:
        runs.append(job.max_attempts)
        raise ValueError("declined")

    @queue.declare("charge")
    def remote() -> None: ...

    with TestClient() as test:
        handle = remote.enqueue()
        test.advance("59m")
        assert [runs, handle.info().priority] == [[2], 7]
        with pytest.raises(ValueError, match="declined"):
            test.drain()
        assert runs == [2, 2]
