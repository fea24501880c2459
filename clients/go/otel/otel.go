package holdfastotel

import (
	"context"
	"errors"
	"fmt"
	"slices"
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
	propagator().Inject(ctx, headers)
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
	traced, span := t.Start(propagator().Extract(ctx, jobHeaders{job}), "process "+job.Task,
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

// propagator returns the application's propagator. OpenTelemetry's default one would carry nothing.
func propagator() propagation.TextMapPropagator { //nolint:ireturn // OpenTelemetry's type
	if global := otel.GetTextMapPropagator(); len(global.Fields()) > 0 {
		return global
	}
	return propagation.NewCompositeTextMapPropagator(propagation.TraceContext{}, propagation.Baggage{})
}

// jobHeaders is a read-only carrier. A propagator may read other headers than the fields that it writes.
type jobHeaders struct{ job *holdfast.Job }

func (h jobHeaders) Get(name string) string { return h.job.Header(name) }

func (jobHeaders) Set(string, string) {}

func (h jobHeaders) Keys() []string {
	return slices.DeleteFunc(slices.Clone(propagator().Fields()), func(name string) bool { return h.Get(name) == "" })
}

func attributes(operation, queue, task string) trace.SpanStartOption { //nolint:ireturn // OpenTelemetry's type
	return trace.WithAttributes(attribute.String("messaging.system", "holdfast"),
		attribute.String("messaging.operation.name", operation), attribute.String("messaging.operation.type", operation),
		attribute.String("messaging.destination.name", queue), attribute.String("holdfast.task", task))
}

func record(span trace.Span, err error) {
	if err != nil {
		span.RecordError(err)
		span.SetAttributes(attribute.String("error.type", fmt.Sprintf("%T", err)))
		span.SetStatus(codes.Error, err.Error())
	}
}
