# A failure task undoes each name in `steps` that has a value, and its workflow has a map.
# Since: 0.5.0
# Broken: 0.6.0
# Compat: failure-steps
# Output:
# ['refund p1']
import os
from queue import SimpleQueue

from holdfast_mq import Holdfast, Job, PermanentError

queue = Holdfast().queue(os.environ["QUEUE"])
undone: SimpleQueue[list[str]] = SimpleQueue()
check = queue.task("check")(lambda item: item)
UNDOERS = {"charge": "refund {}".format}


@queue.task("undo")
def undo(job: Job) -> None:
    undone.put([UNDOERS[name](value) for name, value in job.failure.steps.items() if value is not None])


@queue.workflow("order", on_failure=undo)
def order(job: Job) -> None:
    job.step("charge", lambda: "p1")
    job.map("checks", [check.call(1), check.call(2)])
    raise PermanentError("sold out")


with queue.worker():
    order.enqueue()
    print(undone.get(timeout=20))
