# A Celery task that raises an exception of its `throws` is a dead letter, which a script can redrive.
# Since: 0.5.0
# Broken: 0.6.0
# Compat: celery-throws
# Output:
# dead
import json
import os
import subprocess

from celery import Celery
from celery.contrib.testing.worker import start_worker

import holdfast_mq.celery  # noqa: F401

QUEUE = os.environ["QUEUE"]
app = Celery(broker=os.environ["NATS_URL"].replace("nats://", "holdfast://"))
app.conf.task_default_queue = QUEUE


@app.task(throws=(LookupError,))
def reserve() -> None:
    raise LookupError("no seats left")


with start_worker(app, perform_ping_check=False):
    reserve.delay()
    waited = subprocess.run(["holdfast", "job", "wait", QUEUE, "1", "--json", "--timeout", "60s"], capture_output=True)
print(json.loads(waited.stdout)["state"])
