# For nats.py: every ack level replies, headers arrive unencoded, a nak's own delay holds, and ack_wait counts nanoseconds.
# Output:
# quorum True
# leader True
# none True
# müller
# attempt 2
# 30
import asyncio
import json
import os
import subprocess

import nats

QUEUE = os.environ["QUEUE"]


async def main() -> None:
    nc = await nats.connect(os.environ["NATS_URL"])
    js = nc.jetstream(timeout=60)
    await js.add_stream(name=f"{QUEUE}PLAIN")
    for level in "quorum", "leader", "none":
        ack = await js.publish(f"{QUEUE}PLAIN", headers={"Holdfast-Ack": level})
        print(level, ack.stream == f"{QUEUE}PLAIN")

    subprocess.run(["holdfast", "queue", "add", QUEUE, "--retry-base", "1h"], check=True, capture_output=True)
    await js.publish(f"{QUEUE.lower()}.send", headers={"Holdfast-Tenant": "müller"})
    workers = await js.pull_subscribe_bind("workers", QUEUE)
    [job] = await workers.fetch(timeout=60)
    print(job.headers["Holdfast-Tenant"])
    await job.nak(delay=0.01)
    [job] = await workers.fetch(timeout=60)
    print("attempt", job.metadata.num_delivered)

    request = {"stream_name": f"{QUEUE}PLAIN", "config": {"durable_name": "c", "ack_policy": "explicit", "ack_wait": 30}}
    reply = await nc.request(f"$JS.API.CONSUMER.CREATE.{QUEUE}PLAIN.c", json.dumps(request).encode(), timeout=60)
    print(json.loads(reply.data)["config"]["ack_wait"])
    await nc.close()


asyncio.run(main())
