"""The command `holdfast-mq`, which runs the tasks of modules in supervised processes."""

import argparse
import contextlib
import importlib.util
import os
import sys

from ._client import Holdfast, Queue
from ._runtime._io import log
from ._supervisor._flags import Flags, add_flags
from ._supervisor._launch import become_supervisor
from ._supervisor._link import FATAL, Link
from ._supervisor._process import WorkerProcess
from ._supervisor._supervisor import configure_logging
from ._task import Task
from ._worker._engine import Engine, WorkerOptions
from ._worker._exit import ensure_exit
from ._worker._orm import import_tasks
from .errors import HoldfastError


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="holdfast-mq", description="Run the tasks of Python modules until SIGTERM or Ctrl-C."
    )
    add = parser.add_argument
    add("modules", nargs="+", metavar="MODULE[:QUEUE]", help="a module such as shop.tasks, or one of its queue variables")
    add_flags(parser)
    add("--service", help="take only the jobs of these tasks, and leave the rest of the queue to other services")
    args = parser.parse_args()
    flags = Flags.pick(vars(args))
    sys.path.insert(0, os.getcwd())
    if not (link := Link.inherit()):
        become_supervisor(flags, _locate_sources(args.modules), has_loaded_application=False)
    with contextlib.suppress(KeyboardInterrupt):  # during the start
        sys.exit(_work(args.modules, args.service, flags, link))


def _locate_sources(targets: list[str]) -> list[str]:
    """Return the working directory and the top-level packages of the modules, without importing them."""
    paths = [os.getcwd()]
    for target in targets:
        with contextlib.suppress(ImportError, ValueError):  # the worker process reports it
            if spec := importlib.util.find_spec(target.partition(":")[0].partition(".")[0]):
                paths += spec.submodule_search_locations or [spec.origin or "."]
    return paths


def find_queues(target: str) -> list[Queue]:
    name, _, variable = target.partition(":")
    try:
        values = vars(import_tasks(name))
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


def _work(targets: list[str], service: str | None, flags: Flags, link: Link) -> int:
    options: WorkerOptions = {"concurrency": flags.concurrency, "grace": flags.grace, "service": service}
    try:
        queues = dict.fromkeys(queue for target in targets for queue in find_queues(target))
        engines = [Engine(queue, options) for queue in queues]
    except Exception as error:
        configure_logging()
        log.error("cannot start: %s", error, exc_info=not isinstance(error, HoldfastError))
        ensure_exit(FATAL)
        return FATAL
    configure_logging()
    for queue in queues:
        log.info("working on %s: %s", queue.name, ", ".join(queue._handlers))
    return WorkerProcess(engines, flags, link).run()
