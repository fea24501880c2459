"""OpenTelemetry tracing: `Holdfast(middleware=[Tracing()])`. It needs the extra `holdfast-mq[otel]`."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from opentelemetry import trace
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

from . import Call, Job, Middleware, Snooze, Task

__all__ = ["Tracing"]


class Tracing(Middleware):
    """Records a span for each enqueue, and a child span for each run of its job."""

    def __init__(self, tracer_provider: trace.TracerProvider | None = None) -> None:
        self._tracer = trace.get_tracer("holdfast_mq", tracer_provider=tracer_provider)
        self._propagator = TraceContextTextMapPropagator()

    @contextmanager
    def enqueue(self, call: Call[Any]) -> Iterator[None]:
        # The span does not become the current one, because the jobs of one enqueue_many are siblings.
        attributes = _attributes(call.task, "send")
        span = self._tracer.start_span(f"enqueue {call.task.name}", kind=trace.SpanKind.PRODUCER, attributes=attributes)
        self._propagator.inject(call.headers, trace.set_span_in_context(span))
        with _ending(span):
            yield

    @contextmanager
    def run(self, job: Job) -> Iterator[None]:
        attributes = _attributes(job.task, "process") | {
            "messaging.message.id": str(job.seq),
            "holdfast.attempt": job.attempt,
        }
        parent = self._propagator.extract({name.lower(): value for name, value in job.headers.items()})
        span = self._tracer.start_span(f"run {job.task.name}", parent, trace.SpanKind.CONSUMER, attributes)
        with _ending(span), trace.use_span(span, record_exception=False, set_status_on_exception=False):
            yield


def _attributes(task: Task[..., Any], operation: str) -> dict[str, str | int]:
    return {
        "messaging.system": "holdfast",
        "messaging.operation.type": operation,
        "messaging.destination.name": task.queue.name,
        "holdfast.task": task.name,
    }


@contextmanager
def _ending(span: trace.Span) -> Iterator[None]:
    try:
        yield
    except Exception as error:
        if not isinstance(error, Snooze):
            span.record_exception(error)
            span.set_status(trace.StatusCode.ERROR, f"{type(error).__name__}: {error}")
        raise
    finally:
        span.end()
