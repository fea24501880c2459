package worker_test

import (
	"context"
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/ingress/worker"
)

func TestCompatWaitsForAHandlerThatDoesNotStop(t *testing.T) {
	t.Setenv("HOLDFAST_COMPAT", "abandon")
	q := startQueue(t, jetstream.ConsumerConfig{MaxDeliver: 1})
	failures, done := make(chan error, 10), make(chan error)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	cfg := worker.Config{Queue: "Q", OnError: func(err error) { failures <- err }, OnReady: func(error) {}}
	go func() {
		done <- worker.RunAbandoningAfter(ctx, 0, q.nc, cfg, func(ctx context.Context, _ *worker.Job) ([]byte, error) {
			<-ctx.Done()
			<-time.After(100 * time.Millisecond) // the default would have abandoned it by now
			return nil, ctx.Err()
		})
	}()
	q.publish("slow", "Holdfast-Timeout", "1s")
	if err := receive(t, failures); strings.Contains(err.Error(), "abandoned") {
		t.Error(err)
	}
	stop()
	check(t, receive(t, done))

	t.Setenv("HOLDFAST_COMPAT", "abandoned")
	err := worker.Run(ctx, q.nc, cfg, func(context.Context, *worker.Job) ([]byte, error) { return nil, nil })
	if err == nil || !strings.Contains(err.Error(), `unknown name "abandoned"`) {
		t.Errorf("got %v", err)
	}
}

func TestCompatSpellings(t *testing.T) {
	var file struct {
		Names []string `json:"names"`
		Cases []struct {
			Value   string `json:"value"`
			Unknown string `json:"unknown"`
		} `json:"cases"`
	}
	check(t, json.Unmarshal(must(os.ReadFile("../../testenv/cases/compat.json")), &file))
	for _, name := range file.Names {
		t.Setenv("HOLDFAST_COMPAT", name)
		if neverAbandon := must(worker.ReadCompat()); neverAbandon != (name == "abandon") {
			t.Errorf("%s: got %t", name, neverAbandon)
		}
	}
	for _, c := range file.Cases {
		t.Setenv("HOLDFAST_COMPAT", c.Value)
		neverAbandon, err := worker.ReadCompat()
		if (err != nil) != (c.Unknown != "") || neverAbandon != strings.HasPrefix(c.Value, "0.4") {
			t.Errorf("%q: got %t and %v", c.Value, neverAbandon, err)
		}
	}
}
