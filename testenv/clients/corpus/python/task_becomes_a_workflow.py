# A job that a task has suspended continues when the task has become a workflow.
# Since: 0.5.0
# Output:
# charged
# shipped T1
import os
import time

from holdfast_mq import Holdfast, Job

before, after = Holdfast().queue(os.environ["QUEUE"]), Holdfast().queue(os.environ["QUEUE"])


def order(job: Job) -> str:
    job.step("charge", print, "charged")
    return f"shipped {job.wait_for('packed', '1h')}"


handle = before.task("order")(order).enqueue()
with before.worker():
    while handle.info().state in ("ready", "running"):
        time.sleep(0.05)
after.workflow("order")(order)
with after.worker():
    handle.signal("packed", "T1")
    print(handle.result(timeout=60))
