package differential

import (
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// consumerRunner stands after a step on the interest stream F. Its consumer c is unchanged, and delivered message 2 for
// the second time.
func consumerRunner(c *jsapi.ConsumerInfo, op Op) *runner {
	r := apartRunner(c, op, "", "")
	r.before.last["F"] = 5
	s := r.w.streams["F"]
	s.consumers["c"], s.info.Config.Retention, s.info.State.LastSeq = c, jsapi.InterestPolicy, 6
	r.p.want.mu.acks = map[AckRef]string{{Stream: "F", Consumer: "c"}: "$JS.ACK.F.c.2.2.3.0.0"}
	return r
}

func TestExplanationsOfConsumersAreNarrow(t *testing.T) {
	t.Parallel()
	type (
		config = jsapi.ConsumerConfig
		info   = jsapi.ConsumerInfo
	)
	shown := func(path, want, got string) Diff {
		return Diff{What: stateOf + "F", Path: "consumers[0]." + path, Want: want, Got: got}
	}
	stream := func(path, want, got string) Diff {
		return Diff{What: "streams", Path: "streams[0].state." + path, Want: want, Got: got}
	}
	reply := func(path, want, got string) Diff {
		return Diff{What: "answer, message 1", Path: path, Want: want, Got: got}
	}
	ack := func(body string) Op { return Op{Ack: &AckRef{Stream: "F", Consumer: "c"}, Body: body} }
	publish, purge, reset := Op{Subject: "f.a"}, Op{Subject: api("STREAM.PURGE", "F")}, Op{Subject: api("CONSUMER.RESET", "F", "c")}
	update, badTTL := Op{Subject: api("CONSUMER.CREATE", "F", "c")}, Op{Subject: "f.a", Header: block("Nats-TTL: x")}
	toInterest := Op{Subject: api("STREAM.UPDATE", "F"), Body: `{"retention":"interest"}`}
	plain, filtered := &config{}, &config{FilterSubject: "f.a"}
	lasts := &config{DeliverPolicy: jsapi.DeliverLastPerSubject}
	confirmed := Diff{What: "answer", Path: "message 1", Want: absent, Got: confirmation}
	unconfirmed := Diff{What: "answer", Path: "message 1", Want: confirmation, Got: absent}
	exhausted, further := shown("num_ack_pending", "1", "0"), shown("delivered.stream_seq", "2", "4")
	for _, tc := range []struct {
		name string // of the entry; "" for none
		diff Diff
		op   Op
		c    info
	}{
		{"nak of the last delivery", exhausted, ack("-NAK"), info{Config: &config{MaxDeliver: 2}, NumAckPending: 1}},
		{"", exhausted, ack("-NAK"), info{Config: &config{MaxDeliver: 3}, NumAckPending: 1}},
		{"", exhausted, ack("+WPI"), info{Config: &config{MaxDeliver: 2}, NumAckPending: 1}},

		{"skipped before a purge", further, purge, info{Config: filtered}},
		{"", further, purge, info{Config: plain}},
		{"", further, purge, info{Config: filtered, NumPending: 1}},
		{"", further, publish, info{Config: filtered}},
		{"", shown("delivered.stream_seq", "2", "9"), purge, info{Config: filtered}},

		{"skipped before a reset", further, reset, info{Config: filtered}},
		{"", further, reset, info{Config: filtered, NumAckPending: 1}},
		{"", further, reset, info{Config: filtered, Delivered: jsapi.SequenceInfo{Stream: 5}}},
		{"", further, Op{Subject: reset.Subject, Body: `{"seq":3}`}, info{Config: filtered}},

		{"ack from before a reset", confirmed, ack(""), info{Config: plain}},
		{"", confirmed, ack(""), info{Config: plain, Delivered: jsapi.SequenceInfo{Stream: 2}}},
		{"ack of sequence 0", unconfirmed, Op{Subject: "$JS.ACK.F.c.1.0.1.0.0"}, info{Config: plain}},
		{"", unconfirmed, Op{Subject: "$JS.ACK.F.c.1.1.1.0.0"}, info{Config: plain}},

		{"overlapping filters", shown("num_pending", "2", "1"), publish, info{Config: &config{FilterSubjects: []string{"f.*", "*.a"}}}},
		{"", shown("num_pending", "1", "2"), publish, info{Config: &config{FilterSubjects: []string{"f.*", "*.a"}}}},
		{"", shown("num_pending", "2", "1"), publish, info{Config: &config{FilterSubjects: []string{"f.a", "f.b"}}}},

		{"removed last of a subject", further, publish, info{Config: lasts, NumWaiting: 1, NumPending: 1}},
		{"", further, publish, info{Config: lasts, NumPending: 1}},
		{"", further, publish, info{Config: plain, NumWaiting: 1, NumPending: 1}},

		{"delivered before the reply", reply("num_pending", "2", "0"), update, info{Config: plain, PushBound: true}},
		{"", reply("num_pending", "2", "0"), update, info{Config: plain}},
		{"", shown("num_pending", "2", "0"), update, info{Config: plain, PushBound: true}},
		{"released before the reply", reply("state.messages", "2", "0"), toInterest, info{Config: plain}},
		{"", stream("messages", "2", "0"), toInterest, info{Config: plain}},

		{"passed over under interest", stream("messages", "2", "1"), reset, info{Config: lasts}},
		{"", stream("messages", "1", "2"), reset, info{Config: lasts}},
		{"", stream("messages", "2", "1"), publish, info{Config: lasts}},
		{"", stream("messages", "2", "1"), reset, info{Config: plain}},

		{"invalid TTL without interest", stream("last_seq", "6", "5"), badTTL, info{Config: plain}},
		{"", stream("last_seq", "6", "5"), Op{Subject: "f.a", Header: block("Nats-TTL: 10")}, info{Config: plain}},
	} {
		if got := consumerRunner(&tc.c, tc.op).explain([]Diff{tc.diff})[0].Explained; got != tc.name {
			t.Errorf("%s, %s:\nexplained by %q, want %q", tc.op, &tc.diff, got, tc.name)
		}
	}
}

func TestSizeOfABatchIsExplainedOnlyBehindAnImport(t *testing.T) {
	t.Parallel()
	diff := Diff{What: "answer, message 1", Path: "error", Want: `{"err_code":10054}`, Got: `{"err_code":10174}`}
	r := consumerRunner(&jsapi.ConsumerInfo{Config: &jsapi.ConsumerConfig{}}, Op{Header: block("Nats-Batch-Id: b")})
	for imports, want := range map[bool]string{true: "batch through an import", false: ""} {
		r.p.profile.imports = imports
		if got := r.explain([]Diff{diff})[0].Explained; got != want {
			t.Errorf("imports %v: explained by %q, want %q", imports, got, want)
		}
	}
}
