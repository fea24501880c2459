"""Produces and works under gevent, which patches after the library's import, as with gunicorn --preload."""

import asyncio
import os

import gevent.monkey
from holdfast_mq import Holdfast, Job

gevent.monkey.patch_all(ssl=False)
client = Holdfast(os.environ["NATS_URL"].replace("127.0.0.1", "localhost"))
queue, hub = client.queue("GREEN"), gevent.get_hub()


@queue.workflow("double")
def double(job: Job, n: int) -> int:
    assert gevent.get_hub() is hub, "handlers can use the application's sockets"
    return job.step("double", lambda: 2 * n)


@queue.task("negate")
async def negate(n: int) -> int:
    return await asyncio.to_thread(lambda: -n)


first = double.enqueue(21)
with gevent.Timeout(0.01, False):
    first.result()  # it must yield to the timeout, because no worker runs
with queue.worker():
    calls = [gevent.spawn(lambda n: double.enqueue(n).result(), n) for n in range(20)]
    assert [call.get() for call in calls] == list(range(0, 40, 2))
    assert (first.result(), negate.enqueue(1).result()) == (42, -1)
    assert asyncio._get_running_loop() is None, "Django's ORM would reject every query"
client.close()
