import asyncio
import json
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any

from holdfast_mq import Ask, Handle, Job, Queue, Transcript
from holdfast_mq._transport._lease import LEASE_LOST, Lease
from holdfast_mq.errors import Interrupted
from holdfast_mq.testing import TestClient


class Harness:
    """Runs an agent's workflow on the test client, and answers its asks.

    With `kills`, the run loses its job after each append, as if the worker had died.
    """

    def __init__(self, queue: Queue, client: TestClient) -> None:
        self.queue, self.client, self.server = queue, client, client._memory
        self.kills = False
        self.killed = self.runs = 0
        self.asks: list[Ask] = []
        self.events: list[Any] = []
        self.entries: list[dict[str, Any]] = []
        self._ask = self.server.ask
        vars(self.server)["ask"] = self._record

    def start(self, main: Callable[[], Awaitable[Any]], **options: Any) -> Handle[Any]:
        async def flow(job: Job) -> Any:
            self.runs += 1
            return await main()

        return self.queue.workflow("flow", **options)(flow).enqueue()

    async def finish(self, handle: Handle[Any], approves: Callable[[Any], object] = lambda _: True) -> Any:
        """Answer one ask at a time, so that the job replays after each."""
        while await self.drain(handle):
            ask = [ask async for ask in self.queue.aasks()][-1]
            self.asks.append(ask)
            assert await ask.aanswer(approves(ask.question["args"])) == "stored"
        return await handle.aresult()

    async def drain(self, handle: Handle[Any]) -> bool:
        """Run the job until it ends or waits for an answer. Report whether it waits."""
        while True:
            with suppress(Interrupted):
                await self.client.adrain()
                return (await handle.ainfo()).state not in ("done", "dead")

    def run(
        self, main: Callable[[], Awaitable[Any]], approves: Callable[[Any], object] = lambda _: True, **options: Any
    ) -> Any:
        self.handle = self.start(main, **options)
        return asyncio.run(self.finish(self.handle, approves))

    def steps(self, state: str = "done") -> list[str]:
        return [entry["name"] for entry in self.entries if entry["kind"] == "step" and entry["state"] == state]

    def text(self, topic: str = "token") -> str:
        transcript = Transcript()
        for event in self.handle.follow():
            transcript.add(event)
        return transcript.text(topic)

    async def _record(self, lease: Lease, body: bytes, headers: bytes = b"") -> bytes:
        answer = await self._ask(lease, body, headers)
        if not body.startswith(b"+JOURNAL ") or answer.startswith(b"-"):
            return answer
        options, *lines = body.removeprefix(b"+JOURNAL ").split(b"\n")
        entries = [json.loads(line.partition(b"\t")[0]) for line in lines[: json.loads(options)["count"]]]
        self.entries += entries
        self.events += [("saved", entry["name"], None) for entry in entries if entry.get("state") == "done"]
        self.killed += self.kills
        return LEASE_LOST if self.kills else answer
