"""Loads the job benchmark: python jobbench.py holdfast|celery|broker ADDRESS. The last is Celery on Holdfast.

../bench/peerbench/doc.go describes the protocol. Both handlers are plain functions.
"""

import contextlib
import itertools
import json
import multiprocessing
import os
import platform
import sys
import threading
import time
import warnings
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from holdfast_mq import Holdfast

# A Celery worker waits for Redis to fsync several times per job, so two cores need more than two of them.
CELERY_WORKERS = 8
CELERY_PREFETCH = 100
BULK_SIZE = 1000


class HoldfastSystem:
    """One worker process with the default options, except for the concurrency."""

    def __init__(self, stack: contextlib.ExitStack, url: str) -> None:
        self.stack, self.versions = stack, ""
        self.queue = stack.enter_context(Holdfast(url)).queue("JOBS")
        self.started, self.jobs, self.done = itertools.count(1), 0, threading.Event()

        @self.queue.task("bench")
        def bench(payload: str) -> None:
            if next(self.started) == self.jobs:
                self.done.set()

        self.task, self.enqueue = bench, bench.enqueue

    def fill(self, jobs: int, payload: str) -> None:
        call = self.task.call(payload)
        for first in range(0, jobs, BULK_SIZE):
            self.queue.enqueue_many([call] * min(BULK_SIZE, jobs - first))

    def run(self, jobs: int, concurrency: int) -> None:
        self.jobs = jobs
        self.stack.enter_context(self.queue.worker(concurrency=concurrency))
        self.done.wait()

    def unfinished(self) -> int:
        raise NotImplementedError("the benchmark counts Holdfast's jobs itself")


class CelerySystem:
    """Workers with the solo pool, which has no second process to pass jobs to. They ack late and store no results."""

    def __init__(self, stack: contextlib.ExitStack, address: str) -> None:
        import celery  # type: ignore[import-untyped,unused-ignore]
        import redis

        import holdfast_mq.celery  # noqa: F401

        if address.startswith("nats://"):
            broker, self.versions = address.replace("nats", "holdfast", 1), ""
        else:
            broker = f"redis://{address}"
            self.redis: Any = stack.enter_context(redis.Redis.from_url(broker))
            self.redis.flushall()
            server = self.redis.info("server")["redis_version"]
            self.versions = f"Celery {celery.__version__} on Redis {server} and Python {platform.python_version()}"
        self.app = stack.enter_context(celery.Celery(broker=broker))
        self.app.conf.update(
            task_default_queue="jobs",
            task_acks_late=True,
            task_ignore_result=True,
            worker_prefetch_multiplier=CELERY_PREFETCH,
            worker_enable_remote_control=False,
        )
        context = multiprocessing.get_context("fork")
        self.ran = context.RawArray("q", CELERY_WORKERS)
        self.barrier = context.Barrier(CELERY_WORKERS + 1)
        self.index = 0

        def bench(payload: str) -> None:
            self.ran[self.index] += 1

        self.task = self.app.task(name="bench", shared=False)(bench)
        self.stack, self.enqueue = stack, self.task.delay

    def start_workers(self) -> None:
        for index in range(CELERY_WORKERS):
            worker = multiprocessing.get_context("fork").Process(target=self.work, args=[index])
            worker.start()
            self.stack.callback(worker.join)
            self.stack.callback(worker.kill)
        self.barrier.wait(timeout=60)

    def work(self, index: int) -> None:
        from celery.signals import worker_ready  # type: ignore[import-untyped,unused-ignore]

        worker_ready.connect(self.hold)
        self.index = index
        os.dup2(sys.stderr.fileno(), sys.stdout.fileno())
        warnings.filterwarnings("ignore", ".*superuser privileges")
        worker = self.app.Worker(
            hostname=f"bench{index}@localhost",
            pool_cls="solo",
            concurrency=1,
            quiet=True,
            loglevel="ERROR",
            without_gossip=True,
            without_mingle=True,
            without_heartbeat=True,
        )
        worker.start()

    def hold(self, **_: object) -> None:
        """Keep a connected worker waiting until `run`, so that the measurement leaves out its start."""
        self.barrier.wait()
        self.barrier.wait()

    def fill(self, jobs: int, payload: str) -> None:
        self.start_workers()
        with ThreadPoolExecutor(CELERY_WORKERS) as callers:
            list(callers.map(self.task.delay, [payload] * jobs))

    def run(self, jobs: int, _concurrency: int) -> None:
        self.barrier.wait()
        while sum(self.ran) < jobs:
            time.sleep(0.005)

    def unfinished(self) -> int:
        return int(self.redis.llen("jobs") + self.redis.hlen("unacked"))


def main() -> None:
    name, address = sys.argv[1:]
    system: HoldfastSystem | CelerySystem
    with contextlib.ExitStack() as stack:
        for line in sys.stdin:
            request = json.loads(line)
            reply = {"jobs": request["jobs"]}
            match request["op"]:
                case "open":
                    system = HoldfastSystem(stack, request["url"]) if name == "holdfast" else CelerySystem(stack, address)
                    reply["versions"] = system.versions
                case "close":
                    stack.close()
                case "bulk":
                    system.fill(request["jobs"], "0" * request["payload"])
                case "enqueue":  # from one caller
                    end, reply["jobs"] = time.monotonic() + request["ms"] / 1000, 0
                    while reply["jobs"] < request["jobs"] and time.monotonic() < end:
                        system.enqueue("0" * request["payload"])
                        reply["jobs"] += 1
                case "run":
                    system.run(request["jobs"], request["parallel"])
                case "count":
                    reply["jobs"] = system.unfinished()
                case other:
                    raise ValueError(f"unknown operation {other}")
            print(json.dumps(reply), flush=True)


if __name__ == "__main__":
    main()
