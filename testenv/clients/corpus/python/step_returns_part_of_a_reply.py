# A step may describe part of a reply with a TypedDict. It is saved, so a retry does not charge again.
# Output:
# charged
# {'id': 'ch_1', 'amount': 500}
import os
from typing import Any, TypedDict

from holdfast_mq import Holdfast, Job

queue = Holdfast().queue(os.environ["QUEUE"])


class Payment(TypedDict):
    id: str


def charge() -> Payment:
    print("charged")
    reply: Any = {"id": "ch_1", "amount": 500}
    return reply


@queue.workflow("order", backoff="10ms")
def order(job: Job) -> Payment:
    payment = job.step("charge", charge)
    if job.attempt == 1:
        raise ConnectionError
    return payment


with queue.worker():
    print(order.enqueue().result(timeout=60))
