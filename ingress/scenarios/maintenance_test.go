package scenarios_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/stream/maintenance"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func TestMessageIDsLeaveWithTheirWindow(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(m{"duplicate_window": time.Minute})
		n.storeIDRows("1", "2")
		pass(30 * time.Second)
		n.WantAck(n.publishID("1"), duplicateOf(1))
		entries := n.Group.Applied()
		pass(2 * time.Minute)
		if _, ids, _, _, _, _ := n.Group.Rows(t); ids != 1 {
			t.Fatalf("%d ids left, want that of the last message", ids)
		}
		quiet := n.Group.Applied()
		pass(time.Hour)
		if got := n.Group.Applied(); got != quiet || quiet-entries > 3 {
			t.Fatalf("%d entries to trim, %d more without anything to do", quiet-entries, got-quiet)
		}
	})
}

// TestLastIDOutlivesItsMessage: who asks for the last message id gets on when the message was
// worked on and has left, in flight or long ago.
func TestLastIDOutlivesItsMessage(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("i", 300) // longer than a row holds
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(m{"duplicate_window": time.Minute})
		after := func(last, id string) string {
			return n.Publish("s.a", header("Nats-Expected-Last-Msg-Id", last, "Nats-Msg-Id", id), "x")
		}
		n.WantAck(n.Publish("s.a", header("Nats-Msg-Id", "1"), "x"), `{"stream":"S","seq":1}`)
		n.Term.Hold()
		n.Send("$JS.API.STREAM.PURGE.S", "", "")
		second := after("1", "2")
		n.Term.Release()
		n.WantAck(second, `{"stream":"S","seq":2}`)
		n.Send("$JS.API.STREAM.PURGE.S", "", "")
		n.WantError(after("1", "3"), jsapi.CodeStreamWrongLastMsgID, "wrong last msg ID: 2")
		pass(time.Hour)
		n.EndTerm()
		n.Lead()
		n.WantAck(after("2", long), `{"stream":"S","seq":3}`)
		n.Send("$JS.API.STREAM.PURGE.S", "", "")
		n.WantAck(after(long, "4"), `{"stream":"S","seq":4}`)
		n.Publish("s.a", "", "without an id")
		n.Send("$JS.API.STREAM.PURGE.S", "", "")
		n.WantError(after("4", "5"), jsapi.CodeStreamWrongLastMsgID, "wrong last msg ID: ")
	})
}

// TestIDUsedAgainBeforeTheTrim: the row of the expired one is replaced, and the
// trim does not take the new one.
func TestIDUsedAgainBeforeTheTrim(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(m{"duplicate_window": time.Minute})
		id := func() string { return n.Publish("s.a", header("Nats-Msg-Id", "1"), "x") }
		n.WantAck(id(), `{"stream":"S","seq":1}`)
		n.EndTerm()
		pass(time.Minute)
		n.Lead() // it has not trimmed yet
		n.WantAck(id(), `{"stream":"S","seq":2}`)
		pass(50 * time.Second)
		n.WantAck(id(), `{"stream":"S","seq":2,"duplicate": true}`)
	})
}

func TestManyIDsAreTrimmed(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(m{"duplicate_window": time.Second})
		ids := make([]string, 2*maintenance.TrimStep+10)
		for i := range ids {
			ids[i] = fmt.Sprint(i)
		}
		n.storeIDRows(ids...)
		n.WantAck(n.publishID("0"), duplicateOf(1))
		pass(time.Second + 2*time.Duration(maintenance.TrimEvery))
		if _, ids, _, _, _, _ := n.Group.Rows(t); ids != 1 {
			t.Fatalf("%d ids left, want that of the last message", ids)
		}
	})
}

func TestPurgeSweepsItsRows(t *testing.T) {
	t.Parallel()
	for name, purge := range map[string]func(n *node){
		"purge":   func(n *node) { n.Send("$JS.API.STREAM.PURGE.S", "", "") },
		"roll-up": func(n *node) { n.Publish("s.b", header("Nats-Rollup", "all"), "r") },
	} {
		for _, failover := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s failover=%v", name, failover), func(t *testing.T) {
				t.Parallel()
				inWorld(t, Config{}, func(t *testing.T, n *node) {
					n.CreateStream(m{"allow_rollup_hdrs": true})
					for i := range 2*maintenance.SweepStep + 100 {
						n.Hub.Client.Inject(Msg{Subject: []string{"s.a", "s.b"}[i%2]})
					}
					wait()
					if failover {
						n.Term.Hold()
					}
					purge(n)
					if failover {
						n.Term.Commit() // the purge
						n.Term.Commit() // one step of the sweep
						if _, _, _, rows, sweeps, _ := n.Group.Rows(t); rows < maintenance.SweepStep || sweeps != 1 {
							t.Fatalf("%d rows and %d sweeps after the first step", rows, sweeps)
						}
						n.EndTerm()
						n.Lead()
						pass(time.Second)
					}
					want := 0
					if name == "roll-up" {
						want = 1
					}
					messages, _, subjects, rows, sweeps, _ := n.Group.Rows(t)
					if messages != want || subjects != want || rows != want || sweeps != 0 {
						t.Fatalf("%d messages, %d subjects, %d subject rows, %d sweeps left, want %d and no sweep",
							messages, subjects, rows, sweeps, want)
					}
					if st := n.StreamState(); int(st.Msgs) != want || st.NumSubjects != want {
						t.Fatalf("state %+v", st)
					}
				})
			})
		}
	}
}

func TestPurgeInSteps(t *testing.T) {
	t.Parallel()
	const total = 2500
	for name, tc := range map[string]struct {
		body         string
		purged, left uint64
	}{
		"filter":          {`{"filter":"s.a"}`, total / 2, total / 2},
		"wildcard filter": {`{"filter":"*.a"}`, total / 2, total / 2},
		"rare filter":     {`{"filter":"*.none"}`, 0, total},
		"up to":           {`{"seq":2001}`, 2000, 500},
		"keep":            {`{"keep":10}`, total - 10, 10},
		"filter and keep": {`{"filter":"s.b","keep":10}`, total/2 - 10, total/2 + 10},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(t *testing.T, n *node) {
				n.CreateStream(nil)
				for i := range total {
					n.Hub.Client.Inject(Msg{Subject: []string{"s.a", "s.b"}[i%2]})
				}
				wait()
				before := n.Group.Applied()
				got := must[jsapi.PurgeResponse](n, "STREAM.PURGE.S", tc.body)
				if got.Purged != tc.purged {
					t.Fatalf("purged %d, want %d", got.Purged, tc.purged)
				}
				if st := n.StreamState(); st.Msgs != tc.left {
					t.Fatalf("%d left, want %d", st.Msgs, tc.left)
				}
				if steps := n.Group.Applied() - before; steps < int(tc.purged)/1100 {
					t.Fatalf("%d steps, want several", steps)
				}
			})
		})
	}
}

func TestLimitsAreEnforced(t *testing.T) {
	t.Parallel()
	size := 30 + len("s.a") + 10
	for name, tc := range map[string]struct {
		settings m
		first    uint64 // sequence left after 5 messages
	}{
		"max_msgs":       {m{"max_msgs": 3}, 3},
		"max_bytes":      {m{"max_bytes": 2 * size}, 4},
		"max_bytes less": {m{"max_bytes": 2*size - 1}, 5},
		"per subject":    {m{"max_msgs_per_subject": 1}, 5},
		"none":           {nil, 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(t *testing.T, n *node) {
				n.CreateStream(tc.settings)
				for range 5 {
					n.Hub.Client.Inject(Msg{Subject: "s.a", Data: make([]byte, 10)})
				}
				wait()
				if st := n.StreamState(); st.FirstSeq != tc.first || st.LastSeq != 5 || st.Msgs != 6-tc.first {
					t.Fatalf("state %+v, want first %d", st, tc.first)
				}
				messages, _, _, rows, _, _ := n.Group.Rows(t)
				if uint64(messages) != 6-tc.first || rows != messages {
					t.Fatalf("%d messages and %d subject rows are stored", messages, rows)
				}
			})
		})
	}
}

func TestMaxAge(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(m{"max_age": time.Minute})
		n.CreateConsumer("C", nil)
		n.fill(1)
		pass(30 * time.Second)
		n.fill(1)
		pass(30*time.Second - time.Millisecond)
		if st := n.StreamState(); st.Msgs != 2 {
			t.Fatalf("%d messages before max_age", st.Msgs)
		}
		pass(2 * time.Millisecond)
		if st := n.StreamState(); st.Msgs != 1 || st.FirstSeq != 2 {
			t.Fatalf("%+v at max_age", st)
		}
		pass(30 * time.Second)
		if st := n.StreamState(); st.Msgs != 0 {
			t.Fatalf("%+v after max_age of both", st)
		}
		if in := n.ConsumerInfo("C"); in.NumPending != 0 {
			t.Fatalf("num_pending %d of nothing", in.NumPending)
		}
	})
}

// TestMaxAgeWhileRemovalsAreInFlight: what should have expired is on its way out;
// the engine must go on meanwhile.
func TestMaxAgeWhileRemovalsAreInFlight(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(m{"max_age": time.Minute, "max_msgs": 1})
		n.fill(1)
		n.Term.Hold()
		pass(time.Minute - time.Second)
		n.fill(1) // its envelope removes the first message
		pass(2 * time.Second)
		inbox := n.Publish("s.a", "", "x")
		pass(time.Second)
		n.WantNoReply(inbox, "the publish is not committed")
		n.Term.Release()
		n.WantAck(inbox, `{"stream":"S","seq":3}`)
		n.WantStored(3)
		pass(2 * time.Minute)
		n.WantStored()
	})
}

func TestNothingExpiresWhileTheClockIsNotBelieved(t *testing.T) {
	t.Parallel()
	var trusted atomic.Bool
	inWorld(t, Config{AgesTrusted: func(uint32) bool { return trusted.Load() }}, func(t *testing.T, n *node) {
		n.CreateStream(m{"max_age": time.Second})
		n.fill(1)
		pass(time.Minute)
		if st := n.StreamState(); st.Msgs != 1 {
			t.Fatalf("%d messages, want it kept", st.Msgs)
		}
		before := n.Group.Applied()
		pass(time.Minute)
		if got := n.Group.Applied() - before; got > 70 {
			t.Fatalf("%d entries in a minute of waiting", got)
		}
		trusted.Store(true)
		pass(3 * time.Second)
		if st := n.StreamState(); st.Msgs != 0 {
			t.Fatalf("%d messages, want none", st.Msgs)
		}
	})
}

// TestDueRows: a stream that nobody touches expires under the next leader, and so
// does an ephemeral consumer.
func TestDueRows(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(m{"max_age": time.Hour})
		n.fill(3)
		must[jsapi.ConsumerResponse](n, "CONSUMER.CREATE.S", m{
			"stream_name": "S", "config": m{"ack_policy": "explicit", "inactive_threshold": 10 * time.Minute},
		})
		n.EndTerm()
		b := n.addNode("n2", Config{})
		b.Lead() // nobody touches the stream
		if b.loadedStreams() != 0 {
			t.Fatal("the stream is loaded at the start of a term")
		}
		pass(9 * time.Minute)
		consumers := func() (n int) {
			_ = b.Group.Store.Consumers(1, func(record.StoredConsumer) bool { n++; return true })
			return n
		}
		if consumers() != 1 {
			t.Fatal("the consumer went early")
		}
		pass(12 * time.Minute) // one threshold since its row fell due
		if consumers() != 0 {
			t.Fatal("the inactive consumer is left")
		}
		pass(40 * time.Minute)
		if messages, _, _, _, _, due := b.Group.Rows(t); messages != 0 || due > 1 {
			t.Fatalf("%d messages and %d due rows left after max_age", messages, due)
		}
	})
}

// TestConsumerDueRowIsWrittenAgain: a consumer that is used for long still has one.
func TestConsumerDueRowIsWrittenAgain(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		must[jsapi.ConsumerResponse](n, "CONSUMER.CREATE.S", m{
			"stream_name": "S", "config": m{"name": "E", "ack_policy": "explicit", "inactive_threshold": 2 * time.Minute},
		})
		for range 10 {
			n.Pull("E", `{"batch":1,"no_wait":true}`)
			pass(time.Minute)
		}
		if _, _, _, _, _, due := n.Group.Rows(t); due != 1 {
			t.Fatalf("%d due rows of a consumer in use, want 1", due)
		}
		n.EndTerm()
		n.Lead()
		pass(10 * time.Minute)
		n.WantError(n.Send("$JS.API.CONSUMER.INFO.S.E", "", ""), jsapi.CodeConsumerNotFound, "")
	})
}

// TestPullWhileItsEndWaits: a consumer that is used again is not removed.
func TestPullWhileItsEndWaits(t *testing.T) {
	t.Parallel()
	inWorld(t, pipelined(), func(t *testing.T, n *node) {
		n.CreateStream(nil)
		must[jsapi.ConsumerResponse](n, "CONSUMER.CREATE.S", m{
			"stream_name": "S", "config": m{"name": "E", "ack_policy": "explicit", "inactive_threshold": time.Minute},
		})
		n.Term.Hold()
		n.Publish("s.a", "", "x")
		n.Term.Set(func() { n.Term.BarrierResults = nil })
		n.Publish("s.a", "", "y")
		n.Term.Reject(record.ErrRefused) // the plan drains: operations wait
		pass(2 * time.Minute)
		pull := n.Pull("E", pullMany(2))
		n.Term.Release()
		wait()
		if got := n.Deliveries(pull); len(got) != 2 {
			t.Fatalf("%d deliveries to a pull of %s", len(got), strings.Repeat("E", 1))
		}
		n.ConsumerInfo("E")
	})
}

func TestEphemeralConsumerExpiresDespiteANegativeStreamLimit(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(m{"consumer_limits": m{"inactive_threshold": -1}})
		created := must[jsapi.ConsumerResponse](n, "CONSUMER.CREATE.S", m{"stream_name": "S", "config": m{}})
		pass(2 * jsapi.DefaultInactiveThreshold)
		if got, left := created.Config.InactiveThreshold, n.StreamState().Consumers; got != jsapi.DefaultInactiveThreshold || left != 0 {
			t.Errorf("the threshold is %v, and %d consumers are left", got, left)
		}
	})
}
