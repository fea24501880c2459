"""Runs the support agent of clients/python/tests/adapters on real workers: support_desk_workers.py FRAMEWORK TEST."""

import asyncio
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from multiprocessing import get_context
from pathlib import Path
from typing import Any

from mock_model import RETRY_AFTER, MockModel
from support_desk import DESKS, OUTCOME, SCRIPTS, TEXT, Event, add_faults, approves, repeated_calls, tool_calls

from holdfast_mq import Handle, Holdfast, Job, Transcript
from holdfast_mq._workflow._journal_link import JournalLink

framework, test = sys.argv[1:]
queue = Holdfast().queue("DESK")
mock = MockModel()
mock.scripts = SCRIPTS
directory = tempfile.TemporaryDirectory()
log = Path(directory.name, "events")
returned: list[int] = []


def record(event: Event) -> None:
    with log.open("a") as file:
        print(json.dumps(event), file=file)


@queue.workflow("desk", backoff="100ms")
async def desk() -> dict[str, Any]:
    return await DESKS[framework](mock.url, record).durably()


@queue.workflow("lead")
async def lead(job: Job) -> str:
    async def delegate() -> str:
        return json.dumps(await job.amap("desk", [desk.call()]))

    return await DESKS[framework](mock.url, record).lead(delegate)


@queue.workflow("payer")
async def payer(job: Job) -> str:
    def delegate() -> str:
        record(("call", "delegate", None))
        if len(log.read_text().splitlines()) == 1:
            queue.purge(state="running")
            while not job.stopped:
                time.sleep(0.01)
            time.sleep(0.3)  # a cancel would reach the handler meanwhile
        try:
            return job.step("receipt", str, "paid") if test == "undo-step" else "paid"
        finally:
            returned.append(job.seq)

    return await DESKS[framework](mock.url, lambda _: None).lead(delegate)


def undo() -> None:
    """The queue is purged while a `def` tool runs."""
    with mock, queue.worker():
        job = payer.enqueue()
        while (info := job.info()).state != "cancelled":
            assert info.state in ("ready", "running"), info
            time.sleep(0.05)
        subprocess.run(["holdfast", "queue", "undo", "DESK", "1"], check=True)
        assert job.result() == "Delegated."
    assert len(log.read_text().splitlines()) == (2 if test == "undo-step" else 1)  # a step interrupts the tool
    assert len(returned) == len(log.read_text().splitlines())


def answer_asks_until_done(jobs: Sequence[Handle[Any]]) -> None:
    deadline = time.monotonic() + 170
    while running := [info for job in jobs if (info := job.info()).state != "done"]:
        assert time.monotonic() < deadline and all(info.state != "dead" for info in running), running
        suspended = {info.seq for info in queue.jobs(state="delayed")}
        for ask in queue.asks():
            if ask.seq in suspended:
                ask.answer(approves(ask.question["args"]))
        time.sleep(0.05)


def ten_agents() -> None:
    """Each agent awaits a child job inside a tool. That child has a sub-agent, which awaits an approval."""
    with mock, queue.worker():
        answer_asks_until_done([lead.enqueue() for _ in range(10)])
    last = [json.dumps(request.body) for request in mock.requests if (request.prompt, request.turn) == ("lead", 1)]
    assert len(last) == 10 and all(json.dumps(json.dumps([OUTCOME])) in body for body in last), last
    assert len(mock.requests) == 10 * (2 + OUTCOME["requests"])


def work_until_an_append() -> None:
    append = JournalLink.append

    async def append_and_die(link: JournalLink, entries: list[Any], *args: Any) -> Any:
        try:
            return await append(link, entries, *args)
        finally:
            for entry in entries:
                if entry.is_value:
                    record(("saved", entry.name, None))
            if entries:
                os.kill(os.getpid(), signal.SIGKILL)

    JournalLink.append = append_and_die
    queue.work()


def keep_a_worker(parent: int, kills: Any) -> None:
    """Fork each worker, because a new interpreter would take seconds to import the framework."""
    while os.getppid() == parent:
        worker = get_context("fork").Process(target=work_until_an_append)
        worker.start()
        while worker.is_alive() and os.getppid() == parent:
            worker.join(0.1)
        worker.kill()
        kills.value += 1


def kills() -> None:
    """The worker dies after each of its appends."""
    count = get_context("fork").Value("i", 0)
    parent = os.getpid()
    if not os.fork():  # before this process has threads
        keep_a_worker(parent, count)
        os._exit(0)
    plain_events: list[Event] = []
    with mock:
        assert asyncio.run(DESKS[framework](mock.url, plain_events.append).plainly()) == OUTCOME
        plain_requests = mock.distinct_requests()
        mock.requests.clear()
        add_faults(mock)
        answer_asks_until_done([job := desk.enqueue()])
    events = [tuple(json.loads(line)) for line in log.read_text().splitlines()]
    transcript = Transcript()
    for event in job.follow():
        transcript.add(event)
    limited, retried, *_ = (request.time for request in mock.requests if (request.prompt, request.turn) == ("help", 1))
    assert job.result() == OUTCOME
    assert repeated_calls(events) == []
    assert tool_calls(events) == tool_calls(plain_events)
    assert mock.distinct_requests() == plain_requests
    assert transcript.text("token") == TEXT, transcript.lines
    assert retried - limited >= RETRY_AFTER
    assert count.value >= 18, count.value
    calls = sum(kind == "call" for kind, _, _ in events)
    print(f"{count.value} kills repeated {calls - len(plain_events) - 2} calls that were in flight")


{"ten-agents": ten_agents, "kills": kills, "undo": undo, "undo-step": undo}[test]()
