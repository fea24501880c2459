# Without options, a workflow ends despite unread messages, reads a bare signal as None, and runs a renamed step again.
# Output:
# old name
# new name
# signal None
# rounds 1
import os
import time

from holdfast_mq import Holdfast, Job

queue = Holdfast().queue(os.environ["QUEUE"])
step_name, rounds = "old name", []


@queue.workflow("order")
def order(job: Job) -> str:
    job.step(step_name, print, step_name)
    value = job.wait_for("go", "1h")
    job.step("count", rounds.append, 1)
    return f"signal {value}"


with queue.worker():
    handle = order.enqueue()
    while handle.info().state in ("ready", "running"):
        time.sleep(0.05)
    step_name = "new name"
    handle.send("chat", "never read")
    handle.signal("go", None)
    print(handle.result(timeout=60))
print("rounds", len(rounds))
