# The saved steps of stored jobs count in the quota, so that it rejects new jobs. The stored jobs still finish.
# Server: accounts { A { users: [{user: a, password: p}], jetstream { max_file: 1MB } } }
# Server: no_auth_user: a
# Output:
# rejected 10002
# [200000, 200000, 200000, 200000]
import os
import time

from holdfast_mq import Holdfast, Job
from holdfast_mq.errors import RejectedError

queue = Holdfast().queue(os.environ["QUEUE"])


@queue.workflow("report")
def report(job: Job, title: str = "") -> int:
    text = job.step("render", lambda: "x" * 200_000)
    job.sleep("review", "1h")
    return len(text)


with queue.worker():
    handles = [report.enqueue() for _ in range(4)]
    while any(handle.info().state in ("ready", "running") for handle in handles):
        time.sleep(0.05)
    try:
        report.enqueue("x" * 300_000)
    except RejectedError as error:
        print("rejected", error.code)
    for handle in handles:
        handle.run_now()
    print([handle.result(timeout=60) for handle in handles])
