# A task whose result is too large has done its work, so only its reader fails.
# Output:
# done
# EncodeError
import json
import os
import subprocess

from celery import Celery
from celery.contrib.testing.worker import start_worker

import holdfast_mq.celery  # noqa: F401

QUEUE = os.environ["QUEUE"]
URL = os.environ["NATS_URL"].replace("nats://", "holdfast://")
app = Celery(broker=URL, backend=URL)
app.conf.task_default_queue = QUEUE


@app.task
def report() -> str:
    return "x" * 20_000_000


with start_worker(app, perform_ping_check=False):
    result = report.delay()
    waited = subprocess.run(["holdfast", "job", "wait", QUEUE, "1", "--json", "--timeout", "60s"], capture_output=True)
    print(json.loads(waited.stdout)["state"])
    print(type(result.get(propagate=False, disable_sync_subtasks=False)).__name__)
