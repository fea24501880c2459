"""Leasing ahead, against a scripted connection. The shared suite kills and blocks such workers."""

import asyncio
import json
import time
from collections.abc import Awaitable, Callable
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

from holdfast_mq._runtime import _clock, _io
from holdfast_mq._transport import _wire
from holdfast_mq._transport._connection import Connection, Settings
from holdfast_mq._transport._endpoint import Endpoint
from holdfast_mq._transport._lease import Lease
from holdfast_mq._worker._ahead import MAX_BYTES, Lookahead
from holdfast_mq._worker._leases import UNSTARTED, LeaseLoop

SLOTS = 2
ROUND_TRIP = 1 / 32


class Scripted(Connection):
    """The clock of the worker and of its loop moves only in `advance` and in round trips."""

    connected = True

    def __init__(self, *, wanted: bool) -> None:
        super().__init__(Settings())
        self.now, self.jobs = time.monotonic(), 0
        self.pulls: dict[str, dict[str, Any]] = {}
        self.running: list[Lease] = []
        self.started: list[int] = []
        self.returned: list[bytes] = []
        self.leases = LeaseLoop(Endpoint(self, "Q"), self.start, print, concurrency=SLOTS, lease_ahead=wanted)

    async def ready(self, timeout: float) -> None:
        pass

    def new_inbox(self) -> str:
        return "inbox"

    async def subscribe(self, subject: str, receive: Any) -> Any:
        self.receive = receive

    async def publish(self, subject: str, data: bytes, reply: str = "") -> None:
        self.pulls[reply] = json.loads(data)

    async def request(self, subject: str, data: bytes, timeout: float, headers: Any = None) -> Any:
        if not subject.endswith(".many"):
            return SimpleNamespace(data=b"{}")
        self.now += ROUND_TRIP
        fields = _wire.unpack(data)
        self.returned += [fields[i] for i in range(0, len(fields), 3) if fields[i + 1 : i + 3] == [UNSTARTED, b"+SNOOZE 0s"]]
        return SimpleNamespace(headers=headers, data=_wire.pack(*[b""] * (len(fields) // 3)))

    def start(self, leases: list[Lease]) -> None:
        self.running += leases
        self.started += [lease.seq for lease in leases]
        assert len(self.running) <= SLOTS

    def asked(self) -> tuple[int, int]:
        """Return the jobs that the open pulls ask for, ordinarily and ahead."""
        ahead = sum(pull["batch"] for pull in self.pulls.values() if pull.get("holdfast_ahead"))
        return sum(pull["batch"] for pull in self.pulls.values()) - ahead, ahead

    async def advance(self, seconds: float = 0) -> None:
        self.now += seconds
        for _ in range(10):
            await asyncio.sleep(0)

    async def serve(self) -> None:
        assert 0 in self.asked()
        for inbox in list(self.pulls):
            data = b""
            for _ in range(self.pulls.pop(inbox)["batch"]):
                self.jobs += 1
                data += _wire.pack(b"q.t", b"$JS.ACK.Q.workers.1.%d.1.0.1000" % self.jobs, b"", b"")
            await self.receive(SimpleNamespace(subject=inbox, reply="", headers=None, data=data))
        await self.advance()

    async def finish_all(self) -> None:
        while self.running:
            self.now += 1e-4
            self.leases.finish(self.running.pop(0), b"+ACK")
            self.leases.flush()
        await self.advance()


Test = Callable[[Scripted], Awaitable[None]]


def warmed_up(test: Test, *, wanted: bool = True) -> Callable[[], None]:
    async def run() -> None:
        server = Scripted(wanted=wanted)
        with patch.object(_clock, "monotonic", lambda: server.now):
            worker = _io.spawn(server.leases.run())
            await server.advance()
            for _ in range(30):
                await server.serve()
                await server.finish_all()
            try:
                await test(server)
            finally:
                worker.cancel()

    return lambda: _io.submit(run()).result(60)


@warmed_up
async def test_quick_jobs_are_leased_ahead_and_start_in_order(server: Scripted) -> None:
    ordinary, ahead = server.asked()
    assert ordinary == 0 and SLOTS < ahead <= 9 * SLOTS
    assert server.started == list(range(1, server.jobs + 1)) and not server.returned


def test_the_worker_must_allow_it() -> None:
    async def check(server: Scripted) -> None:
        assert server.asked() == (SLOTS, 0)

    warmed_up(check, wanted=False)()


@warmed_up
async def test_waiting_jobs_go_back_when_handlers_become_slow(server: Scripted) -> None:
    await server.serve()
    assert not server.leases.idle
    await server.advance(3 * ROUND_TRIP)
    assert not server.returned
    await server.advance(ROUND_TRIP)
    assert len(server.returned) == server.jobs - len(server.started) > 0


@warmed_up
async def test_no_job_starts_after_a_stall(server: Scripted) -> None:
    await server.serve()
    started = len(server.started)
    server.now += 60
    await server.finish_all()
    assert (len(server.started), len(server.returned)) == (started, server.jobs - started)


@warmed_up
async def test_a_delivery_that_has_taken_half_a_lease_goes_back(server: Scripted) -> None:
    for pull in server.leases._pulls._open.values():
        pull.sent -= 15
    started = len(server.started)
    await server.serve()
    assert (len(server.started), len(server.returned)) == (started, server.jobs - started)


def test_no_job_of_a_pull_from_before_a_freeze_starts() -> None:
    async def check(server: Scripted) -> None:
        await server.serve()
        running = server.running[0]
        server.leases.finish(server.running.pop(), b"+ACK")
        server.leases.flush()
        await server.advance()
        started = len(server.started)
        assert server.leases.may_start(running)
        server.now += 16
        assert not server.leases.may_start(running)
        await server.serve()
        assert (len(server.started), len(server.returned)) == (started, 1)
        assert not server.leases.may_start(running)
        for _ in range(2):  # the first pull may have been sent just before the tick that has noticed the freeze
            await server.advance(0.1)
            await server.serve()
        assert len(server.started) == started + 1

    warmed_up(check, wanted=False)()


@warmed_up
async def test_waiting_jobs_go_back_at_once_on_a_stop(server: Scripted) -> None:
    await server.serve()
    server.leases.stop(60)
    await server.advance()
    assert len(server.returned) == server.jobs - len(server.started) > 0


@warmed_up
async def test_waiting_jobs_go_back_at_once_on_a_hold(server: Scripted) -> None:
    await server.serve()
    await server.leases.ask(server.running[0], b"+WPI", b"X-Holdfast-Hold: queue 1s\r\n")
    await server.advance()
    assert len(server.returned) == server.jobs - len(server.started) > 0


@warmed_up
async def test_pulls_are_ordinary_once_the_server_has_declined(server: Scripted) -> None:
    for inbox in list(server.pulls):
        del server.pulls[inbox]
        status = {"Status": "404", "Description": "No Messages"}
        await server.receive(SimpleNamespace(subject=inbox, reply="", headers=status, data=b""))
    await server.advance()
    assert server.asked() == (SLOTS, 0) and not server.leases.health.unready


def test_the_extra_slots_have_bounds() -> None:
    def extra(slot_time: float = 1e-4, backlog: int = 1000, job_size: int = 100, age: float = 0) -> int:
        ahead = Lookahead(print)
        ahead.note_run(slot_time)
        ahead.note_round_trip(ROUND_TRIP)
        with patch.object(_clock, "monotonic", lambda: age):
            ahead.note_delivery(Lease(("q.t", b"$JS.ACK.Q.workers.1.1.1.0.%d" % backlog, {}, b""), 0), job_size)
            return ahead.extra_slots(10)

    assert [extra(), extra(ROUND_TRIP / 2), extra(ROUND_TRIP / 1.9)] == [80, 10, 0]
    assert [extra(backlog=90), extra(backlog=89), extra(age=1), extra(age=1.1)] == [80, 0, 80, 0]
    assert [extra(job_size=MAX_BYTES // 8), extra(job_size=MAX_BYTES + 1)] == [8, 0]
