import asyncio
import functools
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from holdfast_mq import Handle, Job, PermanentError, Queue, Task
from holdfast_mq._transport._lease import LEASE_LOST, Lease
from holdfast_mq.testing import TestClient


class Blocking:
    """Turns the calls of an `async def` handler into their blocking twins."""

    def __init__(self, target: Any) -> None:
        self._target = target

    def retrying(self, **options: Any) -> Blocking:
        return Blocking(self._target.retrying(**options))

    def __getattr__(self, name: str) -> Any:
        async def twin(*args: Any, **kwargs: Any) -> Any:
            return getattr(self._target, name[1:])(*args, **kwargs)

        return twin if name.startswith("a") and hasattr(self._target, name[1:]) else getattr(self._target, name)


class Harness:
    """Runs a workflow on the test client, records its replies and effects, and injects faults."""

    def __init__(self, queue: Queue, client: TestClient, *, blocking: bool = False) -> None:
        self.queue, self.client, self.server, self._blocking = queue, client, client._memory, blocking
        self.effects: list[Any] = []
        self.replies: list[bytes] = []
        self.intercept: Callable[[bytes], bytes | None] = lambda _: None
        """May answer a reply in place of the server."""
        self.loses_answer: Callable[[bytes], bool] = lambda _: False
        self._ask = self.server.ask
        vars(self.server)["ask"] = self._record

    def deploy(self, handler: Any, *, as_task: bool = False, **options: Any) -> Task[..., Any]:
        @functools.wraps(handler)
        def blocking(job: Job, **arguments: Any) -> Any:
            try:
                handler(Blocking(job), **arguments).send(None)
            except StopIteration as stop:
                return stop.value
            raise AssertionError("the handler has awaited something")

        self.queue._handlers.pop("flow", None)
        declare = self.queue.task if as_task else self.queue.workflow
        return declare("flow", **options)(blocking if self._blocking else handler)

    def run(self, handler: Any, **options: Any) -> Handle[Any]:
        handle = self.deploy(handler, **options).enqueue()
        self.client.drain()
        return handle

    def drain_through(self, *errors: type[BaseException]) -> None:
        while True:
            with suppress(*errors):
                return self.client.drain()

    def redrive(self) -> None:
        """Do to the first job what the server does to a dead letter."""
        job = self.server.jobs[0]
        assert job.state == "dead"
        job.state, job.failures = "ready", 0
        job.journal.note(self.server.now, kind="redrive")

    def do(self, effect: Any, failures: int = 0, error: Callable[[Any], Exception] = PermanentError) -> Any:
        self.effects.append(effect)
        if self.effects.count(effect) <= failures:
            raise error(effect)
        return effect

    async def _record(self, lease: Lease, body: bytes, headers: bytes = b"") -> bytes:
        self.replies.append(body)
        answer = self.intercept(body) or await self._ask(lease, body, headers)
        return LEASE_LOST if self.loses_answer(body) else answer


async def race(*branches: Any, cancel: bool = True) -> Any:
    [winner], losers = await asyncio.wait([*map(asyncio.ensure_future, branches)], return_when=asyncio.FIRST_COMPLETED)
    for loser in losers if cancel else ():
        loser.cancel()
    return winner.result()
