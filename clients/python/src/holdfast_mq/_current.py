"""Gives the running job to code that has no parameter for it."""

import logging

from ._job import Job
from ._runtime._handlers import CopyingHandler, has_destination
from ._worker._handler import current_run

_LEVELS = ((logging.ERROR, "error"), (logging.WARNING, "warn"), (logging.INFO, "info"))


def current_job() -> Job | None:
    """Return the job for which the caller runs, if any. A task of Django emits through it."""
    run = current_run.get()
    return run if isinstance(run, Job) else None


class JobLogHandler(CopyingHandler):
    """Copies each record to the log of the job that has written it: `logging.getLogger().addHandler(JobLogHandler())`.

    It ignores records from outside a job, and those of this library and its connection. A thread that a handler starts
    belongs to the job while it runs `job.step`, or if it has a copy of the handler's context, as with `asyncio.to_thread`.
    Unlike `Job.log`, it masks secrets as in stored errors.
    """

    def handle(self, record: logging.LogRecord) -> bool:
        fallback = logging.lastResort
        if fallback and record.levelno >= fallback.level and not has_destination(logging.getLogger(record.name)):
            fallback.handle(record)
        run = current_run.get()
        if run is None or record.name.partition(".")[0] in ("holdfast_mq", "nats"):
            return False
        run._open_output()  # it takes the library's lock, so it must precede the handler's
        return super().handle(record)

    def emit(self, record: logging.LogRecord) -> None:
        level = next((name for lowest, name in _LEVELS if record.levelno >= lowest), "debug")
        try:
            if run := current_run.get():
                run._add_log_line(run.task.queue._field_options.mask(self.format(record)), level)
        except Exception:
            self.handleError(record)
