# With Celery's default settings, a failed task becomes a dead letter.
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


@app.task
def send() -> None:
    raise ValueError("bad address")


with start_worker(app, perform_ping_check=False):
    send.delay()
    waited = subprocess.run(["holdfast", "job", "wait", QUEUE, "1", "--json", "--timeout", "60s"], capture_output=True)
print(json.loads(waited.stdout)["state"])
