package scenarios_test

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/stream/deliver"
)

// forEver is the largest duration that a client can send, and what it means by it.
const forEver = time.Duration(math.MaxInt64)

// TestForEverIsNotNow: no time that is set to "for ever" overflows into the past.
func TestForEverIsNotNow(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(m{"max_age": forEver, "duplicate_window": forEver})
		n.CreateConsumer("C", m{"ack_wait": forEver, "inactive_threshold": forEver})
		in := n.Pull("C", fmt.Sprintf(`{"batch":10,"expires":%d}`, forEver))
		id := header("Nats-Msg-Id", "a")
		n.WantAck(n.Publish("s.a", id, "x"), `{"stream":"S","seq":1}`)
		pass(time.Hour)
		n.WantAck(n.Publish("s.a", id, "x"), `{"stream":"S","seq":1,"duplicate": true}`)
		n.EndTerm()
		n.Lead()
		pass(time.Hour)
		n.WantAck(n.Publish("s.a", id, "x"), `{"stream":"S","seq":1,"duplicate": true}`)
		if got := n.StreamState(); got.Msgs != 1 {
			t.Errorf("%d messages are kept, want 1", got.Msgs)
		}
		wantSeqs(t, n, in, 1)
		if ci := n.ConsumerInfo("C"); ci.NumAckPending != 1 {
			t.Errorf("%d unacked, want 1", ci.NumAckPending)
		}
	})
}

// TestLastFirstSequence: a stream can begin at the largest sequence that is allowed, and not behind it.
func TestLastFirstSequence(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		create := func(first uint64) *jsapi.Error {
			return ask[jsapi.StreamCreateResponse](n, "STREAM.CREATE.S", m{
				"name": "S", "subjects": []string{"s.>"}, "first_seq": first,
			}).Error
		}
		for _, first := range []uint64{jsapi.MaxFirstSeq + 1, math.MaxUint64} {
			if e := create(first); e == nil || e.ErrCode != jsapi.CodeStreamInvalidConfig {
				t.Errorf("first_seq %d is answered with %v", first, e)
			}
		}
		if e := create(jsapi.MaxFirstSeq); e != nil {
			t.Fatal(e)
		}
		n.CreateConsumer("C", nil)
		n.CreateConsumer("END", m{"deliver_policy": "by_start_sequence", "opt_start_seq": uint64(math.MaxUint64)})
		n.WantAck(n.Publish("s.a", "", "x"), fmt.Sprintf(`{"stream":"S","seq":%d}`, jsapi.MaxFirstSeq))
		wantSeqs(t, n, n.Pull("C", ""), jsapi.MaxFirstSeq)
		if ci := n.ConsumerInfo("END"); ci.NumPending != 0 {
			t.Errorf("%d pending behind the last sequence there is", ci.NumPending)
		}
	})
}

// TestHeartbeatsLeaveTimeForWork: a request for a heartbeat each nanosecond gets one each
// [deliver.MinHeartbeat].
func TestHeartbeatsLeaveTimeForWork(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.CreateConsumer("C", nil)
		in := n.Pull("C", `{"batch":1,"expires":10000000000,"idle_heartbeat":1}`)
		pass(10*deliver.MinHeartbeat + deliver.MinHeartbeat/2)
		if got := len(n.Hub.Leaf.To(in)); got != 10 {
			t.Errorf("%d heartbeats in ten times the shortest pause, want 10", got)
		}
	})
}
