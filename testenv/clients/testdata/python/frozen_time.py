"""Uses a server while time stands still and jumps, also during the library's import."""

from __future__ import annotations

import asyncio
from datetime import date, datetime, timedelta, timezone
from uuid import UUID

from freezegun import freeze_time

with freeze_time("2020-01-01") as clock:
    from holdfast_mq import Holdfast, Job, errors
    from holdfast_mq.testing import TestClient

    queue = Holdfast().queue("FROZEN")

    @queue.task("later")
    def later(job: Job, start: datetime, days: dict[UUID, timedelta], data: bytes) -> tuple[date, bytes, int]:
        clock.tick(timedelta(days=1))
        job.check(wait=0.2)
        return (start + days[UUID(int=1)]).date(), data, job.attempt

    @queue.workflow("naps")
    async def naps(job: Job) -> None:
        await asyncio.gather(job.asleep("short", "1h"), job.asleep("long", "2h"))

    with TestClient() as memory:
        napping = naps.enqueue()
        memory.drain()
        assert napping.info().state == "done"

    handle = later.enqueue(datetime.now(timezone.utc), {UUID(int=1): timedelta(days=2)}, b"\xff")
    with queue.worker():
        assert handle.result() == (date(2020, 1, 3), b"\xff", 1)
        # The worker does not take the jump for a freeze of its process.
        handle = later.enqueue(datetime.now(timezone.utc), {UUID(int=1): timedelta()}, b"")
        assert handle.result() == (date(2020, 1, 2), b"", 1)
    try:
        Holdfast(request_timeout=0.05, js_domain="missing").queue("FROZEN").handle(seq=1).info()
    except errors.UnconfirmedError:
        pass
    else:
        raise AssertionError("the request should time out")
