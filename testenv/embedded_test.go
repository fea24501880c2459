package testenv_test

import (
	"context"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/ingress/worker"
	"github.com/holdfast-mq/holdfast/testenv"
)

func TestEmbeddedNode(t *testing.T) {
	nc, err := nats.Connect(testenv.Start(t).URL())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	ctx := t.Context()
	if _, err := nc.RequestWithContext(ctx, "$JS.API.JOB.DECLARE.ORDERS", []byte("{}")); err != nil {
		t.Fatal(err)
	}
	if _, err := nc.RequestWithContext(ctx, "orders.ship", []byte("lamp")); err != nil {
		t.Fatal(err)
	}
	var shipped string
	err = worker.RunOne(ctx, nc, worker.Config{Queue: "ORDERS"}, func(_ context.Context, job *worker.Job) ([]byte, error) {
		shipped = string(job.Data)
		return nil, nil
	})
	if err != nil || shipped != "lamp" {
		t.Errorf("shipped %q, error %v", shipped, err)
	}
}
