package scenarios_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func TestOnlyCommittedMessagesAreRepublished(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(m{"subject_transform": m{"src": "s.*", "dest": "s.$1.t"}, "republish": m{"src": "s.*.t", "dest": "r.$1"}})
		n.Publish("s.a", "", "first")
		n.Publish("s.no.match", "", "x")
		n.Term.Hold()
		n.Publish("s.a", header(jsapi.HdrMsgID, "1", jsapi.HdrHoldfastAck, "none"), "second")
		n.Term.Reject(record.ErrRefused) // it is planned again
		if got := n.Hub.Leaf.To("r.a"); len(got) != 1 {
			t.Fatalf("republished %+v before the second message was committed", got)
		}
		n.Term.Release()
		n.Publish("s.a", header(jsapi.HdrMsgID, "1"), "a duplicate")
		n.Publish("s.a", header(jsapi.HdrExpectedLastSeq, "9"), "rejected")
		stored := must[jsapi.MsgGetResponse](n, "STREAM.MSG.GET.S", m{"seq": 3}).Message
		want := header(jsapi.HdrMsgID, "1", jsapi.HdrHoldfastAck, "none", "Nats-Stream", "S", "Nats-Subject", "s.a.t",
			"Nats-Sequence", "3", "Nats-Time-Stamp", stored.Time.Format(time.RFC3339Nano), "Nats-Last-Sequence", "1")
		got := n.Hub.Leaf.To("r.a")
		if len(got) != 2 || got[1].Header != want || got[1].Body != "second" || stored.Subject != "s.a.t" {
			t.Fatalf("republished %+v of %s, want two, the second with %q", got, stored.Subject, want)
		}
	})
}

func TestMarkersAreRepublishedAndHeadersOnlyGivesTheSize(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(m{"subject_delete_marker_ttl": time.Second, "republish": m{"src": "s.>", "dest": "r.>", "headers_only": true}})
		n.Publish("s.a", withTTL("1"), "12345")
		pass(time.Minute)
		got := n.Hub.Leaf.To("r.a")
		if len(got) != 2 || got[0].Body != "" || !strings.HasSuffix(got[0].Header, "Nats-Msg-Size: 5\r\n\r\n") ||
			!strings.Contains(got[1].Header, "Nats-Marker-Reason: MaxAge") ||
			!strings.Contains(got[1].Header, "Nats-Last-Sequence: 1\r\n") {
			t.Fatalf("republished %+v", got)
		}
	})
}

func TestCopiesWaitInOrderAndAreCountedWhenDropped(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{QueueBytes: 8 << 10}, func(t *testing.T, n *node) {
		n.CreateStream(m{"republish": m{"src": "s.>", "dest": "r.>"}})
		n.Hub.Leaf.Overflow("r.a")
		const total = 30
		for i := range total {
			n.Publish("s.a", "", fmt.Sprint(i))
		}
		n.EndTerm() // what is committed is still sent
		n.Hub.Leaf.Overflow("")
		pass(time.Second)
		got := n.Hub.Leaf.To("r.a")
		sent, dropped := n.Server.Republished()
		if sent != uint64(len(got)) || sent < 5 || dropped == 0 || sent+dropped != total {
			t.Fatalf("%d arrived; counted %d as sent and %d as dropped, of %d", len(got), sent, dropped, total)
		}
		for i := range got {
			if got[i].Body != fmt.Sprint(i) {
				t.Fatalf("copy %d is %q", i, got[i].Body)
			}
		}
	})
}
