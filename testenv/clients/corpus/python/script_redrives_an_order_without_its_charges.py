# An order dies of three declined charges. New code sends an invoice instead, and a script redrives only the orders.
# Since: 0.6.0
# Broken: 0.7.0
# Compat: relatives
# Output:
# invoiced after 3 charges
import contextlib
import json
import os
import subprocess
import time

from holdfast_mq import Holdfast, Job, PermanentError
from holdfast_mq.errors import JobDeadError, StepFailedError

queue = Holdfast().queue(os.environ["QUEUE"])
charges: list[int] = []
sends_invoices = False


@queue.task("charge")
def charge(card: int) -> None:
    charges.append(card)
    raise PermanentError("declined")


@queue.workflow("order")
def order(job: Job) -> str:
    try:
        job.map("charges", [charge.call(card) for card in range(3)])
    except StepFailedError:
        if sends_invoices:
            return "invoiced"
        raise
    return "paid"


def await_letters() -> None:
    """Wait for the four dead letters on 0.6.0, where a result can report a death before its letter is stored."""
    if os.environ.get("CORPUS_RELEASE") != "0.6.0":
        return
    words = ["holdfast", "queue", "dead", queue.name, "--count", "--json"]
    deadline = time.monotonic() + 20
    while json.loads(subprocess.check_output(words))["total"] < 4:
        if time.monotonic() > deadline:
            raise TimeoutError("the dead letters were not stored")
        time.sleep(0.01)


with queue.worker():
    handle = order.enqueue()
    with contextlib.suppress(JobDeadError):
        handle.result(timeout=20)
    await_letters()
    sends_invoices = True
    queue.redrive(task="order")
    print(handle.result(timeout=20), "after", len(charges), "charges")
