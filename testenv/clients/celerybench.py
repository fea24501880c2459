"""Measures Celery on Holdfast, and on Redis with `appendfsync always`, in turns on this machine.

    python testenv/clients/celerybench.py --holdfast bin/holdfast --redis redis-server

It needs holdfast-mq[celery] and redis. Each round starts a new server with its data in TMPDIR, so put that on a disk.
The tasks do nothing, are acknowledged late and store no result. Every other setting is Celery's default.

    enqueue     one thread calls delay(), and no worker runs
    drain       a prefork worker runs that backlog
    end to end  the producers call delay() while the worker runs
"""

import argparse
import contextlib
import multiprocessing
import os
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from celery import Celery

import holdfast_mq.celery  # noqa: F401

app = Celery("celerybench")  # it reads CELERY_BROKER_URL
app.conf.update(task_acks_late=True, task_acks_on_failure=False, task_ignore_result=True)


def mark(path: str) -> None:
    with open(path, "ab", buffering=0) as file:
        file.write(b".")


task = app.task(name="mark")(mark)


def produce(path: str, count: int) -> float:
    start = time.monotonic()
    for _ in range(count):
        task.delay(path)
    return time.monotonic() - start


def when(condition: Callable[[], bool]) -> float:
    deadline = time.monotonic() + 300
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError("the server or the worker makes no progress")
        time.sleep(0.01)
    return time.monotonic()


def listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def free_ports(count: int) -> list[int]:
    with contextlib.ExitStack() as stack:
        return [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]


@contextlib.contextmanager
def running(command: list[str], directory: str) -> Iterator[None]:
    with subprocess.Popen(command, cwd=directory, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            yield
        finally:
            process.terminate()


def measure(broker: str, args: argparse.Namespace, directory: str) -> dict[str, float]:
    port, *others = free_ports(5)
    if broker == "redis":
        server = [args.redis, "--bind", "127.0.0.1", "--port", str(port), "--save", ""]
        server += ["--appendonly", "yes", "--appendfsync", "always"]
    else:
        flags = ["listen", "admin-listen", "raft-listen", "serf-listen", "route-listen"]
        server = [args.holdfast, "serve", *(f"--{f}=127.0.0.1:{p}" for f, p in zip(flags, [port, *others], strict=True))]
    os.environ.update(CELERY_BROKER_URL=f"{broker}://127.0.0.1:{port}", PYTHONPATH=str(Path(__file__).resolve().parent))
    worker = [sys.executable, "-m", "celery", "-A", "celerybench", "worker", "-c", str(args.concurrency)]
    done = Path(directory, "done")
    done.touch()

    def finished(count: int) -> float:
        return when(lambda: done.stat().st_size >= count)

    with running(server, directory), multiprocessing.get_context("spawn").Pool(args.producers) as producers:
        when(lambda: listens(port))
        producers.starmap(produce, [(os.devnull, 50)] * args.producers)  # warm up
        rates = {"enqueue": args.tasks / producers.apply(produce, (str(done), args.tasks))}
        with running(worker, directory):
            start = finished(1)
            rates["drain"] = args.tasks / (finished(args.tasks) - start)
            start, each = time.monotonic(), args.tasks // args.producers
            producers.starmap(produce, [(str(done), each)] * args.producers)
            rates["end to end"] = each * args.producers / (finished(args.tasks + each * args.producers) - start)
    return rates


def program(name: str) -> str:
    return os.path.abspath(name) if os.sep in name else name


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--holdfast", type=program, default="holdfast")
    parser.add_argument("--redis", type=program, default="redis-server")
    for name, default in {"tasks": 5000, "rounds": 3, "concurrency": 4, "producers": 2}.items():
        parser.add_argument(f"--{name}", type=int, default=default, help=f"default: {default}")
    args = parser.parse_args()
    rounds: dict[str, list[dict[str, float]]] = {"redis": [], "holdfast": []}
    for _ in range(args.rounds):
        for broker, results in rounds.items():
            with tempfile.TemporaryDirectory() as directory:
                results.append(measure(broker, args, directory))
            print(broker, {name: round(rate) for name, rate in results[-1].items()}, file=sys.stderr)
    print(f"{'median tasks/s':16}{'Redis':>8}{'Holdfast':>10}{'ratio':>7}")
    for name in rounds["redis"][0]:
        redis, holdfast = (statistics.median(rates[name] for rates in results) for results in rounds.values())
        print(f"{name:16}{redis:8.0f}{holdfast:10.0f}{holdfast / redis:7.2f}")


if __name__ == "__main__":
    main()
