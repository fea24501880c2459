# A dashboard finds the spans by their names.
# Since: 0.4.0
# Broken: 0.5.0
# Compat: span-names
# Output:
# ['enqueue ship', 'run ship']
import os

from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from holdfast_mq import Holdfast
from holdfast_mq.otel import Tracing

spans, provider = InMemorySpanExporter(), TracerProvider()
provider.add_span_processor(SimpleSpanProcessor(spans))
queue = Holdfast(middleware=[Tracing(provider)]).queue(os.environ["QUEUE"])
ship = queue.task("ship")(lambda: None)

with queue.worker():
    ship.enqueue().result(timeout=60)
print(sorted(span.name for span in spans.get_finished_spans()))
