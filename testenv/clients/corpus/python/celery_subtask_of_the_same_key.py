# A Celery task may wait for a subtask that has its own key.
# Since: 0.4.0
# Broken: 0.5.0
# Compat: celery-keys
# Output:
# 500
import os

from celery import Celery
from celery.contrib.testing.worker import start_worker

import holdfast_mq.celery  # noqa: F401

QUEUE = os.environ["QUEUE"]
app = Celery(broker=os.environ["NATS_URL"].replace("nats://", "holdfast://"), backend="cache+memory://")
app.conf.task_default_queue = QUEUE
KEY = {"holdfast_key": "order-7"}


@app.task
def price() -> int:
    return 500


@app.task
def checkout() -> object:
    return price.apply_async(headers=KEY).get(timeout=10, interval=0.02, disable_sync_subtasks=False)


with start_worker(app, pool="threads", concurrency=2, perform_ping_check=False):
    print(checkout.apply_async(headers=KEY).get(timeout=60, interval=0.02))
