"""OpenTelemetry tracing: `Holdfast(middleware=[Tracing()])`. It needs the extra `holdfast-mq[otel]`."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from opentelemetry import context, propagate, trace

from . import Call, Job, Middleware, Snooze
from ._worker._run import Ended

__all__ = ["Tracing"]


class Tracing(Middleware):
    """Records a span for each enqueue, and a child span for each run of its job. It uses the global propagator."""

    def __init__(self, tracer_provider: trace.TracerProvider | None = None) -> None:
        self._tracer = trace.get_tracer("holdfast_mq", tracer_provider=tracer_provider)

    @contextmanager
    def enqueue(self, call: Call[Any]) -> Iterator[None]:
        # The span does not become the current one, because the jobs of one enqueue_many are siblings.
        attributes = _attributes("send", call.task.queue.name, call.task.name)
        span = self._tracer.start_span(f"send {call.task.name}", kind=trace.SpanKind.PRODUCER, attributes=attributes)
        try:
            propagate.inject(call.headers, trace.set_span_in_context(span))
            yield
        except Exception as error:
            _record(span, error)
            raise
        finally:
            span.end()

    @contextmanager
    def run(self, job: Job) -> Iterator[None]:
        attributes: dict[str, Any] = _attributes("process", job.task.queue.name, job.task.name) | {
            "messaging.message.id": str(job.seq),
            "holdfast.attempt": job.attempt,
        }
        parent = propagate.extract({**{name.lower(): value for name, value in job.headers.items()}, **job.headers})
        span = self._tracer.start_span(f"process {job.task.name}", parent, trace.SpanKind.CONSUMER, attributes)
        token = context.attach(trace.set_span_in_context(span, parent))
        try:
            yield
        except BaseException as error:
            if isinstance(error, Snooze) or not (isinstance(error, Exception) or job.stopped):
                span.set_attribute("holdfast.suspended", True)
            elif failure := (error.ending.error if isinstance(error, Ended) else error):
                _record(span, failure)
            raise
        finally:
            context.detach(token)
            span.end()


def _attributes(operation: str, queue: str, task: str) -> dict[str, str | int]:
    return {
        "messaging.system": "holdfast",
        "messaging.operation.name": operation,
        "messaging.operation.type": operation,
        "messaging.destination.name": queue,
        "holdfast.task": task,
    }


def _record(span: trace.Span, error: BaseException) -> None:
    span.record_exception(error)
    span.set_attribute("error.type", type(error).__name__)
    span.set_status(trace.StatusCode.ERROR, f"{type(error).__name__}: {error}")
