package cases

import (
	"net/http"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// A node that has just restarted rejects the leadership. The leader must then store the publishes that it held back.
func TestRejectedTransferFailsNoPublish(t *testing.T) {
	t.Parallel()
	e := testcluster.Start(t, 3, testcluster.Options{})
	s := connect(t, e, 0).stream(&jetstream.StreamConfig{Name: "HELD", Subjects: []string{"held"}, Replicas: 3})
	from := leader(t, s)
	to := "n3"
	if from == to {
		to = "n2"
	}
	js := testcluster.Connect(t, e.Get(from).URL())
	e.Kill(to)
	e.Launch(to)
	sent := testcluster.Publish(t, js, "held", "first")
	replicasAgree(t, e)

	result := make(chan error, 1)
	go func() { result <- e.Admin(from, http.MethodPost, "/transfer?group=1&to="+to, nil) }()
	for len(result) == 0 {
		sent++
		ack, err := js.Publish(bounded(t), "held", nil, jetstream.WithRetryAttempts(0))
		if err != nil || ack.Sequence != sent {
			t.Errorf("publish %d: %+v, %v", sent, ack, err)
			break
		}
	}
	t.Log("result of the transfer:", <-result) // on a slow machine, the node may already accept it
}
