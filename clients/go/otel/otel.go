package holdfastotel

import (
	"context"
	"errors"
	"strconv"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
)

// Middleware returns middleware that records spans with provider, or with the global provider if that is nil.
func Middleware(provider trace.TracerProvider) holdfast.Middleware {
	if provider == nil {
		provider = otel.GetTracerProvider()
	}
	t := tracer{provider.Tracer("github.com/holdfast-mq/holdfast/clients/go/otel")}
	return holdfast.Middleware{Enqueue: t.enqueue, Run: t.run}
}

type tracer struct{ trace.Tracer }

func (t tracer) enqueue(ctx context.Context, jobs []*holdfast.Request, next func(context.Context) error) error {
	ctx, span := t.Start(ctx, "send "+jobs[0].Task, trace.WithSpanKind(trace.SpanKindProducer),
		attributes("send", jobs[0].Queue, jobs[0].Task))
	defer span.End()
	if len(jobs) > 1 {
		span.SetAttributes(attribute.Int("messaging.batch.message_count", len(jobs)))
	}
	headers := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(ctx, headers)
	for name, value := range headers {
		for _, job := range jobs {
			job.SetHeader(name, value)
		}
	}
	err := next(ctx)
	record(span, err)
	return err
}

func (t tracer) run(ctx context.Context, job *holdfast.Job, next func(context.Context) error) error {
	headers := propagation.MapCarrier{"traceparent": job.Header("traceparent"), "tracestate": job.Header("tracestate")}
	traced, span := t.Start(propagation.TraceContext{}.Extract(ctx, headers), "process "+job.Task,
		trace.WithSpanKind(trace.SpanKindConsumer), attributes("process", job.Queue, job.Task),
		trace.WithAttributes(attribute.String("messaging.message.id", strconv.FormatUint(job.Seq, 10)),
			attribute.Int("holdfast.attempt", job.Attempt)))
	defer span.End()
	err := next(traced)
	if errors.Is(err, holdfast.ErrSuspended) || errors.Is(context.Cause(ctx), holdfast.ErrSuspended) {
		span.SetAttributes(attribute.Bool("holdfast.suspended", true))
	} else {
		record(span, err)
	}
	return err
}

func attributes(operation, queue, task string) trace.SpanStartOption { //nolint:ireturn // OpenTelemetry's type
	return trace.WithAttributes(attribute.String("messaging.system", "holdfast"),
		attribute.String("messaging.operation.name", operation), attribute.String("messaging.operation.type", operation),
		attribute.String("messaging.destination.name", queue), attribute.String("holdfast.task", task))
}

func record(span trace.Span, err error) {
	if err != nil {
		span.RecordError(err)
		span.SetStatus(codes.Error, err.Error())
	}
}
