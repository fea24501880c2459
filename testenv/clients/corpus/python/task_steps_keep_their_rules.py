# In a task, a step's error reaches the handler at once, and the next attempt skips the saved steps.
# Since: 0.4.0
# Output:
# charged
# ConnectionError in attempt 1
# shipped in attempt 2
import os

from holdfast_mq import Holdfast, Job

queue = Holdfast().queue(os.environ["QUEUE"])


def ship(attempt: int) -> str:
    if attempt == 1:
        raise ConnectionError
    return f"shipped in attempt {attempt}"


@queue.task("order", backoff="10ms")
def order(job: Job) -> str:
    job.step("charge", print, "charged")
    try:
        return job.step("ship", ship, job.attempt)
    except ConnectionError:
        print("ConnectionError in attempt", job.attempt)
        raise


with queue.worker():
    print(order.enqueue().result(timeout=60))
