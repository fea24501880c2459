"""The rules of the lease loop that take too long to test against a server. Each test supplies the time."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import pytest

from holdfast_mq._runtime import _io
from holdfast_mq._transport import _wire
from holdfast_mq._transport._connection import Connection, Settings
from holdfast_mq._transport._endpoint import Endpoint
from holdfast_mq._transport._lease import Cause, Lease
from holdfast_mq._transport._transit import NoReply
from holdfast_mq._worker._engine import _timeout, _UnknownJobs
from holdfast_mq._worker._leases import LeaseLoop, _until


class Scripted(Connection):
    reachable = True

    def __init__(self) -> None:
        super().__init__(Settings())
        self.sent: asyncio.Queue[list[bytes]] = asyncio.Queue()
        self.headers: list[bytes] = []
        self.answers: list[bytes] = []
        self.started: list[Lease] = []
        self.leases = LeaseLoop(Endpoint(self, "Q"), self.started.extend, lambda _: None, concurrency=1)

    async def request(self, subject: str, data: bytes, timeout: float, headers: Any = None) -> Any:
        assert subject == "$JS.ACK.Q.workers.many"
        self.headers += _wire.unpack(data)[1::3]
        self.sent.put_nowait(_wire.unpack(data)[2::3])
        return SimpleNamespace(headers=headers, data=_wire.pack(self.answers.pop(0) if self.answers else b""))

    async def ping(self, timeout: float) -> bool:
        return self.reachable

    def tick(self) -> None:
        with patch.object(self.leases._pulls, "tick"):
            self.leases._tick(time.monotonic())

    def deliver(self, headers: dict[str, str] | None = None) -> Lease:
        self.leases._deliver([("q.t", b"$JS.ACK.Q.workers.1.7.1.0.0", headers or {}, b"")])
        return self.started[-1]


def scripted(test: Callable[[Scripted], Awaitable[None]]) -> Callable[[], None]:
    return lambda: _io.submit(test(Scripted())).result(60)


@scripted
async def test_only_a_job_whose_handler_was_never_called_is_returned_as_unstarted(server: Scripted) -> None:
    lease = server.deliver()
    lease.start()
    server.deliver()  # finds no slot
    await server.sent.get()
    server.leases.finish(lease, b"+SNOOZE 0s")
    server.tick()
    await server.sent.get()
    assert server.headers == [b"X-Holdfast-Unstarted: true\r\n", b""]


@scripted
async def test_abandoned_handlers_free_their_slots_up_to_a_limit(server: Scripted) -> None:
    for count in range(1, 11):
        lease = server.deliver()
        assert len(server.started) == count and not server.leases.health.dead
        lease.timeout, lease.deadline = 3600, lease.received
        server.leases._enforce_timeouts(lease.deadline + 14, ack_wait=30)
        assert (lease.cause, lease.outcome) == (Cause.TIMEOUT, None)
        server.leases._enforce_timeouts(lease.deadline + 15, ack_wait=30)
        assert await server.sent.get() == [b"-NAK TimeoutError: the job timed out, and its handler did not stop within 15 s"]
        server.tick()
    assert all("abandoned" in cause for cause in server.leases.health) and server.leases.clogged
    server.deliver()
    assert await server.sent.get() == [b"+SNOOZE 0s"]
    server.leases.finish(lease, b"+ACK")
    server.tick()
    assert not server.leases.health.dead and server.deliver() is not lease
    assert lease.outcome != b"+ACK"


@scripted
async def test_an_abandoned_handler_keeps_an_awaited_lease_for_up_to_a_minute(server: Scripted) -> None:
    key, tenant = {"Holdfast-Key": "k"}, {"Holdfast-Tenant": "acme"}
    for headers, cause, returns, expected in [
        (key, Cause.TIMEOUT, False, b"-NAK"),
        (key, Cause.TIMEOUT, True, b"-NAK"),
        (key, Cause.CANCELLED, True, b"+ACK"),
        ({}, Cause.CANCELLED, True, b"+ACK"),
        (tenant, Cause.CANCELLED, False, b"-NAK"),
    ]:
        lease = server.deliver(headers)
        lease.timeout, lease.revoked, lease.cause = 3600, (0, cause), cause
        for now in (15, 74.9):
            server.leases._enforce_timeouts(now, ack_wait=30)
        assert lease.abandoned and lease.outcome is None and not server.leases.full
        server.leases._renew(lease.renewed + 5, every=5)
        assert await server.sent.get() == [b"+WPI"]
        if returns:
            server.leases.finish(lease, b"+ACK")
            server.leases.flush()
        else:
            server.leases._enforce_timeouts(75, ack_wait=30)
        [outcome] = await server.sent.get()
        assert outcome.startswith(expected) and (lease in server.leases._abandoned) is not returns
        await _until(lambda: not server.leases._held)
    server.leases.finish(lease, b"+ACK 1")  # the last job may have been purged
    server.leases.flush()
    assert await server.sent.get() == [b"+ACK 1"]


@scripted
async def test_an_outage_abandons_no_handler_and_a_late_success_counts(server: Scripted) -> None:
    lease = server.deliver()
    lease.timeout = 3600
    lease.stop(Cause.NOT_RENEWED)
    server.leases._enforce_timeouts(time.monotonic() + 600, ack_wait=30)
    assert not lease.abandoned
    server.leases._renewed((lease, 0), b"-ERR lease lost")
    server.leases._enforce_timeouts(time.monotonic() + 15, ack_wait=30)
    assert b"lease was lost, and its handler did not stop" in (await server.sent.get())[0]
    server.leases.finish(lease, b"+ACK 1")
    server.tick()
    assert await server.sent.get() == [b"+ACK 1"]


@scripted
async def test_an_outcome_is_repeated_and_corrected(server: Scripted) -> None:
    server.answers = [b"-ERR again", b"-ERR no history"]
    server.leases.finish(server.deliver(), b"+ACK 1")
    server.leases.wake()
    assert [await server.sent.get() for _ in range(3)] == [[b"+ACK 1"], [b"+ACK 1"], [b"+ACK"]]


@scripted
async def test_a_result_that_is_too_large_is_replaced_by_the_cause(server: Scripted) -> None:
    server.answers = [b"-ERR too large"]
    server.leases.finish(server.deliver(), b"+DONE {}\n123")
    server.leases.wake()
    await server.sent.get()
    assert (await server.sent.get())[0].startswith(b"+DONE {}\nnot stored: its 3 bytes are too large")
    assert server.headers == [b"", b"Holdfast-Result-Truncated: true\r\n"]


def test_unread_messages_are_logged_and_need_no_other_reply(caplog: pytest.LogCaptureFixture) -> None:
    @scripted
    async def finish(server: Scripted) -> None:
        assert server.leases._correct(server.deliver(), b'+UNREAD {"outcome":"done","topics":{"chat":2}}') is None

    finish()
    assert "job 7 of task t in queue Q has ended with unread messages (chat: 2)" in caplog.text


@scripted
async def test_a_lease_without_renewals_outlasts_an_election_but_not_a_partition(server: Scripted) -> None:
    for reachable, elapsed, cause in [(True, 14, None), (True, 16, Cause.NOT_RENEWED), (False, 2.5, Cause.NOT_RENEWED)]:
        lease = server.deliver()
        server.reachable = reachable
        server.leases._guard(lease.renewed + elapsed, ack_wait=3)
        await server.leases._pinging
        assert lease.cause is cause
        server.leases.finish(lease, b"+ACK")
        server.leases.flush()


@scripted
async def test_a_shutdown_says_what_it_waits_for(server: Scripted) -> None:
    lease = server.deliver()
    lease.on_stop = lambda: (server.leases.finish(lease, b"+SNOOZE 0s"), server.leases.wake())
    server.leases.stop(25)
    with (
        patch.object(server.leases, "_keep_time"),
        patch.object(_io.log, "info", side_effect=lambda *_: server.leases.stop(0)) as info,
    ):
        await server.leases.run()
    waiting, returning = (call.args[0] for call in info.call_args_list)
    assert "waiting up to" in waiting and "returning unfinished jobs" in returning


def test_a_timeout_in_an_unknown_spelling_is_left_to_the_server() -> None:
    assert _timeout("1d12h") == 36 * 3600
    assert _timeout("2 fortnights") == float("inf")


def test_an_unknown_argument_is_put_off_for_an_hour() -> None:
    unknown = _UnknownJobs()
    with patch("holdfast_mq._worker._engine.time") as clock:
        clock.monotonic.side_effect = [0, 3600, 3601]
        replies = [unknown.put_off("cc", "-NAK UnknownArgument") for _ in range(3)]
    assert replies == [b"+SNOOZE 15s", b"+SNOOZE 15s", b"-NAK UnknownArgument: cc"]


@scripted
async def test_the_page_of_a_journal_arrives_from_a_busy_server(server: Scripted) -> None:
    timeouts, answer = [], server.request

    async def request(subject: str, data: bytes, timeout: float, headers: Any = None) -> Any:
        timeouts.append(timeout)
        if timeout < 10:
            raise NoReply
        return await answer(subject, data, timeout, headers)

    server.answers = [b"+LINES\n"]
    with patch.object(server, "request", request):
        assert await server.leases.ask(server.deliver(), b"+READ 0") == b"+LINES\n"
    assert timeouts == [2, 4, 8, 16]
