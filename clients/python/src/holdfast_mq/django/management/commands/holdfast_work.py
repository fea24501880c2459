import logging
from argparse import ArgumentParser
from typing import Any

from django.core.management.base import BaseCommand, CommandError
from django.tasks import DEFAULT_TASK_BACKEND_ALIAS, task_backends

from ...._cli import _count, _duration
from ...._io import log
from ...._worker import run_until_signal
from ....errors import HoldfastError
from ..._backend import HoldfastBackend
from ..._runner import prepare


class Command(BaseCommand):  # type: ignore[misc]
    help = "Runs the tasks of a Holdfast backend until SIGTERM or Ctrl-C."

    def add_arguments(self, parser: ArgumentParser) -> None:
        add = parser.add_argument
        add("queues", nargs="*", metavar="QUEUE", help="Default: all QUEUES of the backend.")
        add("--backend", default=DEFAULT_TASK_BACKEND_ALIAS, help="The key in TASKS. Default: %(default)s.")
        add("-c", "--concurrency", type=_count, default=10, help="Tasks at once, per queue. Default: %(default)s.")
        add("--grace", type=_duration, default="25s", help="How long a shutdown waits for tasks. Default: %(default)s.")

    def handle(self, queues: list[str], backend: str, concurrency: int, grace: float, **_: Any) -> None:
        if backend not in task_backends or not isinstance(chosen := task_backends[backend], HoldfastBackend):
            raise CommandError(f'set TASKS["{backend}"]["BACKEND"] to "holdfast_mq.django.HoldfastBackend"')
        if not (names := sorted(set(queues) or chosen.queues)):
            raise CommandError("name the queues to work on, because the backend's QUEUES is empty")
        if chosen.queues and (unknown := set(names) - chosen.queues):
            raise CommandError(f"{min(unknown)} is not in the backend's QUEUES: {', '.join(sorted(chosen.queues))}")
        if not log.hasHandlers():
            log.addHandler(logging.StreamHandler())
        try:
            workers = [prepare(chosen, name).worker(concurrency=concurrency, grace=grace) for name in names]
            self.stdout.write(f"Working on {', '.join(names)}")
            self.stdout.flush()
            run_until_signal(workers)
        except HoldfastError as error:
            raise CommandError(str(error)) from None
