import pytest
from opentelemetry import baggage, context, propagate
from opentelemetry.baggage.propagation import W3CBaggagePropagator
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from holdfast_mq import Holdfast, Job
from holdfast_mq.otel import Tracing
from holdfast_mq.testing import TestClient


def test_spans_use_the_global_propagator(memory: TestClient, request: pytest.FixtureRequest) -> None:
    previous = propagate.get_global_textmap()
    request.addfinalizer(lambda: propagate.set_global_textmap(previous))
    propagate.set_global_textmap(W3CBaggagePropagator())
    spans, provider = InMemorySpanExporter(), TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(spans))

    @Holdfast(middleware=[Tracing(provider)]).queue("Q").workflow("ship", max_attempts=1)
    async def ship(job: Job) -> None:
        await job.asleep("pause", "1h")
        raise ValueError(f"{baggage.get_baggage('user')} {job.headers.get('traceparent')}")

    token = context.attach(baggage.set_baggage("user", "ada"))
    ship.enqueue()
    context.detach(token)
    with pytest.raises(ValueError, match="ada None"):
        memory.drain()
    names = "messaging.operation.name", "holdfast.suspended", "error.type"
    assert [(span.name, *map(span.attributes.get, names)) for span in spans.get_finished_spans()] == [
        ("send ship", "send", None, None),
        ("process ship", "process", True, None),
        ("process ship", "process", None, "ValueError"),
    ]
