"""The command `holdfast-mq`, which runs the tasks of modules in one or more processes."""

from __future__ import annotations

import argparse
import contextlib
import importlib
import logging
import multiprocessing
import multiprocessing.connection
import os
import signal
import sys
import threading
import time
from multiprocessing.connection import Connection
from multiprocessing.process import BaseProcess

from ._client import Holdfast, Queue
from ._io import log
from ._task import Task
from ._wire import seconds
from ._worker import Worker, run_until_signal
from .errors import HoldfastError

FATAL = 78  # the exit code of a worker process that a restart would not help


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="holdfast-mq",
        description="Run the tasks of Python modules until SIGTERM or Ctrl-C.",
        formatter_class=argparse.ArgumentDefaultsHelpFormatter,
    )
    add = parser.add_argument
    add("modules", nargs="+", metavar="MODULE[:QUEUE]", help="a module such as shop.tasks, or one of its queue variables")
    add(
        "-p", "--processes", type=_count, default=1, help="worker processes; if there are several, one that dies is replaced"
    )
    add("-c", "--concurrency", type=_count, default=10, help="jobs at once, per process and queue")
    add("--grace", type=_duration, default="25s", help="how long a shutdown waits for running jobs")
    add("--service", help="take only the jobs of these tasks, and leave the rest of the queue to other services")
    args = parser.parse_args()
    sys.exit(1 if (_work(args) if args.processes == 1 else _supervise(args)) else 0)


def _count(text: str) -> int:
    if not text.isdecimal() or int(text) < 1:
        raise argparse.ArgumentTypeError(f"expected a number of at least 1, not {text!r}")
    return int(text)


def _duration(text: str) -> float:
    try:
        return seconds(float(text) if text.isdecimal() else text)
    except HoldfastError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def _configure_logging() -> None:
    """Log to standard error, unless the application has chosen otherwise."""
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s [%(process)d] %(name)s: %(message)s")


def find_queues(target: str) -> list[Queue]:
    name, _, variable = target.partition(":")
    try:
        values = vars(importlib.import_module(name))
    except ModuleNotFoundError as error:
        if not f"{name}.".startswith(f"{error.name}."):
            raise
        hint = "leave out .py" if name.endswith(".py") else "write it as in `import`"
        raise HoldfastError(f"there is no module {name} in {os.getcwd()} or on the path; {hint}") from None
    if variable and variable not in values:
        raise HoldfastError(f"{name} has no variable {variable}; leave out :{variable} to run all of its queues")
    queues: list[Queue] = []
    for value in [value for key, value in values.items() if variable in ("", key)]:
        kind = type(value)  # isinstance would evaluate a framework's lazy proxy
        if issubclass(kind, Holdfast):
            queues += value._queues.values()
        elif issubclass(kind, Queue | Task):
            queues.append(getattr(value, "queue", value))
    if not (queues := [queue for queue in queues if queue._handlers]):
        raise HoldfastError(f"{target} has no queue with tasks; it must define or import one")
    return queues


def _work(args: argparse.Namespace, parent: Connection | None = None) -> int:
    sys.path.insert(0, os.getcwd())
    try:
        queues = dict.fromkeys(queue for target in args.modules for queue in find_queues(target))
        workers = [queue.worker(concurrency=args.concurrency, grace=args.grace, service=args.service) for queue in queues]
    except Exception as error:
        _configure_logging()
        log.error("cannot start: %s", error, exc_info=not isinstance(error, HoldfastError))
        return FATAL
    _configure_logging()
    for queue in queues:
        log.info("working on %s: %s", queue.name, ", ".join(queue._handlers))
    if parent:
        threading.Thread(target=_obey, args=[parent, workers], daemon=True).start()
    try:
        run_until_signal(workers)
    except HoldfastError:  # the worker has logged it
        return FATAL
    return 0


def _obey(parent: Connection, workers: list[Worker]) -> None:
    """Shut down when the parent asks or dies. A forwarded signal could not be told from a second one."""
    with contextlib.suppress(EOFError, OSError):
        while True:
            grace = parent.recv()
            for worker in workers:
                worker.stop(grace)
    for worker in workers:
        worker.stop()


def _child(args: argparse.Namespace, parent: Connection) -> None:
    sys.exit(_work(args, parent))


def _supervise(args: argparse.Namespace) -> int:
    _configure_logging()
    context = multiprocessing.get_context("spawn")
    children: dict[BaseProcess, Connection] = {}
    signals, failed, next_start = 0, False, 0.0

    def on_signal(*_: object) -> None:
        nonlocal signals
        signals += 1

    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, on_signal)
    while children or not (signals or failed):
        if signals or failed:
            for pipe in children.values():
                with contextlib.suppress(OSError):
                    pipe.send(0 if signals > 1 else None)
        elif len(children) < args.processes and time.monotonic() >= next_start:
            receiver, sender = context.Pipe(duplex=False)
            process = context.Process(target=_child, args=(args, receiver))
            process.start()
            receiver.close()
            children[process] = sender
            continue
        multiprocessing.connection.wait([child.sentinel for child in children], 0.2)
        for child in [child for child in children if child.exitcode is not None]:
            children.pop(child).close()
            failed = failed or child.exitcode == FATAL
            if not (signals or failed):
                log.error("worker process %s ended with code %s; starting another", child.pid, child.exitcode)
                next_start = time.monotonic() + 1
    return FATAL if failed else 0
