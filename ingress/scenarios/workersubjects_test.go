package scenarios_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// workerRequests returns a pull, an ack and a flow control reply for consumer C of a stream.
func workerRequests(stream string) []string {
	return []string{
		"$JS.API.CONSUMER.MSG.NEXT." + stream + ".C", "$JS.ACK." + stream + ".C.1.1.1.0.0", "$JS.FC." + stream + ".C.abcd",
	}
}

func TestSubscriptionsPerStream(t *testing.T) {
	t.Parallel()
	for groups, want := range map[uint32]int{1: 1, 2: 4} {
		all := []uint32{1, 2}[:groups]
		inWorld(t, Config{Layout: func() *Layout { return &Layout{Groups: all, Open: all} }}, func(t *testing.T, n *node) {
			before := n.Hub.Client.Count()
			n.CreateStream(nil)
			if got := n.Hub.Client.Count() - before; got != want {
				t.Errorf("%d groups: the stream has %d subscriptions, want %d", groups, got, want)
			}
			n.CreateConsumer("C", nil)
			n.Publish("s.a", "", "job")
			got := n.Deliveries(n.Pull("C", pullOne))
			if len(got) != 1 {
				t.Fatalf("%d groups: deliveries: %+v", groups, got)
			}
			n.Reply(n.Send(got[0].Reply, "", "+ACK"))
			if info := n.ConsumerInfo("C"); info.AckFloor.Stream != 1 {
				t.Errorf("%d groups: after the ack: %+v", groups, info)
			}
			n.EndTerm()
			for _, subject := range workerRequests("S") {
				watchers := 0
				if strings.Contains(subject, ".MSG.NEXT.") { // every node watches its clients' pulls
					watchers = 1
				}
				if got := n.Hub.Client.Inject(Msg{Subject: subject}); got != watchers {
					t.Errorf("%d groups: %s has %d subscriptions after the term, want %d", groups, subject, got, watchers)
				}
			}
		})
	}
}

func TestWorkerOfAMissingStreamGetsNoResponders(t *testing.T) {
	t.Parallel()
	imported := func(_, subject string) bool { return strings.Contains(subject, ".IMPORTED.") }
	inWorld(t, Config{Imported: imported}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		must[jsapi.SuccessResponse](n, "STREAM.DELETE.S", nil)
		for _, subject := range append(workerRequests("S"), workerRequests("NEVER")...) {
			want := fmt.Sprintf("NATS/1.0 503\r\nNats-Subject: %s\r\n\r\n", subject)
			if got := n.Reply(n.Send(subject, "", "")); got.Header != want {
				t.Errorf("%s: %+v", subject, got)
			}
		}
		for _, subject := range workerRequests("IMPORTED") {
			n.WantNoReply(n.Send(subject, "", ""), "another account replies")
		}
		n.Term.Set(func() { n.Term.Lease = false })
		for _, subject := range workerRequests("NEVER") {
			n.WantNoReply(n.Send(subject, "", ""), "the next leader may have the stream")
		}
	})
}

func TestLeadersSubscribeOnceTheHubKnowsAStreamsAcks(t *testing.T) {
	t.Parallel()
	var announced atomic.Bool
	subscribed := func(_, subject string) bool { return announced.Load() && strings.HasPrefix(subject, "$JS.ACK.S.") }
	inWorld(t, Config{Subscribed: subscribed}, func(t *testing.T, n *node) {
		if !n.Server.LeadersSubscribe() {
			t.Error("waits although there is no stream")
		}
		n.CreateStream(nil)
		for _, want := range []bool{false, true} {
			if announced.Store(want); n.Server.LeadersSubscribe() != want {
				t.Errorf("announced %v, but LeadersSubscribe says otherwise", want)
			}
		}
	})
}
