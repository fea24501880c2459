# A script redrives the dead jobs of a workflow's task, and then the workflow's dead child by its handle.
# Since: 0.6.0
# Output:
# shipped
import contextlib
import json
import os
import subprocess
import time

from holdfast_mq import Holdfast, Job, PermanentError
from holdfast_mq.errors import JobDeadError

queue = Holdfast().queue(os.environ["QUEUE"])
runs: list[int] = []


@queue.task("child")
def child(job: Job) -> str:
    runs.append(job.seq)
    if len(runs) == 1:
        raise PermanentError("a bug")
    return "shipped"


@queue.workflow("order")
def order(job: Job) -> str:
    return str(job.map("children", [child.call()])[0])


def await_letters() -> None:
    """Wait for the two dead letters on 0.6.0, where a result can report a death before its letter is stored."""
    if os.environ.get("CORPUS_RELEASE") != "0.6.0":
        return
    words = ["holdfast", "queue", "dead", queue.name, "--count", "--json"]
    deadline = time.monotonic() + 20
    while json.loads(subprocess.check_output(words))["total"] < 2:
        if time.monotonic() > deadline:
            raise TimeoutError("the dead letters were not stored")
        time.sleep(0.01)


with queue.worker():
    parent = order.enqueue()
    with contextlib.suppress(JobDeadError):
        parent.result(timeout=20)
await_letters()
queue.redrive(task=order)
queue.handle(seq=runs[0]).redrive()
with queue.worker():
    print(parent.result(timeout=20))
