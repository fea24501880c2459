import {
  context,
  propagation,
  ROOT_CONTEXT,
  type Span,
  SpanKind,
  SpanStatusCode,
  trace,
  type Tracer,
} from "@opentelemetry/api";
import type { Middleware } from "./holdfast.js";

/**
 * Returns middleware that records a span for each enqueue and each run, in one trace. It uses the application's
 * propagator, which by default sets the headers `traceparent` and `tracestate`.
 *
 * @example
 * const holdfast = new Holdfast({ middleware: [openTelemetry()] });
 */
export function openTelemetry(options: { tracer?: Tracer } = {}): Middleware {
  const tracer = options.tracer ?? trace.getTracer("@holdfast-mq/client");
  const attributes = (job: { queue: string; task: string }, type: string) => ({
    "messaging.system": "holdfast",
    "messaging.operation.type": type,
    "messaging.destination.name": job.queue,
    "holdfast.task": job.task,
  });
  return {
    enqueue(job, next) {
      const start = { kind: SpanKind.PRODUCER, attributes: attributes(job, "send") };
      return tracer.startActiveSpan(`enqueue ${job.task}`, start, (span) =>
        record(span, async () => {
          propagation.inject(trace.setSpan(context.active(), span), job.headers);
          const stored = await next();
          span.setAttribute("messaging.message.id", String(stored.seq));
          return stored;
        }),
      );
    },
    run(job, next) {
      const start = { kind: SpanKind.CONSUMER, attributes: attributes(job, "process") };
      return tracer.startActiveSpan(`run ${job.task}`, start, propagation.extract(ROOT_CONTEXT, job.headers), (span) => {
        span.setAttributes({ "messaging.message.id": String(job.seq), "holdfast.attempt": job.attempt });
        return record(span, next, () => job.suspended);
      });
    },
  };
}

async function record<T>(span: Span, work: () => Promise<T>, suspended = () => false): Promise<T> {
  try {
    return await work();
  } catch (error) {
    if (!suspended()) {
      span.recordException(error instanceof Error ? error : String(error));
      span.setStatus({ code: SpanStatusCode.ERROR });
    }
    throw error;
  } finally {
    span.end();
  }
}
