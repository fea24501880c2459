# Middleware gives each job a scheduled_at of its own.
# Output:
# noon
import contextlib
import os
from typing import Any

from holdfast_mq import Holdfast, Job, Middleware


class Stamp(Middleware):
    def run(self, job: Any) -> contextlib.AbstractContextManager[None]:
        job.scheduled_at = "noon"
        return contextlib.nullcontext()


queue = Holdfast(middleware=[Stamp()]).queue(os.environ["QUEUE"])


@queue.task("report", max_attempts=1)
def report(job: Job) -> str:
    return str(job.scheduled_at)


with queue.worker():
    print(report.enqueue().result(timeout=45))
