package scenarios_test

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/link"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// TestShorterWaitAfterForEver: the ack wait of a consumer was for ever, and is made short: what is
// pending comes again.
func TestShorterWaitAfterForEver(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.CreateConsumer("C", m{"ack_wait": forEver})
		n.Publish("s.a", "", "x")
		in := n.Pull("C", `{"batch":10,"expires":300000000000}`)
		wantSeqs(t, n, in, 1)
		n.CreateConsumer("C", m{"ack_wait": time.Second})
		pass(10 * time.Second)
		if got := n.Seqs(n.Deliveries(in)); len(got) < 2 {
			t.Errorf("delivered %v, want it again", got)
		}
	})
}

// TestConsumerBetweenTheEndAndTheDeletion: a consumer is planned when the others of its stream have
// ended, right before the stream goes. A message that leaves the stream in the same envelope is asked
// for in its history.
func TestConsumerBetweenTheEndAndTheDeletion(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.fill(2)
		n.Term.Hold()
		n.Publish("s.a", "", "x")
		n.Publish("s.a", "", "y")
		n.Term.Reject(record.ErrRefused) // the plan drains: operations wait
		create := n.Send("$JS.API.CONSUMER.DURABLE.CREATE.S.C", "", `{"stream_name":"S","config":{"durable_name":"C",`+
			`"ack_policy":"explicit","deliver_policy":"last_per_subject","filter_subject":">"}}`)
		remove := n.Send("$JS.API.STREAM.MSG.DELETE.S", "", `{"seq":2}`)
		drop := n.Send("$JS.API.STREAM.DELETE.S", "", "")
		n.Term.Release()
		pass(time.Minute)
		for inbox, want := range map[string]string{create: `"num_pending":1`, remove: `"success":true`, drop: `"success":true`} {
			if got := n.Reply(inbox).Body; !strings.Contains(got, want) {
				t.Errorf("the reply lacks %s: %s", want, got)
			}
		}
		for kind, rows := range n.Group.Census(t) {
			if kind != "applied" && rows != 0 {
				t.Errorf("the deleted stream left %d rows of the kind %q", rows, kind)
			}
		}
	})
}

// TestPendingAfterAPurge: a purge and new messages come in one turn. A consumer counts each of them once:
// a reader stops at the message behind which none is pending.
func TestPendingAfterAPurge(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.CreateConsumer("C", nil)
		n.fill(3)
		goOn := n.Stall()
		n.Call("STREAM.PURGE.S", "")
		n.fill(2)
		goOn()
		if ci := n.ConsumerInfo("C"); ci.NumPending != 2 {
			t.Errorf("%d pending, want 2", ci.NumPending)
		}
		last := wantSeqs(t, n, n.Pull("C", `{"batch":2}`), 4, 5)[1]
		if r, _ := jsapi.ParseAckReply(last.Reply); r.Pending != 0 {
			t.Errorf("the last message says that %d are pending", r.Pending)
		}
	})
}

// TestLastPerSubjectCountsEachRemovalOnce: two messages of one subject leave the history of a
// last_per_subject consumer at once, under a leader that has them from the store. What is left is still
// delivered to who does not wait.
func TestLastPerSubjectCountsEachRemovalOnce(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		for _, subject := range []string{"s.c", "s.a", "s.a", "s.b"} {
			n.Publish(subject, "", "x")
		}
		n.CreateConsumer("C", m{"deliver_policy": "last_per_subject", "filter_subject": "s.>"})
		n.EndTerm()
		n.Lead()
		if ci := n.ConsumerInfo("C"); ci.NumPending != 3 {
			t.Fatalf("%d pending, want 3", ci.NumPending)
		}
		n.Call("STREAM.PURGE.S", `{"filter":"s.a"}`)
		if ci := n.ConsumerInfo("C"); ci.NumPending != 2 {
			t.Errorf("%d pending, want 2", ci.NumPending)
		}
		for _, want := range []uint64{1, 4} {
			wantSeqs(t, n, n.Pull("C", `{"batch":1,"no_wait":true}`), want)
		}
	})
}

// TestPendingAfterARollup: a message replaces all before it; it is one to deliver.
func TestPendingAfterARollup(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(m{"allow_rollup_hdrs": true})
		n.CreateConsumer("C", nil)
		n.fill(3)
		n.Publish("s.a", header("Nats-Rollup", "all"), "x")
		if ci := n.ConsumerInfo("C"); ci.NumPending != 1 {
			t.Errorf("%d pending, want 1", ci.NumPending)
		}
		last := wantSeqs(t, n, n.Pull("C", `{"batch":1}`), 4)[0]
		if r, _ := jsapi.ParseAckReply(last.Reply); r.Pending != 0 {
			t.Errorf("the last message says that %d are pending", r.Pending)
		}
	})
}

// TestPullOfAReplacedConsumerIsEnded: a consumer that somebody waits at is deleted and created again, and
// the term or the stream ends before either is applied.
func TestPullOfAReplacedConsumerIsEnded(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*node){
		"term":   func(n *node) { n.EndTerm() },
		"stream": func(n *node) { n.Call("STREAM.DELETE.S", ""); n.Term.Release() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(t *testing.T, n *node) {
				n.CreateStream(nil)
				n.CreateConsumer("C", nil)
				in := n.Pull("C", `{"batch":1,"expires":300000000000}`)
				n.Term.Hold()
				n.Call("CONSUMER.DELETE.S.C", "")
				n.Call("CONSUMER.DURABLE.CREATE.S.C", createC)
				end(n)
				pass(time.Second)
				if got := n.Reply(in); !strings.Contains(got.Header, "409") {
					t.Errorf("told %q", got.Header)
				}
			})
		})
	}
}

// TestPullOfAFencedConsumerIsEnded: the term ends while the record of the only delivery to a request is on
// its way: the message will not come, and who waits for it is told.
func TestPullOfAFencedConsumerIsEnded(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.CreateConsumer("C", m{"max_deliver": 1})
		n.fill(1)
		n.Term.Hold()
		in := n.Pull("C", `{"batch":1,"expires":300000000000}`)
		n.EndTerm()
		if got := n.Reply(in); !strings.Contains(got.Header, "409") {
			t.Errorf("told %q", got.Header)
		}
	})
}

// TestAgeOfAStreamThatNobodyTouches: the term ends after a message is applied and before its due row is.
func TestAgeOfAStreamThatNobodyTouches(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(m{"max_age": 2 * time.Second})
		n.Term.Hold()
		n.Publish("s.a", "", "x")
		n.Term.Commit()
		n.EndTerm()
		n.Lead()
		pass(time.Hour)
		if got := n.Group.Census(t)["message"]; got != 0 {
			t.Errorf("%d messages are stored an hour after their max_age of 2 s, want none", got)
		}
	})
}

// TestDownLinkIsNotHammered: while the link takes nothing, a consumer with max_deliver does not write its
// whole window again and again.
func TestDownLinkIsNotHammered(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.CreateConsumer("C", m{"max_deliver": 5})
		n.fill(1000)
		n.Hub.Leaf.FailDeliveries(link.ErrDown)
		n.Pull("C", `{"batch":1000,"expires":300000000000}`)
		before := n.Group.Applied()
		pass(10 * time.Second)
		tries, entries := n.Server.Stats().Deliveries, n.Group.Applied()-before
		if tries > 10_000 || entries > 100 {
			t.Errorf("%d tries and %d entries in 10 s", tries, entries)
		}
	})
}
