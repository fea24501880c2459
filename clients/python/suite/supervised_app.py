"""The application that the tests of the command `holdfast-mq` run. Its tasks and hooks append lines to the file `events`."""

import asyncio
import multiprocessing
import os
import re
import signal
import socket
import time
from pathlib import Path

from holdfast_mq import Holdfast, Job

VERSION = "one"

client = Holdfast()
first, second = (client.queue(os.environ["QUEUE"] + suffix) for suffix in ("", "_2"))
loops: list[asyncio.AbstractEventLoop] = []
leaked: list[bytes] = []


def record(event: str) -> None:
    with open("events", "a") as events:
        events.write(f"{event} {os.getpid()}\n")


@first.on_start
@second.on_start
async def open_pool() -> None:
    if Path("database-down").exists():
        raise ConnectionError("the database is down")
    loops.append(asyncio.get_running_loop())
    record(f"start-{VERSION}")


@first.on_stop
async def close_pool() -> None:
    assert loops == [asyncio.get_running_loop()]
    record("stop")


async def use_pool() -> None:
    assert loops == [asyncio.get_running_loop()]
    record("pool")


pooled = [queue.task("pool")(use_pool) for queue in (first, second)]


@first.task("note")
def note() -> None:
    record("note")


@first.workflow("parent")
def parent(job: Job) -> None:
    job.map("children", [note.call() for _ in range(4)])
    pooled[1].enqueue()


@first.task("hold")
def hold(job: Job) -> None:
    record("hold")
    while not Path("release").exists():
        job.check(0.05)
    record("released")


@first.task("ahold")
async def ahold(job: Job) -> None:
    record(f"ahold-{job.attempt}")
    await asyncio.Event().wait()


@first.task("leak")
def leak() -> None:
    leaked.append(b"x" * (100 << 20))
    record("leak")


@first.task("crash")
def crash(job: Job) -> None:
    if not Path("crashed").exists():
        Path("crashed").touch()
        os.kill(os.getpid(), signal.SIGKILL)
    record("recovered")


@first.task("hang", timeout=1, max_attempts=1)
def hang() -> None:
    silent, _peer = socket.socketpair()
    silent.recv(1)


@first.task("block", timeout=1, max_attempts=1)
async def block() -> None:
    time.sleep(3600)


@first.task("backtrack", timeout=1, max_attempts=1)
def backtrack() -> None:
    re.fullmatch(r"(a+)+b", "a" * 100)  # holds the interpreter lock


@first.task("fork")
def fork() -> None:
    context = multiprocessing.get_context("fork")
    for _ in range(10):
        with context.Pool(2) as pool:
            assert pool.map(abs, [-1]) == [1]
        child = context.Process(target=time.sleep, args=[3600])
        child.start()
        child.terminate()
        child.join()
        assert child.exitcode == -signal.SIGTERM
