"""Finds out when workers with --burst have run out of jobs."""

import asyncio
from collections.abc import Iterable

from .._runtime import _clock as time
from .._transport._connection import Unavailable
from .._transport._endpoint import parse_reply
from .._worker._engine import Engine
from ..errors import HoldfastError, UnconfirmedError

POLL_TIME = 0.2
QUIET_TIME = 0.5

Span = tuple[float, float]


class IdleWatch:
    """Polls the counts of a worker's consumer. An empty pull would not tell an empty queue from a rate limit."""

    def __init__(self, engine: Engine) -> None:
        self.idle: Span | None = None
        """The first and the last time at which the worker had no job, and none was ready for it."""
        self.running_elsewhere = False
        self.has_delayed_jobs = False
        self._engine = engine

    async def run(self) -> None:
        engine, leases = self._engine, self._engine.leases
        answered, taken = time.monotonic(), engine.limits.taken
        while not leases.stopping:
            asked = time.monotonic()
            try:
                idle = leases.idle and not await self._has_ready_jobs() and leases.idle and taken == engine.limits.taken
                answered, taken = time.monotonic(), engine.limits.taken
                self.idle = (self.idle[0] if self.idle else answered, asked) if idle else None
            except Unavailable as problem:
                self.idle = None
                if asked - answered > engine.endpoint.connection.settings.timeout:
                    leases.fail(UnconfirmedError(f"--burst cannot read the queue: {problem}"), engine.grace)
            except HoldfastError as error:
                leases.fail(error, engine.grace)
            await asyncio.sleep(POLL_TIME)

    async def _has_ready_jobs(self) -> bool:
        endpoint, leases = self._engine.endpoint, self._engine.leases
        if not leases.layout:
            raise Unavailable(leases.health.unready)
        subject = f"{endpoint.api}.CONSUMER.INFO.{endpoint.name}.{leases.layout.consumer}"
        info = parse_reply((await endpoint.connection.request(subject, b"", 5)).data)
        if "error" in info:
            raise Unavailable(info["error"].get("description"))
        self.running_elsewhere = bool(info["holdfast"]["running"])
        self.has_delayed_jobs = bool(info["holdfast"]["delayed"])
        return bool(info["holdfast"]["ready"]) and not info.get("paused")


def overlap(spans: Iterable[Span | None]) -> Span | None:
    """Return the time in which all were idle. It must be common, because a job of one may enqueue for another."""
    spans = list(spans)
    idle = [span for span in spans if span]
    return (max(s[0] for s in idle), min(s[1] for s in idle)) if idle and len(idle) == len(spans) else None


def is_over(idle: Span | None) -> bool:
    return idle is not None and idle[1] - idle[0] >= QUIET_TIME
