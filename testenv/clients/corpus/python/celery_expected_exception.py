# An exception that a Celery task lists in `throws` reaches its caller, and leaves no dead letter.
# Output:
# SoldOut('no seats left')
# dead letters: 0
import json
import os
import subprocess

from celery import Celery
from celery.contrib.testing.worker import start_worker

import holdfast_mq.celery  # noqa: F401

QUEUE = os.environ["QUEUE"]
app = Celery(broker=os.environ["NATS_URL"].replace("nats://", "holdfast://"), backend="cache+memory://")
app.conf.task_default_queue = QUEUE


class SoldOut(Exception):
    pass


@app.task(throws=(SoldOut,))
def reserve() -> None:
    raise SoldOut("no seats left")


with start_worker(app, perform_ping_check=False):
    print(repr(reserve.delay().get(timeout=60, interval=0.02, propagate=False)))
print("dead letters:", len(json.loads(subprocess.check_output(["holdfast", "queue", "dead", QUEUE.upper(), "--json"]))))
