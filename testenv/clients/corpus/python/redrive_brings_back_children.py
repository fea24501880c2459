# A redrive of a workflow's handle runs its dead child again, and repeats neither its saved step nor its finished child.
# Output:
# [1, 2]
# ['label 1', 'label 2', 'label 2', 'reserve']
import contextlib
import os

from holdfast_mq import Holdfast, Job, PermanentError
from holdfast_mq.errors import JobDeadError

queue = Holdfast().queue(os.environ["QUEUE"])
calls: list[str] = []
is_fixed = False


@queue.task("label")
def label(parcel: int) -> int:
    calls.append(f"label {parcel}")
    if parcel == 2 and not is_fixed:
        raise PermanentError("no such printer")
    return parcel


@queue.workflow("ship")
def ship(job: Job) -> list[int]:
    job.step("reserve", lambda: calls.append("reserve"))
    return job.map("labels", [label.call(parcel) for parcel in (1, 2)])


with queue.worker():
    handle = ship.enqueue()
    with contextlib.suppress(JobDeadError):
        handle.result(timeout=30)
    is_fixed = True
    handle.redrive()
    print(handle.result(timeout=30))
    print(sorted(calls))
