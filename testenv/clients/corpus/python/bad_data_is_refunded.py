# A workflow dies if a step's reply lacks a field, or a child returns None. Its failure task then refunds it.
# Since: 0.5.0
# Broken: 0.6.0
# Compat: bad-data
# Output:
# refund reply p1
# refund child p1
import os
from dataclasses import dataclass
from queue import SimpleQueue
from typing import Any

from holdfast_mq import Holdfast, Job

queue = Holdfast().queue(os.environ["QUEUE"])
refunds: SimpleQueue[str] = SimpleQueue()


@dataclass
class Label:
    number: str


def fetch_label() -> Label:
    reply: Any = {}
    return reply


@queue.task("pack")
def pack() -> Label:
    return None


@queue.task("refund")
def refund(job: Job, fault: str) -> None:
    refunds.put(f"refund {fault} {job.failure.steps['charge']}")


@queue.workflow("order", on_failure=refund)
def order(job: Job, fault: str) -> None:
    job.step("charge", lambda: "p1")
    if fault == "reply":
        job.step("label", fetch_label)
    else:
        job.map("pack", [pack.call()])


with queue.worker():
    for fault in ("reply", "child"):
        order.enqueue(fault)
        print(refunds.get(timeout=20))
