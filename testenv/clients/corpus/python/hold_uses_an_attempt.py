# A hold can use its job's attempt. It stops only its tenant until the queue is resumed.
# Output:
# job is dead: RetryAfter: too many requests
# other
# ready hold
# acme
import os

from holdfast_mq import Holdfast, Job, RetryAfter
from holdfast_mq.errors import JobDeadError

queue = Holdfast().queue(os.environ["QUEUE"])


@queue.task("sync", max_attempts=1)
def sync(job: Job, rejected: bool) -> str | None:
    if rejected:
        raise RetryAfter(3600, "too many requests", hold="tenant", uses_attempt=True)
    return job.tenant


with queue.worker():
    try:
        sync.using(tenant="acme").enqueue(True).result(timeout=30)
    except JobDeadError as error:
        print("job is dead:", error.last_error.splitlines()[0])
    held = sync.using(tenant="acme").enqueue(False)
    print(sync.using(tenant="other").enqueue(False).result(timeout=30))
    print(held.info().state, held.info().held_by)
    queue.resume()
    print(held.result(timeout=30))
