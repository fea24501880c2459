import logging
import os
import sys
import threading
from argparse import ArgumentParser
from typing import Any

from django.conf import settings
from django.core.management.base import BaseCommand, CommandError
from django.tasks import DEFAULT_TASK_BACKEND_ALIAS, task_backends

from ...._runtime._handlers import has_destination
from ...._runtime._io import log
from ...._supervisor._flags import Flags, add_flags
from ...._supervisor._launch import become_supervisor
from ...._supervisor._link import Link
from ...._supervisor._process import WorkerProcess, work_alone
from ....errors import HoldfastError
from ..._backend import HoldfastBackend
from ..._runner import Runner


class Command(BaseCommand):  # type: ignore[misc]
    help = "Runs the tasks of a Holdfast backend until SIGTERM or Ctrl-C."

    _owns_process = False

    def add_arguments(self, parser: ArgumentParser) -> None:
        add = parser.add_argument
        add("queues", nargs="*", metavar="QUEUE", help="the queues to work on (default: all QUEUES of the backend)")
        add("--backend", default=DEFAULT_TASK_BACKEND_ALIAS, help="the key in TASKS (default: %(default)s)")
        add_flags(parser)

    def run_from_argv(self, argv: list[str]) -> None:
        # Worker processes repeat the command line. A program that merely calls the command must not be repeated.
        self._owns_process = argv[1] in sys.orig_argv and threading.current_thread() is threading.main_thread()
        super().run_from_argv(argv)

    def handle(self, queues: list[str], backend: str, **options: Any) -> None:
        if backend not in task_backends or not isinstance(chosen := task_backends[backend], HoldfastBackend):
            raise CommandError(f'set TASKS["{backend}"]["BACKEND"] to "holdfast_mq.django.HoldfastBackend"')
        if not (names := sorted(set(queues) or chosen.queues)):
            raise CommandError("name the queues to work on, because the backend's QUEUES is empty")
        if chosen.queues and (unknown := set(names) - chosen.queues):
            raise CommandError(f"{min(unknown)} is not in the backend's QUEUES: {', '.join(sorted(chosen.queues))}")
        flags, link = Flags.pick(options), Link.inherit()
        if not link and self._owns_process:
            become_supervisor(flags, [os.getcwd(), str(getattr(settings, "BASE_DIR", "."))], has_loaded_application=True)
        if not link and (flags.processes > 1 or flags.max_jobs or flags.max_memory or flags.reload):
            raise CommandError(
                "call_command works in the calling process; "
                "for --processes, --max-jobs, --max-memory or --reload, run `manage.py holdfast_work`"
            )
        _configure_logging()
        try:
            engines = [
                Runner(chosen, name, {"concurrency": flags.concurrency, "grace": flags.grace}).engine for name in names
            ]
            self.stdout.write(f"Working on {', '.join(names)}")
            self.stdout.flush()
            with chosen._unsent.sweeping():
                if not link:
                    work_alone(engines, flags)
                elif code := WorkerProcess(engines, flags, link).run():
                    sys.exit(code)
        except HoldfastError as error:
            raise CommandError(str(error)) from None


def _configure_logging() -> None:
    if not has_destination(log):
        log.addHandler(logging.StreamHandler())
        log.setLevel(log.level or logging.INFO)
    for escaping in log.filters:  # Django logs a task's exception too
        logging.getLogger("django.tasks").addFilter(escaping)
