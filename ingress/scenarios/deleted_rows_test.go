package scenarios_test

import (
	"fmt"
	"maps"
	"os"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-mq/holdfast/ingress/stream/maintenance"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// use leaves rows of all kinds behind consumers: pending ones, acked ones in any order,
// those that were delivered as often as they may.
func (n *node) use() {
	n.T.Helper()
	n.CreateConsumer("C", m{"max_ack_pending": 5000, "max_deliver": 2, "ack_wait": time.Second})
	n.CreateConsumer("A", m{"ack_policy": "all", "filter_subject": "s.b"})
	for range 3 {
		for i, d := range n.Deliveries(n.Pull("C", pullMany(400))) {
			if how := []string{"+ACK", "-NAK", "+TERM", ""}[i%4]; how != "" {
				n.Ack(d.Reply, how)
			}
		}
		if got := n.Deliveries(n.Pull("A", pullMany(100))); len(got) > 50 {
			n.Ack(got[50].Reply, "+ACK")
		}
		pass(2 * time.Second)
	}
}

// TestNothingIsLeft of messages, consumers and streams that are gone, whatever made them
// go, whoever leads meanwhile: all rows of the state are looked at.
func TestNothingIsLeft(t *testing.T) {
	t.Parallel()
	const total = 2*maintenance.SweepStep + 100
	call := func(verb, body string) func(n *node) { return func(n *node) { n.Call(verb, body) } }
	none := func(*node) {}
	// consumers and messages are how many are left.
	for name, tc := range map[string]struct {
		settings            m
		act                 func(n *node)
		consumers, messages int
	}{
		"purge":                {act: call("STREAM.PURGE.S", ""), consumers: 2},
		"purge filter":         {act: call("STREAM.PURGE.S", `{"filter":"s.a"}`), consumers: 2, messages: total / 2},
		"purge wildcard":       {act: call("STREAM.PURGE.S", `{"filter":"s.*"}`), consumers: 2},
		"purge keep":           {act: call("STREAM.PURGE.S", `{"keep":3}`), consumers: 2, messages: 3},
		"purge up to":          {act: call("STREAM.PURGE.S", fmt.Sprintf(`{"seq":%d}`, total)), consumers: 2, messages: 1},
		"max_msgs_per_subject": {settings: m{"max_msgs_per_subject": 5}, act: none, consumers: 2, messages: 10},
		"max_msgs":             {settings: m{"max_msgs": 5}, act: none, consumers: 2, messages: 5},
		"max_age":              {settings: m{"max_age": 2 * time.Minute}, act: none, consumers: 2},
		"consumer":             {act: call("CONSUMER.DELETE.S.C", ""), consumers: 1, messages: total},
		"stream":               {act: call("STREAM.DELETE.S", "")},
		"purge, and a subject that is empty before the sweep comes to it": {act: func(n *node) {
			n.Call("STREAM.PURGE.S", "")
			n.Publish("s.b", "", "x")
			n.Call("STREAM.MSG.DELETE.S", fmt.Sprintf(`{"seq":%d}`, total+1))
		}, consumers: 2},
		"purge after purge": {act: func(n *node) {
			n.Call("STREAM.PURGE.S", "")
			n.Publish("s.a", "", "x")
			n.Call("STREAM.PURGE.S", "")
		}, consumers: 2},
		"roll-up": {
			act:       func(n *node) { n.Publish("s.a", header("Nats-Rollup", "all"), "r") },
			consumers: 2, messages: 1,
		},
		"roll-up of a subject": {
			act:       func(n *node) { n.Publish("s.a", header("Nats-Rollup", "sub"), "r") },
			consumers: 2, messages: total/2 + 1,
		},
		"lowered limits": {act: call("STREAM.UPDATE.S", `{"name":"S","subjects":["s.>"],"retention":"limits",`+
			`"storage":"file","num_replicas":1,"max_msgs_per_subject":2}`), consumers: 2, messages: 4},
		"messages one by one": {act: func(n *node) {
			for seq := range 300 {
				n.Call("STREAM.MSG.DELETE.S", fmt.Sprintf(`{"seq":%d}`, seq+1))
			}
		}, consumers: 2, messages: total - 300},
		"consumer of the same name": {act: func(n *node) {
			n.Call("CONSUMER.DELETE.S.C", "")
			n.Call("CONSUMER.DURABLE.CREATE.S.C", `{"stream_name":"S","config":{"durable_name":"C","ack_policy":"explicit"}}`)
		}, consumers: 2, messages: total},
		"stream while it is swept": {act: func(n *node) {
			n.Call("STREAM.PURGE.S", "")
			n.Call("STREAM.DELETE.S", "")
		}},
	} {
		for _, steps := range []int{0, 1, 3} {
			if steps != 1 && os.Getenv("SOAK") != "1" {
				continue
			}
			t.Run(fmt.Sprintf("%s steps=%d", name, steps), func(t *testing.T) {
				t.Parallel()
				inWorld(t, Config{}, func(t *testing.T, n *node) {
					settings := m{"allow_rollup_hdrs": true}
					maps.Copy(settings, tc.settings)
					n.CreateStream(settings)
					for i := range total {
						n.Hub.Client.Inject(Msg{
							Subject: []string{"s.a", "s.b"}[i%2], Header: []byte(header("Nats-Msg-Id", fmt.Sprint(i))),
						})
					}
					wait()
					n.use()
					if had := n.Group.Census(t); had["pending"] == 0 || had["id"] == 0 {
						t.Fatalf("rows %v", had)
					}
					n.Term.Hold()
					tc.act(n)
					for range steps {
						n.Term.Commit()
					}
					if steps > 0 { // the term ends in the middle
						n.EndTerm()
						n.Lead()
						n.Call("STREAM.INFO.S", "")
					} else {
						n.Term.Release()
					}
					pass(20 * time.Minute)
					got := n.Group.Census(t)
					consumers, messages := tc.consumers, tc.messages
					if steps > 0 { // what was not committed may not be done
						consumers, messages = got["consumer"]/2, got["message"]
					}
					want := map[string]int{
						"applied": 1, "stream": 2 * min(1, consumers), "message": messages, "subject row": messages,
						"subject": got["subject"], "consumer": 2 * consumers, "pending": got["pending"],
						"id index": min(1, consumers), // holds the ID of the last message
					}
					maps.DeleteFunc(want, func(_ string, n int) bool { return n == 0 })
					maps.DeleteFunc(got, func(_ string, n int) bool { return n == 0 })
					if diff := cmp.Diff(want, got); diff != "" {
						t.Errorf("rows (-want +got):\n%s", diff)
					}
				})
			})
		}
	}
}

// TestConsumerOfAStreamThatIsBeingDeleted: it is planned when the others of the stream
// have ended, right before the stream goes.
func TestConsumerOfAStreamThatIsBeingDeleted(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.fill(10)
		n.Term.Hold()
		n.Publish("s.a", "", "x")
		n.Publish("s.a", "", "y")
		n.Term.Reject(record.ErrRefused) // the plan drains: operations wait
		n.Call("CONSUMER.DURABLE.CREATE.S.C", `{"stream_name":"S","config":{"durable_name":"C","ack_policy":"explicit"}}`)
		n.Call("STREAM.DELETE.S", "")
		n.Term.Release()
		pass(20 * time.Minute)
		if diff := cmp.Diff(map[string]int{"applied": 1, "other": 0}, n.Group.Census(t)); diff != "" {
			t.Errorf("rows (-want +got):\n%s", diff)
		}
	})
}
