# A new job whose arguments do not fit its handler dies at once, so that its caller learns of it.
# Output:
# JobDeadError
import os

from holdfast_mq import Holdfast
from holdfast_mq.errors import JobFailedError

producer, worker = Holdfast().queue(os.environ["QUEUE"]), Holdfast().queue(os.environ["QUEUE"])


@producer.task("charge")
def old_charge(cents: str) -> None: ...


@worker.task("charge")
def charge(cents: int) -> None: ...


with worker.worker():
    try:
        old_charge.enqueue("many").result(timeout=60)
    except JobFailedError as error:
        print(type(error).__name__)
