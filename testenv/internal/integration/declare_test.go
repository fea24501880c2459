package integration

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// The streams of a declared queue must meet in one of several groups, and the first publish and pull through any node
// must find its leader.
func TestDeclaredQueuesWorkAtOnceOnEveryNode(t *testing.T) {
	t.Parallel()
	cluster := testcluster.Start(t, 3, testcluster.Options{Configure: func(cfg *node.Config) { cfg.Groups = 3 }})
	var all sync.WaitGroup
	for i := range 12 {
		c := copyClient{testcluster.Connect(t, cluster.Nodes[i%3].URL()), t, "$JS.API"}
		queue, service := fmt.Sprint("q", i%4), fmt.Sprint("s", i)
		all.Go(func() {
			testcluster.Retry(t, func(context.Context) error {
				body := fmt.Appendf(nil, `{"service":%q,"tasks":[%[1]q]}`, service)
				return c.request("$JS.API.JOB.DECLARE."+queue, body, new(jsapi.DeclareResponse))
			})
			job := &nats.Msg{Subject: queue + "." + service, Header: nats.Header{jsapi.HdrJobID: {service}}}
			if _, err := c.Conn().RequestMsgWithContext(bounded(t), job); err != nil {
				t.Errorf("the first publish of %s: %v", service, err)
			}
			got, err := c.Conn().RequestWithContext(bounded(t), "$JS.API.CONSUMER.MSG.NEXT."+queue+"."+service, nil)
			if err != nil || got.Subject != job.Subject {
				t.Errorf("the first pull of %s: %v, %v", service, got, err)
			}
		})
	}
	all.Wait()
}

func TestDeclaresBeyondMaxStreamsLeaveNoStream(t *testing.T) {
	t.Parallel()
	cluster := startWithFile(t, 1, `accounts { A { jetstream { max_streams: 5 }, users: [{user: u, password: p}] } }, no_auth_user: u`)
	c := copyClient{testcluster.Connect(t, cluster.Nodes[0].URL()), t, "$JS.API"}
	var all sync.WaitGroup
	var rejected atomic.Int32
	for i := range 4 {
		all.Go(func() {
			testcluster.Retry(t, func(context.Context) error {
				err := c.request(fmt.Sprint("$JS.API.JOB.DECLARE.q", i), nil, new(jsapi.DeclareResponse))
				if jsapi.IsCode(err, jsapi.CodeMaximumStreamsLimit) && strings.Contains(err.Error(), "raise max_streams") {
					rejected.Add(1)
					return nil
				}
				return err
			})
		})
	}
	all.Wait()
	var names struct{ Streams []string }
	noError(t, c.request("$JS.API.STREAM.NAMES", nil, &names))
	if len(names.Streams) != 3 || rejected.Load() != 3 {
		t.Errorf("%d queues were rejected, and the streams are %v", rejected.Load(), names.Streams)
	}
}
