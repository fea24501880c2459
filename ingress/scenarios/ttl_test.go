package scenarios_test

import (
	"fmt"
	"math"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func withTTL(ttl string) string { return header(jsapi.HdrTTL, ttl) }

// timerSeqs returns the sequences of the timer rows of stream 1.
func (n *node) timerSeqs() (seqs []uint64) {
	n.T.Helper()
	resume, err := n.Group.Store.Timers(1, record.Timer{}, math.MaxInt32, func(timer record.Timer) bool {
		seqs = append(seqs, timer.Seq)
		return true
	})
	if err != nil || resume != nil {
		n.T.Fatal(resume, err)
	}
	return seqs
}

func TestMessagesExpireAtTheirTTL(t *testing.T) {
	t.Parallel()
	for name, disturb := range map[string]func(*node){
		"under one leader":   func(*node) {},
		"under the next one": func(n *node) { n.EndTerm(); n.Lead() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(t *testing.T, n *node) {
				n.CreateStream(m{"allow_msg_ttl": true})
				for _, h := range []string{withTTL("1h"), "", withTTL("10"), withTTL("never"), withTTL("2.9s")} {
					n.Publish("s.a", h, "x")
				}
				disturb(n)
				pass(2*time.Second - time.Millisecond)
				n.WantStored(1, 2, 3, 4, 5)
				pass(2 * time.Millisecond)
				n.WantStored(1, 2, 3, 4)
				disturb(n)
				pass(8 * time.Second)
				n.WantStored(1, 2, 4)
				disturb(n)
				pass(time.Hour)
				n.WantStored(2, 4)
				if _, _, _, _, sweeps, due := n.Group.Rows(t); sweeps+due+len(n.timerSeqs()) != 0 {
					t.Errorf("%d sweep rows, %d due rows and the timers %v are left", sweeps, due, n.timerSeqs())
				}
				n.WantIdle()
			})
		})
	}
}

func TestMaxAgeAndTTLBothApplyExceptToNever(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateStream(m{"allow_msg_ttl": true, "max_age": time.Minute})
		for _, h := range []string{withTTL("never"), withTTL("1h"), withTTL("5"), withTTL("NEVER")} {
			n.Publish("s.a", h, "x")
		}
		pass(30 * time.Second)
		n.Publish("s.a", "", "x")
		n.WantStored(1, 2, 4, 5)
		pass(31 * time.Second)
		n.WantStored(1, 4, 5)
		n.EndTerm()
		n.Lead()
		pass(28 * time.Second)
		n.WantStored(1, 4, 5)
		pass(2 * time.Second)
		n.WantStored(1, 4)
		pass(2 * time.Hour)
		n.WantIdle()
		n.Publish("s.a", "", "x")
		n.EndTerm()
		n.Lead()
		pass(59 * time.Second)
		n.WantStored(1, 4, 6)
		pass(2 * time.Second)
		n.WantStored(1, 4)
	})
}

func TestTheLastMessageOfASubjectLeavesOneMarker(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		maxAge time.Duration
		ttl    string
	}{"max_age": {maxAge: time.Minute}, "TTL": {ttl: withTTL("60")}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(t *testing.T, n *node) {
				n.CreateStream(m{"subject_delete_marker_ttl": 10 * time.Second, "max_age": tc.maxAge, "discard": "new", "max_msgs": 3})
				n.Publish("s.a", tc.ttl, "x")
				n.Publish("s.a", tc.ttl, "x")
				n.Publish("s.b", header("KV-Operation", "PURGE", jsapi.HdrTTL, "60"), "")
				n.CreateConsumer("C", m{"deliver_policy": "new"})
				pass(59 * time.Second)
				n.Term.Hold()
				pass(2 * time.Second)
				n.Term.Reject(record.ErrRefused) // the step is planned again
				n.Term.Release()
				pass(time.Second)
				n.WantStored(4)
				got := n.Deliveries(n.Pull("C", pullMany(1)))
				want := header(jsapi.HdrMarkerReason, "MaxAge", jsapi.HdrTTL, "10s", jsapi.HdrRollup, "sub")
				if len(got) != 1 || got[0].Subject != "s.a" || got[0].Header != want || got[0].Body != "" {
					t.Fatalf("delivered %+v, want the marker", got)
				}
				n.EndTerm()
				n.Lead()
				pass(10 * time.Second)
				n.WantStored()
			})
		})
	}
}

func TestATTLIsRaisedToThatOfMarkers(t *testing.T) {
	t.Parallel()
	for perSubject, want := range map[int]string{-1: header("A", "b", jsapi.HdrTTL, "60"), 1: header(jsapi.HdrTTL, "1s", "A", "b")} {
		inWorld(t, Config{}, func(t *testing.T, n *node) {
			n.CreateStream(m{"subject_delete_marker_ttl": time.Minute, "max_msgs_per_subject": perSubject})
			n.Publish("s.a", header(jsapi.HdrTTL, "1s", "A", "b"), "x")
			if got := must[jsapi.MsgGetResponse](n, "STREAM.MSG.GET.S", m{"seq": 1}).Message.Header; string(got) != want {
				t.Errorf("%d per subject: stored %q, want %q", perSubject, got, want)
			}
		})
	}
}

func TestTimersAreRemovedWithTheirMessages(t *testing.T) {
	t.Parallel()
	call := func(verb, body string) func(*node) {
		return func(n *node) { n.Send("$JS.API.STREAM."+verb+".S", "", body) }
	}
	for name, tc := range map[string]struct {
		remove func(*node)
		left   []uint64
	}{
		"delete":         {call("MSG.DELETE", `{"seq":2}`), []uint64{1, 3}},
		"purge":          {call("PURGE", ""), nil},
		"purge, keep":    {call("PURGE", `{"keep":1}`), []uint64{3}},
		"purge, subject": {call("PURGE", `{"filter":"s.a"}`), []uint64{2}},
		"stream":         {call("DELETE", ""), nil},
		"limit":          {func(n *node) { n.Publish("s.c", "", "x") }, []uint64{2, 3}},
		"rollup":         {func(n *node) { n.Publish("s.c", header(jsapi.HdrRollup, "all", jsapi.HdrTTL, "1h"), "") }, []uint64{4}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(t *testing.T, n *node) {
				n.CreateStream(m{"allow_msg_ttl": true, "allow_rollup_hdrs": true, "max_msgs": 3})
				for _, subject := range []string{"s.a", "s.b", "s.a"} {
					n.Publish(subject, withTTL("1h"), "x")
				}
				tc.remove(n)
				if got := n.timerSeqs(); !slices.Equal(got, tc.left) {
					t.Fatalf("timers of %v, want %v", got, tc.left)
				}
				n.EndTerm()
				n.Lead()
				pass(time.Hour + time.Second)
				if _, _, _, _, sweeps, _ := n.Group.Rows(t); sweeps+len(n.timerSeqs()) != 0 {
					t.Errorf("%d sweep rows and the timers %v are left", sweeps, n.timerSeqs())
				}
			})
		})
	}
}

func TestNoTTLExpiresWhileTheClockIsInDoubt(t *testing.T) {
	t.Parallel()
	var trusted atomic.Bool
	inWorld(t, Config{AgesTrusted: func(uint32) bool { return trusted.Load() }}, func(_ *testing.T, n *node) {
		n.CreateStream(m{"allow_msg_ttl": true})
		n.Publish("s.a", withTTL("1"), "x")
		pass(time.Minute)
		n.WantStored(1)
		trusted.Store(true)
		pass(2 * time.Second)
		n.WantStored()
	})
}

func TestATimerThatIsDueBeforeItIsCommittedStillFires(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateStream(m{"allow_msg_ttl": true})
		n.Publish("s.a", withTTL("2"), "x")
		n.Term.Hold()
		n.Publish("s.a", withTTL("1"), "x")
		pass(3 * time.Second)
		n.Term.Release()
		pass(time.Second)
		n.WantStored()
	})
}

func TestPublishesPassABacklogOfExpiries(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		const total, replaced = 1500, 5000 // the second leaves more deleted timer rows than a step passes
		n.CreateStream(m{"allow_msg_ttl": true, "max_msgs_per_subject": 1})
		for i := range replaced + total {
			n.Hub.Client.Inject(Msg{Subject: fmt.Sprint("s.", max(i, replaced)), Header: []byte(withTTL("1"))})
		}
		wait()
		n.Term.Hold()
		pass(2 * time.Second)
		for steps := 0; n.Group.Messages(t) == total; steps++ {
			if steps > 10 {
				t.Fatal("nothing expires")
			}
			n.Term.Commit()
		}
		inbox := n.Publish("s.plain", "", "x")
		for len(n.Hub.Leaf.To(inbox)) == 0 {
			n.Term.Commit()
		}
		if left := n.Group.Messages(t); left < 2 {
			t.Fatalf("the publish was acknowledged when %d messages were left, want it before the last expiry", left)
		}
		n.Term.Release()
		pass(time.Second)
		n.WantStored(replaced + total + 1)
	})
}

func TestTenThousandMessagesExpireAtOnce(t *testing.T) {
	t.Parallel()
	publishWhileMessagesExpire(t, 10_000)
}

func TestAMillionMessagesExpireAtOnce(t *testing.T) {
	if os.Getenv("SOAK") == "" {
		t.Skip("takes a minute; set SOAK=1")
	}
	t.Parallel()
	publishWhileMessagesExpire(t, 1_000_000)
}

// publishWhileMessagesExpire checks that a publish waits for a bounded number of expiries, however many are due.
func publishWhileMessagesExpire(t *testing.T, total uint64) {
	const maxExpiriesPerPublish = 1024 // the step in flight, and the one that shares the publish's envelope
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(m{"allow_msg_ttl": true})
		for i := range total {
			n.Hub.Client.Inject(Msg{Subject: fmt.Sprint("s.", i), Header: []byte(withTTL("1"))})
			if i%1000 == 0 {
				wait()
			}
		}
		wait()
		if stored := n.Group.Messages(t); stored != total {
			t.Fatalf("%d messages are stored, want %d", stored, total)
		}
		n.Term.Hold()
		pass(2 * time.Second)
		for due, published := total, uint64(0); due > 0; {
			inbox := n.Publish("s.plain", "", "x")
			for len(n.Hub.Leaf.To(inbox)) == 0 {
				n.Term.Commit()
			}
			published++
			expired := due - (n.Group.Messages(t) - published)
			if expired == 0 || expired > maxExpiriesPerPublish {
				t.Fatalf("%d of %d due messages expired during publish %d, want 1 to %d", expired, due, published, maxExpiriesPerPublish)
			}
			due -= expired
		}
		n.Term.Release()
	})
}
