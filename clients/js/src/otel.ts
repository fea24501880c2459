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
import { checkOptions } from "./codec/options.js";
import type { Middleware } from "./api/options.js";

/**
 * Returns middleware that records a span for each enqueue and each run, in one trace. It uses the application's
 * propagator, which by default sets the headers `traceparent`, `tracestate` and `baggage`.
 *
 * @example
 * const holdfast = new Holdfast({ middleware: [openTelemetry()] });
 */
export function openTelemetry(options: { tracer?: Tracer } = {}): Middleware {
  checkOptions(options, ["tracer"]);
  const tracer = options.tracer ?? trace.getTracer("@holdfast-mq/client");
  const attributes = (job: { queue: string; task: string }, type: string) => ({
    "messaging.system": "holdfast",
    "messaging.operation.name": type,
    "messaging.operation.type": type,
    "messaging.destination.name": job.queue,
    "holdfast.task": job.task,
  });
  return {
    enqueue(job, next) {
      const start = { kind: SpanKind.PRODUCER, attributes: attributes(job, "send") };
      return tracer.startActiveSpan(`send ${job.task}`, start, (span) =>
        record(span, async () => {
          propagation.inject(trace.setSpan(context.active(), span), job.headers);
          const stored = await next();
          span.setAttribute("messaging.message.id", String(stored.seq));
          return stored;
        }),
      );
    },
    run(job, next) {
      const ofRun = { "messaging.message.id": String(job.seq), "holdfast.attempt": job.attempt };
      const start = { kind: SpanKind.CONSUMER, attributes: { ...attributes(job, "process"), ...ofRun } };
      const lowered = Object.fromEntries(Object.entries(job.headers).map(([name, value]) => [name.toLowerCase(), value]));
      const parent = propagation.extract(ROOT_CONTEXT, { ...lowered, ...job.headers });
      return tracer.startActiveSpan(`process ${job.task}`, start, parent, (span) => record(span, next, () => job.suspended));
    },
  };
}

async function record<T>(span: Span, work: () => Promise<T>, suspended = () => false): Promise<T> {
  try {
    return await work();
  } catch (error) {
    if (suspended()) {
      span.setAttribute("holdfast.suspended", true);
    } else {
      span.recordException(error instanceof Error ? error : String(error));
      span.setAttribute("error.type", error instanceof Error ? error.name : "_OTHER");
      span.setStatus({ code: SpanStatusCode.ERROR, message: String(error) });
    }
    throw error;
  } finally {
    span.end();
  }
}
