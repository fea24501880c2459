# The async handlers of two queues share a loop, each run has a fresh context, and spans are named as in Go.
# Bytes and a timedelta arrive as they were sent.
# Output:
# one loop: True
# nobody b'\xff' 0:01:30
# ['process echo', 'send echo']
import asyncio
import contextvars
import os
from datetime import timedelta

from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from holdfast_mq import Holdfast
from holdfast_mq.otel import Tracing

spans, provider = InMemorySpanExporter(), TracerProvider()
provider.add_span_processor(SimpleSpanProcessor(spans))
client = Holdfast(middleware=[Tracing(provider)])
first, second = client.queue(os.environ["QUEUE"]), client.queue(os.environ["QUEUE"] + "B")
user = contextvars.ContextVar("user", default="nobody")


async def loop() -> int:
    return id(asyncio.get_running_loop())


@first.task("echo")
async def echo(data: bytes, span: timedelta) -> str:
    return f"{user.get()} {data!r} {span}"


tasks = [queue.task("loop")(loop) for queue in (first, second)]
user.set("ada")
with first.worker(), second.worker():
    print("one loop:", len({task.enqueue().result(timeout=60) for task in tasks}) == 1)
    print(echo.enqueue(b"\xff", timedelta(seconds=90)).result(timeout=60))
print(sorted(span.name for span in spans.get_finished_spans() if "echo" in span.name))
