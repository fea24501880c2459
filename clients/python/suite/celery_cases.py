"""The cases of testenv/clients/celery_cases_test.go. Each has a node of its own, and starts the workers that it needs."""

# mypy: disable-error-code="untyped-decorator"

import contextlib
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from celery_app import app, note, rejected, until


@contextlib.contextmanager
def worker(*flags: str) -> Iterator["subprocess.Popen[bytes]"]:
    """Run a worker, whose `hold` tasks wait for the file `release`."""
    command = [sys.executable, "-m", "celery", "-q", "-A", "celery_cases", "worker", "--without-mingle", *flags]
    with subprocess.Popen(command, env={**os.environ, "WORKER": "release"}) as process:
        try:
            yield process
        except BaseException:
            process.kill()
            raise
        process.terminate()


def runs(event: str) -> list[str]:
    """Return the names of the tasks that have recorded an event, in order."""
    return [line.split()[1] for line in Path("runs").read_text().splitlines() if line.startswith(f"{event} ")]


def priorities() -> None:
    rejected("0 to 9, not 10", priority=10)
    app.amqp.queues.add("capped", max_priority=5)
    for priority in (1, 5, 200):
        note.apply_async([priority, 1], queue="capped", priority=priority)
    with worker("-P", "solo", "-Q", "capped"):
        until(lambda: len(runs("end")) == 3)
    assert runs("start")[:2] == ["5", "200"], runs("start")
