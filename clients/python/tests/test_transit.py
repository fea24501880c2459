"""Requests on a simulated link, in virtual time."""

import asyncio
import math
import selectors
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from holdfast_mq._transport._transit import NoReply, Request, Transit, Unavailable
from holdfast_mq._transport._window import Window


class Clock(selectors.SelectSelector):
    now = 0.0

    def select(self, timeout: float | None = None) -> list[Any]:
        assert timeout is not None and self.now < 3600
        self.now += timeout
        return []


class VirtualLoop(asyncio.SelectorEventLoop):
    def __init__(self) -> None:
        self.clock = Clock()
        super().__init__(self.clock)

    def time(self) -> float:
        return self.clock.now


class Link:
    rate, latency = 625_000.0, 0.02  # 5 Mbit/s
    frozen = False

    def __init__(self, loop: VirtualLoop) -> None:
        self.loop, self.window = loop, Window()
        self.given_up: asyncio.Future[float] = loop.create_future()
        self.transit = Transit(self.window, self._ping, self._give_up)
        self.pings, self._busy_until = 0, 0.0

    async def request(self, size: int, timeout: float = 2, answered: bool = True) -> None:
        request = Request("subject", size, timeout, self.loop.create_future())

        def answer() -> None:
            request.answer.set_result(None)
            self.transit.arrived(request)

        self.transit.written(request)
        self._send(size, answer if answered else None)
        await request.answer

    async def upload(self, left: int) -> None:
        while left > 0:
            await self.window.wait_for_room()
            left -= (size := min(self.window.message_size, 1 << 20, left))
            await self.request(size)

    def _ping(self) -> None:
        self.pings += 1
        self._send(6, self.transit.pong)

    def _send(self, size: int, answer: Callable[[], None] | None) -> None:
        self._busy_until = max(self._busy_until, self.loop.time()) + size / self.rate
        if answer and not self.frozen:
            self.loop.call_at(self._busy_until + self.latency, self._receive, answer)

    def _receive(self, answer: Callable[[], None]) -> None:
        self.transit.last_received = self.loop.time()
        answer()

    def _give_up(self, _: str) -> None:
        self.transit.close()
        self.given_up.set_result(self.loop.time())


def simulated(test: Callable[[Link], Awaitable[None]]) -> Callable[[], None]:
    def run() -> None:
        async def main() -> None:
            await test(Link(loop))

        loop = VirtualLoop()
        try:
            loop.run_until_complete(main())
        finally:
            loop.close()

    return run


@simulated
async def test_uploads_fill_a_slow_link_and_let_renewals_pass(link: Link) -> None:
    uploads = asyncio.gather(*(link.upload(500_000) for _ in range(20)))
    while not uploads.done():
        start = link.loop.time()
        await link.request(100)
        assert link.loop.time() - start < 1
    await uploads
    assert link.loop.time() < 1.1 * 10_000_000 / link.rate and not link.given_up.done()


@simulated
async def test_a_fast_link_gets_full_messages_and_no_pings(link: Link) -> None:
    link.rate, link.latency = 1e9, 0.001
    await link.upload(1 << 20)
    assert link.window.message_size >= 1 << 20
    await link.upload(1 << 30)
    assert link.pings == 0


@simulated
async def test_a_timeout_starts_at_the_arrival(link: Link) -> None:
    link.rate = 125_000
    with pytest.raises(NoReply):
        await link.request(1_000_000, answered=False)
    assert 8 + 2 < link.loop.time() < 10.5 and not link.given_up.done()


@simulated
async def test_an_answer_may_wait_behind_a_download(link: Link) -> None:
    link.latency = 30
    request = asyncio.ensure_future(link.request(100))
    while not request.done():
        link.transit.last_received = link.loop.time()
        await asyncio.sleep(0.5)
    await request
    assert not link.given_up.done()


@simulated
async def test_an_idle_frozen_link_is_given_up(link: Link) -> None:
    await asyncio.sleep(60)
    link.frozen = True
    assert 60 < await link.given_up < 69


@simulated
async def test_the_first_timeout_gives_up_a_frozen_link(link: Link) -> None:
    link.frozen = True
    with pytest.raises(Unavailable):
        await link.request(100)
    assert await link.given_up < 2.5


@simulated
async def test_a_short_timeout_does_not_give_up_the_link(link: Link) -> None:
    link.frozen = True
    with pytest.raises(NoReply):
        await link.request(100, timeout=0.5)
    assert link.loop.time() < 1 and not link.given_up.done()


@simulated
async def test_a_large_job_does_not_hide_a_frozen_link(link: Link) -> None:
    link.frozen = True
    with pytest.raises(Unavailable):
        await link.request(1 << 20)
    assert await link.given_up < 12 and link.transit.interrupted_upload


@simulated
async def test_a_large_job_passes_a_very_slow_link_at_its_second_try(link: Link) -> None:
    link.rate, link.transit.max_upload_time = 40_000, math.inf
    await link.request(1 << 20)
    assert not link.given_up.done()


@simulated
async def test_a_suspended_process_does_not_blame_the_link(link: Link) -> None:
    link.latency = 60.5
    request = asyncio.ensure_future(link.request(100))
    await asyncio.sleep(0.5)
    link.loop.clock.now += 59.5
    await request
    assert not link.given_up.done()
