package holdfastotel_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/baggage"
	"go.opentelemetry.io/otel/propagation"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
	holdfastotel "github.com/holdfast-mq/holdfast/clients/go/otel"
)

func TestRunsAreChildrenOfTheEnqueue(t *testing.T) {
	recorder := tracetest.NewSpanRecorder()
	provider := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(recorder))
	c := holdfast.NewTestClient(holdfast.WithMiddleware(holdfastotel.Middleware(provider)))
	ship := holdfast.NewWorkflow[int, any]("ORDERS", "ship")
	if _, err := ship.Enqueue(t.Context(), c.Client, 17, holdfast.MaxAttempts(1)); err != nil {
		t.Fatal(err)
	}
	failure := errors.New("no courier")
	err := c.Drain(t.Context(), ship.Handle(func(ctx context.Context, job *holdfast.Job, _ int) (any, error) {
		if err := holdfast.Sleep(ctx, job, "pause", time.Hour); err != nil {
			return nil, err
		}
		return nil, failure
	}))
	if !errors.Is(err, failure) {
		t.Fatal(err)
	}

	var got []string
	spans := recorder.Ended()
	for _, span := range spans {
		child := span.Parent().SpanID() == spans[0].SpanContext().SpanID()
		got = append(got, fmt.Sprint(span.Name(), ", ", span.SpanKind(), ", ", span.Status().Code, ", ", child))
	}
	want := []string{"send ship, producer, Unset, false", "process ship, consumer, Unset, true", "process ship, consumer, Error, true"}
	if !slices.Equal(got, want) {
		t.Errorf("spans: %q, want %q", got, want)
	}
	if failed := spans[len(spans)-1].Attributes(); !slices.Contains(failed, attribute.String("error.type", "*errors.errorString")) {
		t.Errorf("the failed run has no error.type: %v", failed)
	}
}

func TestBaggageReachesTheHandler(t *testing.T) {
	for _, global := range []propagation.TextMapPropagator{propagation.Baggage{}, propagation.NewCompositeTextMapPropagator()} {
		otel.SetTextMapPropagator(global)
		c := holdfast.NewTestClient(holdfast.WithMiddleware(holdfastotel.Middleware(sdktrace.NewTracerProvider())))
		ship := holdfast.NewTask[int, int]("ORDERS", "ship")
		request := propagation.Baggage{}.Extract(t.Context(), propagation.MapCarrier{"baggage": "user=ada"})
		if _, err := ship.Enqueue(request, c.Client, 17); err != nil {
			t.Fatal(err)
		}
		var got, parent string
		err := c.Drain(t.Context(), ship.Handle(func(ctx context.Context, job *holdfast.Job, n int) (int, error) {
			got, parent = baggage.FromContext(ctx).String(), job.Header("traceparent")
			return n, nil
		}))
		if unset := len(global.Fields()) == 0; err != nil || got != "user=ada" || (parent != "") != unset {
			t.Errorf("with %T: baggage %q, traceparent %q, error %v", global, got, parent, err)
		}
	}
}
