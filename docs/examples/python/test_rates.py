import asyncio
from datetime import UTC, datetime
from unittest.mock import patch

import pytest
from holdfast_mq.testing import TestClient, TestNode

from rates import TooManyRequests, configure, crm, on_change, on_visit, plan, queue, score, sync


def test_five_jobs_start_at_once(holdfast_node: TestNode) -> None:
    configure()
    with queue.worker():
        jobs = [sync.using(tenant="acme").enqueue(contact) for contact in "abcde"]
        assert [job.result(timeout=30) for job in jobs] == [None] * 5
        assert [job.result(timeout=30) for job in [score.enqueue("ada"), score.enqueue("grace")]] == [3, 5]


def test_a_429_holds_only_its_tenant() -> None:
    with TestClient() as client, patch.object(crm, "update", side_effect=[TooManyRequests, None, None, None]):
        jobs = [sync.using(tenant=tenant).enqueue("ada") for tenant in ("acme", "acme", "other")]
        client.advance("59s")
        assert [job.info().held_by or job.info().state for job in jobs] == ["time", "hold", "done"]
        client.advance("1s")
        assert [job.info().attempts for job in jobs] == [1, 1, 1]


def test_changes_during_a_run_cause_one_more() -> None:
    changes = ["ada"] * 3

    def change_meanwhile(contact: str) -> None:
        while changes:
            on_change(changes.pop())

    with TestClient() as client, patch.object(crm, "update", side_effect=change_meanwhile) as update:
        on_change("ada")
        client.drain()
        assert update.call_count == 2


def test_repeats_in_a_window_are_dropped(holdfast: TestClient, capsys: pytest.CaptureFixture[str]) -> None:
    for minute, output in (0, "ada\n"), (9, ""), (10, "ada\n"):
        on_visit("ada", datetime(2030, 1, 1, 8, minute, tzinfo=UTC))
        holdfast.drain()
        assert capsys.readouterr().out == output


def test_a_job_gets_a_new_time_and_priority(holdfast: TestClient, capsys: pytest.CaptureFixture[str]) -> None:
    plan("bob", "1m", 4)
    plan("ada", "1h", 4)
    plan("ada", "1m", 9)
    holdfast.drain()
    assert capsys.readouterr().out == "ada\nbob\n"


def test_concurrent_jobs_share_a_call(capsys: pytest.CaptureFixture[str]) -> None:
    async def run() -> list[int]:
        return [*await asyncio.gather(score.function("ada"), score.function("grace")), await score.function("al")]

    assert asyncio.run(run()) == [3, 5, 2]
    assert capsys.readouterr().out == "ada grace\nal\n"
