package scenarios_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/ports"
)

func TestLeadersExchangeReportsWhileASuspectRuns(t *testing.T) {
	t.Parallel()
	const prefix = "\x00processes"
	var lastQuery atomic.Value
	layout := &ports.Layout{Groups: []uint32{1, 2}, Open: []uint32{1}}
	cfg := Config{
		Layout: func() *ports.Layout { return layout },
		AskLeader: func(_ context.Context, _ uint32, query []byte) ([]byte, error) {
			lastQuery.Store(string(query))
			return []byte(`{"group":2,"accounts":{"A":{"2":{"running":1}}}}`), nil
		},
	}
	withHistory(t, cfg, nil, func(t *testing.T, n *node) {
		pull := func(process int) []sent {
			return n.Deliveries(n.pullAs("p", fmt.Sprintf(`"no_wait":true,"holdfast_process":%d`, process)))
		}
		n.PublishJob("s.a")
		pull(1)
		pass(pastLease)
		if lastQuery.Load() != nil {
			t.Fatalf("sent %q before a suspect ran", lastQuery.Load())
		}
		pull(2)
		if pass(time.Second); lastQuery.Load() != prefix+`{"group":1,"accounts":{"A":{"2":{"running":1,"suspects":1}}}}` {
			t.Fatalf("sent %q", lastQuery.Load())
		}
		pass(pastLease)
		if lastQuery.Load() != prefix+`{"group":1}` {
			t.Fatalf("the last report is %q", lastQuery.Load())
		}
		errors := n.jobCall("INFO", m{"seq": 1}).Errors
		if strings.Contains(errors[0].Text, "only this job") || !strings.Contains(errors[1].Text, "this job and others") {
			t.Errorf("the errors are %+v", errors)
		}

		n.jobCall("CANCEL", m{"seq": 1})
		n.PublishJob("s.a")
		n.PublishJob("s.a")
		pull(3)
		reply, err := n.Server.ServeQuery(1, []byte(prefix+`{"group":2,"accounts":{"A":{"3":{"claimed_by":2}}}}`))
		if err != nil || string(reply) != `{"group":1,"accounts":{"A":{"3":{"running":1}}}}` {
			t.Fatalf("the reply to a claim is %s (%v)", reply, err)
		}
		if len(pull(3)) != 0 {
			t.Error("a claimed process got a job")
		}
		if pass(3 * time.Second); len(pull(3)) != 1 {
			t.Error("the claim of a silent group has not expired")
		}
	})
}
