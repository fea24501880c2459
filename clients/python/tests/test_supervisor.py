"""The supervisor's decisions, with imitated processes and virtual time."""

import math
import signal
from collections.abc import Iterator
from typing import Any
from unittest.mock import Mock, patch

import pytest

from holdfast_mq._supervisor._flags import Flags
from holdfast_mq._supervisor._launch import become_supervisor
from holdfast_mq._supervisor._link import FATAL, PAUSE, STOP_WHEN_IDLE, Status
from holdfast_mq._supervisor._supervisor import MAX_SUCCESSOR_WAIT, RETRY_TIME, Child, Supervisor

LIMIT = "has reached --max-jobs 20"


class Scripted(Supervisor):
    """Its children repeat their last status, unless they are `silent`."""

    def __init__(self, **flags: Any) -> None:
        super().__init__(Flags(**flags), [], {}, [])
        self._selector, self.silent = Mock(), set()
        self._decide()
        self.first = self._children[0]
        self.report(self.first)

    @property
    def newest(self) -> Child:
        return self._children[-1]

    def report(self, child: Child, **status: Any) -> None:
        self._update(child, Status(**status))
        self._decide()

    def advance(self, seconds: float) -> None:
        for _ in range(int(seconds)):
            self._now += 1
            for child in self._children:
                if child.started and child not in self.silent:
                    self._update(child, child.status)
            self._decide()

    def exit(self, child: Child, code: int) -> None:
        self._children.remove(child)
        self._handle_exit(child, code)
        self._decide()


def orders(child: Child) -> list[object]:
    return [call.args[0] for call in child.link.send.call_args_list]


@pytest.fixture(autouse=True)
def imitated_processes() -> Iterator[None]:
    with (
        patch("subprocess.Popen", lambda *_, **__: Mock(pid=7)),
        patch("holdfast_mq._supervisor._supervisor.Link", lambda end: end.close() or Mock()),
    ):
        yield


def test_a_faulty_process_works_until_its_successor_is_ready() -> None:
    supervisor = Scripted()
    supervisor.report(supervisor.first, abandoned=True)
    supervisor.report(supervisor.newest, unready="no connection")
    supervisor.advance(60)
    assert (orders(supervisor.first), supervisor._unready, len(supervisor._children)) == ([PAUSE], None, 2)
    supervisor.report(supervisor.newest)
    assert orders(supervisor.first) == [PAUSE, math.inf]


@pytest.mark.parametrize("burst", [False, True])
def test_a_successor_that_cannot_start_follows_as_soon_as_its_predecessor_is_idle(burst: bool) -> None:
    supervisor = Scripted(burst=burst)
    supervisor.report(supervisor.first, abandoned=True)
    for _ in range(5):
        supervisor.advance(10)
        supervisor.exit(supervisor.newest, FATAL)
    assert (orders(supervisor.first), supervisor._unready) == ([PAUSE, STOP_WHEN_IDLE], None)
    supervisor.report(supervisor.first, drained=True, unready="the worker is stopping")
    supervisor.exit(supervisor.first, 0)
    assert len(supervisor._children) == 1 and supervisor._grace is None


def test_a_successor_that_hangs_in_its_start_is_awaited_for_a_stated_time() -> None:
    supervisor = Scripted()
    supervisor.report(supervisor.first, abandoned=True)
    supervisor.advance(MAX_SUCCESSOR_WAIT)
    assert orders(supervisor.first) == [PAUSE, STOP_WHEN_IDLE]
    supervisor.advance(1)
    assert orders(supervisor.first) == [PAUSE, STOP_WHEN_IDLE, math.inf]


@pytest.mark.parametrize("max_draining", [None, 2])
def test_readiness_fails_while_long_jobs_leave_no_room_for_a_successor(max_draining: int | None) -> None:
    supervisor = Scripted(max_jobs=20, max_draining=max_draining)
    for _ in range(2):
        supervisor.report(supervisor.newest, limit=LIMIT)
        supervisor.advance(2)
        assert supervisor._unready is None
    supervisor.advance(5)
    if not max_draining:
        assert LIMIT in supervisor._unready and "raise --max-draining" in supervisor._unready
        assert len(supervisor._children) == 2
        supervisor.exit(supervisor.first, 0)
    supervisor.report(supervisor.newest)
    assert (supervisor._unready, len(supervisor._active())) == (None, 1)


def test_a_process_past_its_limit_is_merely_busy_only_if_all_of_its_queues_are() -> None:
    supervisor = Scripted(max_jobs=20)
    supervisor.report(supervisor.first, limit=LIMIT, full=True, busy=True)
    supervisor.advance(60)
    assert (supervisor._unready, supervisor._children) == (None, [supervisor.first])
    supervisor.report(supervisor.first, limit=LIMIT, full=True)
    supervisor.advance(5)
    assert "the others get no jobs" in supervisor._unready


@pytest.mark.parametrize("starting", [False, True])
@pytest.mark.parametrize(
    ("last_status", "unseen", "delayed", "wait"),
    [
        ({}, 30, True, RETRY_TIME),
        ({}, 30, False, 0),
        ({}, 60, True, 0),
        ({"ack_wait": 60}, 60, True, RETRY_TIME),
        ({"idle": (0, 0)}, 30, True, 0),
    ],
)
def test_burst_awaits_the_retry_of_a_lease_that_no_process_has_seen(
    starting: bool, last_status: dict[str, Any], unseen: int, delayed: bool, wait: float
) -> None:
    """A process reads the queue's counts only when it is idle, so a lease can expire during its start or its jobs."""
    supervisor = Scripted(burst=True)
    supervisor.report(supervisor.first, **last_status)
    supervisor.exit(supervisor.first, -signal.SIGKILL)
    supervisor.advance(1)
    if not starting:
        supervisor.report(supervisor.newest)
    supervisor.advance(unseen - 1)
    supervisor.report(supervisor.newest, idle=(0, 1), has_delayed_jobs=delayed)
    waited = 0
    while supervisor._grace is None and waited < 60:
        supervisor.advance(1)
        waited += 1
    assert waited == wait


def test_the_status_of_a_newer_process_is_readable() -> None:
    assert Status.read({"drained": True, "a_later_field": 1}) == Status(drained=True)


def test_a_signal_stops_the_command_only_if_the_command_got_it() -> None:
    supervisor = Scripted()
    supervisor.report(supervisor.first, signal=signal.SIGHUP, drained=True)
    supervisor.exit(supervisor.first, 0)
    supervisor.advance(1)
    supervisor.report(supervisor.newest)
    assert supervisor._unready is None
    supervisor._forward(signal.SIGHUP, None)
    supervisor.report(supervisor.newest, signal=signal.SIGHUP)
    assert (orders(supervisor.newest), supervisor._code) == ([25], 0)


def test_a_signal_that_the_application_handles_may_hit_a_starting_successor() -> None:
    supervisor = Scripted()
    supervisor.report(supervisor.first, abandoned=True)
    supervisor._forward(signal.SIGUSR1, None)
    supervisor.exit(supervisor.newest, -signal.SIGUSR1)
    assert supervisor._grace is None


def test_a_drained_process_gets_the_whole_grace_for_its_threads() -> None:
    supervisor = Scripted(grace=300)
    supervisor._stop()
    supervisor.report(supervisor.first, drained=True)
    assert [supervisor.first.is_overdue(now, 300) for now in (300, 311)] == [False, True]


def test_a_frozen_process_gets_a_successor() -> None:
    supervisor = Scripted()
    supervisor.silent.add(supervisor.first)
    supervisor.advance(40)
    assert len(supervisor._children) == 2


def test_a_command_that_has_worked_outlasts_a_failed_start() -> None:
    supervisor = Scripted()
    supervisor.exit(supervisor.first, -signal.SIGKILL)
    supervisor.advance(1)
    supervisor.exit(supervisor.newest, FATAL)
    supervisor.advance(1)
    assert (supervisor._code, len(supervisor._active())) == (0, 1)


@pytest.mark.parametrize("processes", [1, 4])
def test_type_notify_keeps_the_supervisor(processes: int, caplog: pytest.LogCaptureFixture) -> None:
    with (
        patch.dict("os.environ", NOTIFY_SOCKET="@unused"),
        patch.multiple("holdfast_mq._supervisor._launch", supervise=Mock(), configure_logging=Mock()),
        patch("holdfast_mq._supervisor._launch._is_wrapped", return_value=False),
        pytest.raises(SystemExit),
    ):
        become_supervisor(Flags(processes=processes), [], has_loaded_application=False)
    assert "NotifyAccess=all" in caplog.text
