"""Creates a job queue, runs reports that end in different ways, and prints what became of each.

It connects to NATS_URL, or else to 127.0.0.1:4222.
"""

import asyncio
import base64
import json
import os
from typing import Any

import nats
from nats.aio.client import Client
from nats.js.api import DiscardPolicy, RetentionPolicy

from worker import Job, PermanentError, Snooze, Worker


async def create_queue(nc: Client) -> None:
    """A smaller `holdfast queue add EXPORTS`. The calls succeed again if the queue exists."""
    js = nc.jetstream()
    await js.add_stream(
        name="EXPORTS",
        subjects=["exports.>"],
        retention=RetentionPolicy.WORK_QUEUE,
        discard=DiscardPolicy.NEW,
        metadata={"holdfast.jobs": "true", "holdfast.history": "EXPORTS_HISTORY"},
    )
    await js.add_stream(name="EXPORTS_HISTORY", max_age=3600, metadata={"holdfast.history_for": "EXPORTS"})
    await js.add_consumer("EXPORTS", durable_name="workers", max_deliver=3, metadata={"holdfast.retry_base": "200ms"})


async def export(job: Job) -> bytes:
    """Stands for the real work."""
    match job.data:
        case b"malformed":
            raise PermanentError("no such table")
        case b"flaky" if job.attempt == 1:
            raise ConnectionError("the database is busy")
        case b"paged" if (page := int(job.progress or 0)) < 3:
            job.set_progress(str(page + 1))
            raise Snooze(0.1)
        case b"unwanted" | b"slow":
            try:
                while True:
                    job.set_progress("busy")
                    await asyncio.sleep(0.1)
            finally:
                print(f"stopped: {job.data.decode()}")
    return job.data + b".csv"


async def main() -> None:
    nc = await nats.connect(os.environ.get("NATS_URL", "nats://127.0.0.1:4222"), name="exporter", max_reconnect_attempts=-1)
    await create_queue(nc)
    names = ["flaky", "malformed", "paged", "unwanted", "slow"]
    jobs = {name: (await nc.jetstream().publish("exports.run", name.encode())).seq for name in names}

    async def request(verb: str, name: str, **fields: str) -> Any:
        body = json.dumps({"seq": jobs[name], **fields}).encode()
        return json.loads((await nc.request(f"$JS.API.JOB.{verb}.EXPORTS", body, timeout=35)).data)

    # A service would call loop.add_signal_handler(signal.SIGTERM, stop.set), and keep the default grace period.
    stop = asyncio.Event()
    working = asyncio.create_task(Worker(nc, "EXPORTS", export).run(stop, concurrency=4, grace=0.5))
    for name in ["unwanted", "slow"]:
        while "progress" not in await request("INFO", name):
            await asyncio.sleep(0.1)
    await request("CANCEL", "unwanted")
    for name in ["flaky", "malformed", "paged"]:
        await request("INFO", name, wait="30s")
    stop.set()
    await working

    for name in names:
        info = await request("INFO", name)
        result = base64.b64decode(info.get("result", "")).decode()
        errors = [error["text"] for error in info.get("errors", [])]
        print(f"{name}: {info['state']}, attempts {info['attempts']}, result {result!r}, errors {errors}")
    await request("CANCEL", "slow")  # so that the next run starts with an empty queue
    await nc.drain()


if __name__ == "__main__":
    asyncio.run(main())
