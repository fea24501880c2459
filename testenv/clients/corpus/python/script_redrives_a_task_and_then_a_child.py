# A script redrives the dead jobs of a workflow's task, and then the workflow's dead child by its handle.
# Output:
# shipped
import contextlib
import os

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


with queue.worker():
    parent = order.enqueue()
    with contextlib.suppress(JobDeadError):
        parent.result(timeout=20)
queue.redrive(task=order)
queue.handle(seq=runs[0]).redrive()
with queue.worker():
    print(parent.result(timeout=20))
