"""The driver of the workflow oracle in testenv/clients/oracle. One event loop with a virtual clock runs everything."""

import asyncio
import contextlib
import itertools
import json
import logging
import math
import os
import queue
import random
import selectors
import sys
import threading
from collections import Counter, defaultdict
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from typing import Any
from unittest.mock import patch

from holdfast_mq import Holdfast, Job, PermanentError, RetryAfter, StepFailedError, Transcript
from holdfast_mq._runtime import _io
from holdfast_mq._testing._memory import Memory
from holdfast_mq._transport._lease import LEASE_LOST, Cause, Lease
from holdfast_mq._worker import _run
from holdfast_mq.errors import RejectedError

Node = dict[str, Any]

ASYNC = os.environ.get("ASYNC") == "1"
MAX_RUNS = 200


class Clock(selectors.SelectSelector):
    """Skips the time for which the loop would sleep."""

    ms = 0
    memory: Memory

    def select(self, timeout: float | None = None) -> list[Any]:
        assert timeout is not None, "nothing more can happen"
        self.ms += math.ceil(timeout * 1000 - 0.001)
        self.memory.now = self.ms
        return []


class Loop(asyncio.SelectorEventLoop):
    def time(self) -> float:
        return clock.ms / 1000

    def _write_to_self(self) -> None:
        """The loop never sleeps, so no thread needs to wake it."""


clock = Clock()
loop = Loop(clock)
vars(loop)["_clock_resolution"] = 1e-5
loops_turn: queue.SimpleQueue[None] = queue.SimpleQueue()


def give_turn(wake_thread: Callable[[], object]) -> None:
    """Let a thread run until it blocks or ends. Threads and the loop take turns, so that a case is repeatable."""
    wake_thread()
    loops_turn.get()


def block_on(future: Future[Any]) -> Any:
    (turn := threading.Lock()).acquire()
    future.add_done_callback(lambda _: loop.call_soon(give_turn, turn.release))
    loops_turn.put(None)
    turn.acquire()
    return future.result()


def in_thread(function: Callable[..., Any], *args: Any) -> Future[Any]:
    future: Future[Any] = Future()

    def main() -> None:
        try:
            future.set_result(function(*args))
        except BaseException as error:
            future.set_exception(error)
        loops_turn.put(None)

    loop.call_soon(give_turn, threading.Thread(target=main, daemon=True).start)
    return future


class Inbox:
    """The library's SimpleQueue, for threads that take turns."""

    def __init__(self) -> None:
        self._slots: defaultdict[int, Future[Any]] = defaultdict(Future)
        self._puts, self._gets = itertools.count(), itertools.count()

    def put(self, item: object) -> None:
        self._slots[next(self._puts)].set_result(item)

    def get(self) -> Any:
        return block_on(self._slots[next(self._gets)])


def complete(work: Coroutine[Any, Any, str]) -> str:
    """Run the interpreter in a `def` handler, where its calls block and so it never yields."""
    try:
        work.send(None)
    except StopIteration as stop:
        return str(stop.value)
    raise AssertionError("a `def` handler has awaited something")


class Failed(Exception):
    """Its text is the branch's observations."""


class Run:
    """One run of the handler, and its channel to the server."""

    stores_output = True
    parks_handlers = False

    def __init__(self, case: Case) -> None:
        self.case, self.stopping, self.crashed = case, False, False
        self.lease = case.memory.lease(case.memory.jobs[0])
        self.connection = case.memory
        self.job = Job(case.task, self.lease, self)
        self.release, self.max_attempts = case.memory.release, case.memory.max_attempts

    def record(self, event: str, **fields: str) -> None:
        if self.case.run is self and not self.crashed:
            self.case.events.append({"e": event, "t": clock.ms, **fields})

    def emit(self, topic: str, value: str) -> None:
        if self.case.spec.get("emit"):
            self.job.emit(topic, value)

    async def execute(self) -> None:
        self.record("run")
        ending = await (_run.arun(self.job) if ASYNC else asyncio.wrap_future(in_thread(_run.run, self.job)))
        if self.lease.outcome is None:
            await self.ask(self.lease, ending.body, ending.headers)

    async def ask(self, lease: Lease, body: bytes, headers: bytes = b"") -> bytes:
        await asyncio.sleep(0)
        if not self.crashed:
            self.case.writes += 1
            self.inject("before")
        if self.crashed:
            return LEASE_LOST
        self.record("write", text=body.decode())
        answer = await self.case.memory.ask(lease, body, headers)
        self.inject("after")
        self.case.changed.set()
        await asyncio.sleep(0)
        return LEASE_LOST if self.crashed else answer

    def inject(self, when: str) -> None:
        case = self.case
        for fault in case.spec.get("faults") or ():
            if (fault["write"], fault["when"]) == (case.writes, when):
                self.record(fault["kind"])
                self.stopping, case.down_until = True, clock.ms + fault.get("down", 0)
                if fault["kind"] == "crash":
                    self.crashed = True
                    self.lease.stop(Cause.LOST)
                    if (stored := case.memory.jobs[0]).state == "running":
                        stored.state = "ready"
                    case.changed.set()

    async def handle(self) -> str:
        try:
            seen = await self.evaluate(self.case.spec["program"], "", "")
        except Failed as failure:
            self.record("end", seen=str(failure))
            raise
        self.record("end", seen=seen)
        return seen

    async def evaluate(self, node: Node, seen: str, suffix: str) -> str:
        of = node.get("of") or []
        match op := node["op"]:
            case "seq":
                for part in of:
                    seen = await self.evaluate(part, seen, suffix)
                return seen
            case "loop":
                for i in range(node["times"]):
                    if (seen := await self.evaluate(of[0], seen, f"{suffix}-{i}")).endswith("=timeout;"):
                        break
                return seen
            case "catch" | "rethrow" | "finally":
                try:
                    seen = await self.evaluate(of[0], seen, suffix)
                except Failed as failure:
                    seen = await self.evaluate(of[1], str(failure), suffix)
                    if op == "catch":
                        return seen
                    raise Failed(seen) from failure.__cause__
                return await self.evaluate(of[1], seen, suffix) if op == "finally" else seen
            case "race":
                tasks = [asyncio.create_task(self.evaluate(part, seen, suffix)) for part in of]
                return (await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED))[0].pop().result()
            case "all" | "settled":
                return await self.join([self.evaluate(part, seen, suffix) for part in of], op == "settled")
        return await self.observe(node, node["name"] + suffix, seen)

    async def join(self, branches: list[Coroutine[Any, Any, str]], settled: bool) -> str:
        if ASYNC:
            results = await asyncio.gather(*branches, return_exceptions=settled)
        else:
            for future in (futures := [in_thread(complete, branch) for branch in branches]):
                with contextlib.suppress(BaseException):
                    block_on(future)
            results = [future.exception() or future.result() for future in futures]
        for result in results:
            if not isinstance(result, str | Failed):
                raise result
        return f"({','.join(map(str, results))})"

    async def observe(self, node: Node, name: str, seen: str) -> str:
        self.record("call", name=name, seen=seen)
        try:
            text = await self.call(node, name) or "timeout"
        except (StepFailedError, PermanentError, OSError) as error:
            self.record("see", name=name, text=(text := getattr(error, "message", str(error))))
            self.emit("see", text)
            raise Failed(f"{seen}{name}={text};") from error
        self.record("see", name=name, text=text)
        self.emit("see", text)
        return f"{seen}{name}={text};"

    async def call(self, node: Node, name: str) -> Any:
        async def invoke(target: object, method: str, *args: Any, **kwargs: Any) -> Any:
            value = getattr(target, "a" * ASYNC + method)(name, *args, **kwargs)
            return await value if ASYNC else value

        job, span, topics = self.job, node.get("ms", 0) / 1000, node.get("topics") or []
        match node["op"]:
            case "step":
                steps = job if self.case.spec.get("task") else job.retrying(attempts=node["attempts"], backoff=1)
                return await invoke(
                    steps, "step", lambda: self.work(node, name) if ASYNC else complete(self.work(node, name))
                )
            case "sleep":
                return await invoke(job, "sleep", span)
            case "signal":
                return await invoke(job, "wait_for", span or None)
            case "receive":
                return await invoke(job, "receive", topics[0], span or None)
        event = await invoke(job, "wait_for_any", signals=node.get("signals") or (), topics=topics, timeout=span or None)
        return event and ":".join(event)

    async def work(self, node: Node, name: str) -> str:
        self.case.executions[name] += not self.crashed
        count = self.case.executions[name]
        self.record("start", name=name)
        self.emit("try", f"{name}=v{count}")
        if node.get("ms"):
            await asyncio.sleep(node["ms"] / 1000)
        if count <= node.get("fails", 0) and node.get("held"):
            raise RetryAfter(0.001, f"e{count}", hold="tenant")
        if count <= node.get("fails", 0):
            raise (PermanentError if node.get("permanent") else OSError)(f"e{count}")
        return f"v{count}"


class Case:
    run: Run

    def __init__(self, spec: Node) -> None:
        self.spec, self.writes, self.down_until = spec, 0, 0
        self.events: list[dict[str, Any]] = []
        self.executions: Counter[str] = Counter()
        self.changed = asyncio.Event()
        client, clock.ms = Holdfast(), 0
        self.memory = client._stand_in = clock.memory = Memory()
        jobs = client.queue("Q")
        handler: Any = self.handle if ASYNC else lambda: complete(self.handle())
        self.task = (jobs.task if spec.get("task") else jobs.workflow)("program", max_attempts=30)(handler)

    async def handle(self) -> str:
        return await self.run.handle()

    async def trace(self) -> dict[str, Any]:
        handle, inputs = await self.task.aenqueue(), list(self.spec.get("inputs") or ())
        stored, runs = self.memory.jobs[0], []
        while not stored.ended and stored.runs < MAX_RUNS:
            self.changed.clear()
            arrival = inputs[0].get("at", 0) if inputs else math.inf
            due = max(self.memory.due(stored), self.down_until) if stored.state == "ready" else math.inf
            if arrival <= clock.ms:
                sent = inputs.pop(0)
                with contextlib.suppress(RejectedError):  # the job has just ended
                    send = handle.asignal if sent.get("signal") else handle.asend
                    await send(sent.get("signal") or sent["topic"], sent["value"])
            elif due <= clock.ms:
                self.run = Run(self)
                runs.append((self.run, asyncio.create_task(self.run.execute())))
            elif (until := min(arrival, due)) < math.inf:
                await _io.wait(self.changed, (until - clock.ms) / 1000)
            elif not await _io.wait(self.changed, 3600):
                break
        for run, task in runs:
            run.crashed = True
            run.lease.stop(Cause.LOST)
            await task
        output = {}
        if self.spec.get("emit") and stored.ended:
            transcript = Transcript()
            async for event in handle.afollow():
                transcript.add(event)
            output["output"] = [{"topic": line.topic, "value": line.value} for line in transcript.lines]
        return {
            **output,
            "state": stored.state if stored.ended else "hung",
            "events": self.events,
            "error": "".join(stored.errors[-1:]),
        }


if __name__ == "__main__":
    logging.disable()
    patch("traceback.format_exception", lambda _: []).start()  # which would take a sixth of the time
    patch("holdfast_mq._runtime._io._current", loop).start()
    patch("holdfast_mq._runtime._io.call", lambda work: block_on(_io.submit(work))).start()
    patch("holdfast_mq._workflow._workflow_run.queue", SimpleQueue=Inbox).start()
    for line in sys.stdin:
        random.seed(0)
        print(json.dumps(loop.run_until_complete(Case(json.loads(line)).trace())), flush=True)
