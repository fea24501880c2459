package scenarios_test

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func wantLevel(t *testing.T, got sent, level, body string) {
	t.Helper()
	if got.Body != body || got.Header != withAck(level) {
		t.Fatalf("answered %q with header %q, want %q with %s", got.Body, got.Header, body, level)
	}
}

func TestLeaderAck(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.Term.Hold()
		a := n.Publish("s.a", withAck("leader"), "x")
		n.WantNoReply(a, "the leader has not fsynced it")
		n.Term.Durable(0)
		wantLevel(t, n.Reply(a), "leader", `{"stream":"S","seq":1}`)

		b := n.Publish("s.a", withAck("leader"), "y")
		n.Term.Set(func() { n.Term.Lease = false })
		n.Term.Durable(1)
		n.WantNoReply(b, "the lease is not valid")
		n.Term.Set(func() { n.Term.Lease = true })
		n.Term.Release()
		n.WantAck(b, `{"stream":"S","seq":2}`) // what was reached is said
		wantLevel(t, n.Reply(a), "leader", `{"stream":"S","seq":1}`)
	})
}

// TestLeaderAckAndRebuild: the message is planned again and stored, with no second
// answer; one behind a refused envelope is not acked at all before it is.
func TestLeaderAckAndRebuild(t *testing.T) {
	t.Parallel()
	inWorld(t, pipelined(), func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.Term.Hold()
		a := n.Publish("s.a", withAck("leader"), "a")
		b := n.Publish("s.a", withAck("leader"), "b")
		n.Term.Durable(1)
		n.WantNoReply(b, "the envelope before it is not on the disk")
		n.Term.Durable(0)
		wantLevel(t, n.Reply(a), "leader", `{"stream":"S","seq":1}`)
		wantLevel(t, n.Reply(b), "leader", `{"stream":"S","seq":2}`)
		n.Term.Reject(record.ErrStalePlan)
		n.Term.Reject(record.ErrStalePlan)
		n.Term.Release()
		n.Reply(a)
		n.Reply(b)
		if st := n.StreamState(); st.Msgs != 2 {
			t.Fatalf("%d messages, a leader-acked one is lost", st.Msgs)
		}

		n.Term.Hold()
		c := n.Publish("s.a", withAck("leader"), "c")
		d := n.Publish("s.a", withAck("leader"), "d")
		n.Term.Reject(record.ErrRefused)
		n.Term.Durable(0) // of d
		n.WantNoReply(d, "it is a no-op, whatever the disk says")
		n.Term.Release()
		n.Reply(c)
		n.Reply(d)
		if st := n.StreamState(); st.Msgs != 4 {
			t.Fatalf("%d messages, want 4", st.Msgs)
		}
	})
}

func TestNoneAck(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.Term.Hold()
		a := n.Publish("s.a", withAck("none"), "x")
		wantLevel(t, n.Reply(a), "none", `{"stream":"S","seq":0}`)
		n.Term.Reject(record.ErrRefused)
		n.Term.Release()
		n.Reply(a)
		if st := n.StreamState(); st.Msgs != 1 {
			t.Fatalf("%d messages, want 1", st.Msgs)
		}
	})
}

func TestLevelsThatAreRefused(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		floor    jsapi.AckLevel
		settings m
		header   string
		text     string // "" = accepted
	}{
		"unknown":                 {0, nil, withAck("fast"), "quorum, leader, none"},
		"server floor":            {jsapi.LevelLeader, nil, withAck("none"), `"none" is weaker than the "leader"`},
		"at the server floor":     {jsapi.LevelLeader, nil, withAck("leader"), ""},
		"stream floor":            {0, m{"metadata": m{"holdfast.min_ack": "quorum"}}, withAck("leader"), `weaker than the "quorum"`},
		"at the stream floor":     {0, m{"metadata": m{"holdfast.min_ack": "leader"}}, withAck("leader"), ""},
		"default of the stream":   {0, m{"metadata": m{"holdfast.ack": "none"}}, "", ""},
		"expected sequence":       {0, nil, header("Holdfast-Ack", "leader", "Nats-Expected-Last-Sequence", "0"), `weaker than the "quorum"`},
		"roll-up":                 {0, m{"allow_rollup_hdrs": true}, withAck("leader"), `weaker than the "quorum"`},
		"roll-up by quorum":       {0, m{"allow_rollup_hdrs": true}, withAck("quorum"), ""},
		"expected, level missing": {0, m{"metadata": m{"holdfast.ack": "none"}}, header("Nats-Expected-Last-Sequence", "0"), ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{MinAck: tc.floor}, func(t *testing.T, n *node) {
				n.CreateStream(tc.settings)
				inbox := n.Publish("s.a", tc.header, "x")
				if tc.text != "" {
					n.WantError(inbox, jsapi.CodeBadRequest, tc.text)
					if body := n.Reply(inbox).Body; !strings.HasSuffix(body, `,"stream":"S","seq":0}`) {
						t.Fatalf("%q is not shaped like a PubAck", body)
					}
				} else if body := n.Reply(inbox).Body; strings.Contains(body, "error") {
					t.Fatalf("answered %q", body)
				}
				want := uint64(1)
				if tc.text != "" {
					want = 0
				}
				if st := n.StreamState(); st.Msgs != want {
					t.Fatalf("%d messages, want %d", st.Msgs, want)
				}
			})
		})
	}
}

// TestRefusalsRestOnAppliedState: a verdict on what is in flight waits for it.
func TestRefusalsRestOnAppliedState(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		settings m
		first    string
		second   string
		code     jsapi.ErrCode // 0: a duplicate
	}{
		"duplicate":      {nil, header("Nats-Msg-Id", "1"), header("Nats-Msg-Id", "1"), 0},
		"last sequence":  {nil, "", header("Nats-Expected-Last-Sequence", "0"), jsapi.CodeStreamWrongLastSequence},
		"of the subject": {nil, "", header("Nats-Expected-Last-Subject-Sequence", "0"), jsapi.CodeStreamWrongLastSequence},
		"last id":        {nil, header("Nats-Msg-Id", "1"), header("Nats-Expected-Last-Msg-Id", "2"), jsapi.CodeStreamWrongLastMsgID},
		"limit":          {m{"discard": "new", "max_msgs": 1}, "", "", jsapi.CodeStreamStoreFailed},
	} {
		for _, lost := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				inWorld(t, Config{}, func(t *testing.T, n *node) {
					n.CreateStream(tc.settings)
					n.Term.Hold()
					a := n.Publish("s.a", tc.first, "x")
					b := n.Publish("s.a", tc.second, "x")
					n.WantNoReply(b, "what it rests on is in flight")
					if lost { // the verdict is lost with the envelope; both are planned again
						n.Term.Reject(record.ErrRefused)
						n.WantNoReply(b, "what it rests on is planned again")
					}
					n.Term.Release()
					n.WantAck(a, `{"stream":"S","seq":1}`)
					if tc.code != 0 {
						n.WantError(b, tc.code, "")
					} else {
						n.WantAck(b, `{"stream":"S","seq":1,"duplicate": true}`)
					}
				})
			})
		}
	}
}

// TestVerdictsAreRedone: the first of two is refused for good by a new state, so
// the second is stored: a duplicate of nothing.
func TestVerdictsAreRedone(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.Term.Hold()
		a := n.Publish("s.a", header("Nats-Msg-Id", "1"), "x")
		b := n.Publish("s.a", header("Nats-Msg-Id", "1"), "x")
		n.EndTerm() // the envelope is lost
		n.WantError(a, jsapi.CodeClusterNotAvail, "outcome unknown")
		n.WantError(b, jsapi.CodeClusterNotAvail, "outcome unknown")
		n.Lead()
		n.WantAck(n.Publish("s.a", header("Nats-Msg-Id", "1"), "x"), `{"stream":"S","seq":1}`)
	})
}

func TestPublishWithoutReply(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.Term.Hold()
		n.Hub.Client.Inject(Msg{Subject: "s.a", Data: []byte("x")})
		wait()
		pass(plan.DefaultTimeout + 2*checkEvery)
		n.Term.Release()
		if st := n.StreamState(); st.Msgs != 1 {
			t.Fatalf("%d messages, want 1", st.Msgs)
		}
		if got := n.Hub.Leaf.To(""); len(got) != 0 {
			t.Fatalf("sent %v to nobody", got)
		}
	})
}
