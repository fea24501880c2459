package scenarios_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/maintenance"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// mixed stores messages of two subjects in turn.
func (n *node) mixed(total int) {
	for i := range total {
		n.Hub.Client.Inject(Msg{Subject: []string{"s.a", "s.b"}[i%2]})
	}
	wait()
}

// TestPurgeGoesOnUnderTheNextLeader: after each number of steps, with the next step in
// flight, committed by others or lost. Exactly what was asked for goes, and not what was
// stored after the request; the request is answered by whoever finishes it.
func TestPurgeGoesOnUnderTheNextLeader(t *testing.T) {
	t.Parallel()
	const total = 8 * api.PurgeStep
	for name, tc := range map[string]struct {
		body         string
		purged, left uint64
	}{
		"filter":          {`{"filter":"s.a"}`, total / 2, total / 2},
		"wildcard filter": {`{"filter":"*.a"}`, total / 2, total / 2},
		"up to":           {fmt.Sprintf(`{"seq":%d}`, 4000), 3999, total - 3999},
		"keep":            {`{"keep":5000}`, total - 5000, 5000},
		"filter and keep": {`{"filter":"s.b","keep":10}`, total/2 - 10, total/2 + 10},
	} {
		for _, steps := range []int{1, 2} {
			for _, lost := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s steps=%d lost=%v", name, steps, lost), func(t *testing.T) {
					t.Parallel()
					inWorld(t, Config{}, func(t *testing.T, n *node) {
						n.CreateStream(nil)
						n.CreateConsumer("C", nil)
						n.mixed(total)
						n.Term.Hold()
						inbox := n.Send("$JS.API.STREAM.PURGE.S", "", tc.body)
						for range steps {
							n.Term.Commit()
						}
						if got := len(n.Group.Sweeps(t)); got != 1 {
							t.Fatalf("%d rows of long work after %d steps", got, steps)
						}
						if lost {
							n.Term.Lose() // the next step is applied, and the leader does not know
						}
						n.EndTerm()
						n.WantNoReply(inbox, "the next leader goes on")
						b := n.addNode("n2", Config{})
						b.Meta.Set(func() { b.Meta.Leader = "n2" })
						b.Lead()
						// A message of the filter that came after the request stays.
						b.WantAck(b.Publish("s.a", "", "late"), fmt.Sprintf(`{"stream":"S","seq":%d}`, total+1))
						pass(2 * time.Second)
						var got jsapi.PurgeResponse
						if err := json.Unmarshal([]byte(b.Reply(inbox).Body), &got); err != nil || got.Purged != tc.purged {
							t.Fatalf("answered %+v, %v, want %d purged", got, err, tc.purged)
						}
						n.WantNoReply(inbox, "the next leader answered")
						if st := b.StreamState(); st.Msgs != tc.left+1 {
							t.Fatalf("%d left, want %d", st.Msgs, tc.left+1)
						}
						if got := b.ConsumerInfo("C").NumPending; got != tc.left+1 {
							t.Fatalf("%d pending, want %d", got, tc.left+1)
						}
						if got := b.Group.Sweeps(t); len(got) != 0 {
							t.Fatalf("rows of long work are left: %v", got)
						}
						entries := b.Group.Applied()
						b.EndTerm()
						b.Lead()
						pass(time.Second)
						if got := b.Group.Applied(); got != entries {
							t.Fatalf("%d entries of a leader with nothing to do", got-entries)
						}
					})
				})
			}
		}
	}
}

// TestPurgeThatWasNotBegun: a term that ends before the first step is proposed says so.
func TestPurgeThatWasNotBegun(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{Plan: plan.Config{InFlight: 1}}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.mixed(3 * api.PurgeStep)
		n.Term.Hold()
		n.Publish("s.a", "", "in flight")
		inbox := n.Send("$JS.API.STREAM.PURGE.S", "", `{"filter":"s.b"}`)
		n.EndTerm()
		n.WantError(inbox, jsapi.CodeClusterNotAvail, "")
		n.Lead()
		pass(time.Second)
		if st := n.StreamState(); st.Msgs != 3*api.PurgeStep {
			t.Fatalf("%d messages", st.Msgs)
		}
	})
}

// TestPurgeOverARebuild: what was planned is planned again, and counted once.
func TestPurgeOverARebuild(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.mixed(4 * api.PurgeStep)
		n.Term.Hold()
		inbox := n.Send("$JS.API.STREAM.PURGE.S", "", `{"filter":"s.a"}`)
		n.Term.Commit()
		n.Term.Reject(record.ErrStalePlan)
		n.Term.Release()
		pass(time.Second)
		var got jsapi.PurgeResponse
		if err := json.Unmarshal([]byte(n.Reply(inbox).Body), &got); err != nil || got.Purged != 2*api.PurgeStep {
			t.Fatalf("answered %+v, %v", got, err)
		}
		if st := n.StreamState(); st.Msgs != 2*api.PurgeStep || len(n.Group.Sweeps(t)) != 0 {
			t.Fatalf("%d messages, rows %v", st.Msgs, n.Group.Sweeps(t))
		}
	})
}

// TestTwoPurgesGoOn: each with a row of its own.
func TestTwoPurgesGoOn(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.mixed(8 * api.PurgeStep)
		n.Term.Hold()
		a := n.Send("$JS.API.STREAM.PURGE.S", "", `{"filter":"s.a"}`)
		b := n.Send("$JS.API.STREAM.PURGE.S", "", `{"filter":"s.b"}`)
		n.Term.Commit()
		n.Term.Commit()
		if got := len(n.Group.Sweeps(t)); got != 2 {
			t.Fatalf("%d rows, want 2", got)
		}
		n.EndTerm()
		n.Lead()
		// A third one does not take the row of one that goes on.
		c := n.Send("$JS.API.STREAM.PURGE.S", "", `{"seq":10}`)
		pass(2 * time.Second)
		for _, inbox := range []string{a, b, c} {
			if body := n.Reply(inbox).Body; strings.Contains(body, `"error"`) {
				t.Errorf("answer %s", body)
			}
		}
		if st := n.StreamState(); st.Msgs != 0 || len(n.Group.Sweeps(t)) != 0 {
			t.Fatalf("%d messages, rows %v", st.Msgs, n.Group.Sweeps(t))
		}
	})
}

// TestPurgeGoesOnInASealedStream: it was allowed when it began.
func TestPurgeGoesOnInASealedStream(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.mixed(6 * api.PurgeStep)
		n.Term.Hold()
		inbox := n.Send("$JS.API.STREAM.PURGE.S", "", `{"filter":"s.a"}`)
		n.Term.Commit()
		sealed := n.Send("$JS.API.STREAM.UPDATE.S", "",
			`{"name":"S","subjects":["s.>"],"retention":"limits","storage":"file","num_replicas":1,"sealed":true}`)
		n.Term.Release()
		pass(time.Second)
		if body := n.Reply(sealed).Body; strings.Contains(body, `"error"`) {
			t.Fatalf("answer %s", body)
		}
		if body := n.Reply(inbox).Body; strings.Contains(body, `"error"`) || len(n.Group.Sweeps(t)) != 0 {
			t.Fatalf("answer %s, rows %v", body, n.Group.Sweeps(t))
		}
	})
}

// TestLongWorkOfAStreamThatIsSeenLater: the directory of a new leader may lag.
func TestLongWorkOfAStreamThatIsSeenLater(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.mixed(6 * api.PurgeStep)
		n.Term.Hold()
		n.Send("$JS.API.STREAM.PURGE.S", "", `{"filter":"s.a"}`)
		n.Term.Commit()
		n.EndTerm()
		hidden := map[string]record.MetaRow{}
		n.Meta.Set(func() {
			for key, row := range n.Meta.All {
				hidden[key] = row
			}
			clear(n.Meta.All)
		})
		b := n.addNode("n2", Config{})
		b.Lead()
		pass(time.Second)
		if got := len(b.Group.Sweeps(t)); got != 1 {
			t.Fatalf("%d rows of a stream that is not known", got)
		}
		b.Meta.Set(func() {
			for key, row := range hidden {
				b.Meta.All[key] = row
			}
			b.Meta.Notify()
		})
		pass(time.Second)
		if got := b.Group.Sweeps(t); len(got) != 0 {
			t.Fatalf("rows %v are left", got)
		}
		if messages, _, _, _, _, _ := b.Group.Rows(t); messages != 3*api.PurgeStep {
			t.Fatalf("%d messages, want %d", messages, 3*api.PurgeStep)
		}
	})
}

// A restarted node can lead a group before it has replayed the directory. No request loads the stream here.
func TestMessagesExpireInAStreamThatIsSeenLater(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(m{"max_age": time.Minute, "duplicate_window": time.Second})
		n.mixed(2)
		n.EndTerm()
		pass(time.Hour)
		meta, replayed := n.Meta, make(chan struct{})
		hidden := maps.Clone(meta.All)
		meta.Set(func() { clear(meta.All) })
		b := n.addNode("n2", Config{
			CollectWorkers: func(context.Context, uint32, func([]byte)) {},
			Subscribed:     func(string, string) bool { return true },
			ReadIndex: func(ctx context.Context, _ uint32) error {
				select {
				case <-replayed:
					return nil
				case <-ctx.Done():
					return ctx.Err()
				}
			},
		})
		b.Lead()
		pass(time.Second)
		meta.Set(func() {
			maps.Copy(meta.All, hidden)
			meta.Notify()
		})
		close(replayed)
		pass(5 * time.Second)
		if messages, _, _, _, _, _ := b.Group.Rows(t); messages != 0 {
			t.Fatalf("%d messages have not expired", messages)
		}
	})
}

// TestLimitsGoOnUnderTheNextLeader: from where the leader before it had come.
func TestLimitsGoOnUnderTheNextLeader(t *testing.T) {
	t.Parallel()
	const subjects = 3 * maintenance.LimitStep
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		for i := range 2 * subjects {
			n.Hub.Client.Inject(Msg{Subject: fmt.Sprintf("s.%05d", i%subjects)})
		}
		wait()
		n.Term.Hold()
		n.Send("$JS.API.STREAM.UPDATE.S", "",
			`{"name":"S","subjects":["s.>"],"retention":"limits","storage":"file","num_replicas":1,"max_msgs_per_subject":1}`)
		n.Term.Commit()
		n.Term.Commit()
		c, err := plan.ParseSweepCursor(n.Group.Sweeps(t)[plan.SweepLimits])
		if want := (plan.SweepCursor{After: fmt.Sprintf("s.%05d", 2*maintenance.LimitStep-1)}); err != nil || c != want {
			t.Fatalf("cursor %+v, %v, want %+v", c, err, want)
		}
		n.EndTerm()
		entries := n.Group.Applied()
		n.Lead()
		pass(time.Second)
		if st := n.StreamState(); st.Msgs != subjects || len(n.Group.Sweeps(t)) != 0 {
			t.Fatalf("%d messages, want %d; rows %v", st.Msgs, subjects, n.Group.Sweeps(t))
		}
		if got := n.Group.Applied() - entries; got > 3 {
			t.Fatalf("%d entries for what was left", got)
		}
	})
}

// TestSweepGoesOnUnderTheNextLeader: from its cursor, but from the begin if another
// purge came after it.
func TestSweepGoesOnUnderTheNextLeader(t *testing.T) {
	t.Parallel()
	for _, again := range []bool{false, true} {
		t.Run(fmt.Sprint("purged again ", again), func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(t *testing.T, n *node) {
				n.CreateStream(nil)
				n.mixed(4 * maintenance.SweepStep)
				n.Term.Hold()
				n.Send("$JS.API.STREAM.PURGE.S", "", "")
				n.Term.Commit()
				n.Term.Commit() // the first step of the sweep
				if again {
					n.Publish("s.a", "", "x")
					inbox := n.Send("$JS.API.STREAM.PURGE.S", "", "")
					for len(n.Hub.Leaf.To(inbox)) == 0 {
						n.Term.Commit()
					}
				}
				n.Term.Commit()
				c, err := plan.ParseSweepCursor(n.Group.Sweeps(t)[plan.SweepDead])
				if err != nil || (!again && c.Seq == 0) {
					t.Fatalf("cursor %+v, %v", c, err)
				}
				n.EndTerm()
				n.Lead()
				pass(time.Second)
				if _, _, subjects, rows, sweeps, _ := n.Group.Rows(t); subjects+rows+sweeps != 0 {
					t.Fatalf("%d subjects, %d rows, %d sweeps are left", subjects, rows, sweeps)
				}
			})
		})
	}
}

// TestConsumerDeleteIsOneEntry: nothing of it is left to a next leader.
func TestConsumerDeleteIsOneEntry(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.CreateConsumer("C", m{"max_ack_pending": 5000})
		n.fill(3000)
		n.Pull("C", pullMany(3000))
		pass(time.Second)
		n.Term.Hold()
		entries := n.Group.Applied()
		n.Send("$JS.API.CONSUMER.DELETE.S.C", "", "")
		n.Term.Commit()
		if got := n.Group.Applied() - entries; got != 1 {
			t.Fatalf("%d entries", got)
		}
		n.EndTerm()
		n.Lead()
		pass(time.Second)
		left := 0
		if err := n.Group.Store.Pendings(1, 1, 0, func(record.Pending) bool { left++; return true }); err != nil {
			t.Fatal(err)
		}
		if left != 0 {
			t.Fatalf("%d pending rows of a consumer that is gone", left)
		}
		n.WantError(n.Send("$JS.API.CONSUMER.INFO.S.C", "", ""), jsapi.CodeConsumerNotFound, "")
	})
}

func TestUnreadableLongWorkIsLeft(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.mixed(10)
		rows := map[uint8][]byte{plan.SweepPurge: {9}, plan.SweepLimits: {0, 0}, 7: nil}
		n.EditStore(func(b *storage.Batch) {
			for kind, cursor := range rows {
				b.PutSweep(1, kind, cursor)
			}
		})
		pass(time.Second)
		if st := n.StreamState(); st.Msgs != 10 {
			t.Fatalf("%d messages", st.Msgs)
		}
		if diff := cmp.Diff(len(rows), len(n.Group.Sweeps(t))); diff != "" {
			t.Fatal(diff)
		}
	})
}
