"""Celery's gevent pool. As a program, it is the producer."""

import asyncio
import os

import gevent.event
import gevent.monkey
import holdfast_mq.celery  # noqa: F401
from celery import Celery

url = os.environ["NATS_URL"].replace("nats:", "holdfast:")
app = Celery("green_celery", broker=url, backend=url)
app.conf.task_acks_late = True
arrived, complete = set(), gevent.event.Event()


@app.task
def meet(n: int) -> int:
    assert asyncio._get_running_loop() is None, "Django's ORM would reject every query"
    arrived.add(n)
    if len(arrived) == 50:
        complete.set()
    complete.wait()
    return n


if __name__ == "__main__":
    gevent.monkey.patch_all(ssl=False)
    calls = [gevent.spawn(lambda n: meet.delay(n).get(), n) for n in range(50)]
    assert [call.get() for call in calls] == list(range(50))
