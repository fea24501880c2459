package chaos

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/jepsen"
)

// wantProblem checks that a verdict fails with a text, or passes if the text is empty.
func wantProblem(t *testing.T, name string, v *Verdict, want string) {
	t.Helper()
	v.All = map[string]*Count{"quorum": {Acked: 1}}
	v.Work = v.All
	got := v.Failed()
	unexpectedFailure := want == "" && got != ""
	if !strings.Contains(got, want) || unexpectedFailure {
		t.Errorf("%s: got %q, want %q", name, got, want)
	}
}

// workMessage is a delivery that has only a payload.
type workMessage struct {
	jetstream.Msg

	id string
}

func (m workMessage) Data() []byte { return []byte(m.id) }

func TestAfterAckCheckUsesTheTimeOfArrival(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var l Load
		l.saw.confirmed, l.saw.seen = make(map[string]time.Time), make(map[string]int)
		deliver := func(ids ...string) {
			arrivals := make(chan jetstream.Msg, len(ids))
			for _, id := range ids {
				arrivals <- workMessage{id: id}
			}
			close(arrivals)
			for range l.recordArrivals(arrivals, len(ids)) {
				l.confirm("b") // by another worker, while this ack times out
				pause(t.Context(), requestTimeout)
			}
		}
		if deliver("a", "b"); len(l.saw.afterAck) != 0 {
			t.Fatalf("a message that arrived before its ack was reported: %v", l.saw.afterAck)
		}
		if deliver("b"); len(l.saw.afterAck) != 1 {
			t.Errorf("a message that arrived after its ack was reported as %v, want once", l.saw.afterAck)
		}
	})
}

func TestPushCheckRejectsLossAndDisorder(t *testing.T) {
	t.Parallel()
	stored := map[string]uint64{"a": 1, "b": 2, "c": 3}
	a, b, c := delivery{"a", 1}, delivery{"b", 2}, delivery{"c", 3}
	for name, tc := range map[string]struct {
		reader *pushReader
		want   string
	}{
		"in order":          {&pushReader{ordered: true, got: []delivery{a, b, c}}, ""},
		"redelivered":       {&pushReader{got: []delivery{a, c, b, c}}, ""},
		"gap":               {&pushReader{got: []delivery{a, c, c}}, "1 messages never delivered, first 2"},
		"uncommitted":       {&pushReader{got: []delivery{a, {"x", 2}, b, c}}, "x is not stored as 2"},
		"moved":             {&pushReader{got: []delivery{a, b, {"c", 4}}}, "c is not stored as 4"},
		"ordered, swapped":  {&pushReader{ordered: true, got: []delivery{a, c, b}}, "2 came after 3"},
		"ordered, repeated": {&pushReader{ordered: true, got: []delivery{a, b, b, c}}, "2 came after 2"},
	} {
		wantProblem(t, name, &Verdict{push: []pushResult{tc.reader.check(stored)}}, tc.want)
	}
}

func TestKeyValueCheckRejectsWhatIsNotLinearizable(t *testing.T) {
	t.Parallel()
	type step struct {
		value              string
		expected, revision uint64
		outcome            jepsen.Outcome // empty for a get
	}
	get := func(value string, revision uint64) step { return step{value: value, revision: revision} }
	first := step{"a", 0, 1, jepsen.Acked}
	const nonlinear = "not linearizable"
	for name, tc := range map[string]struct {
		steps []step
		want  string
	}{
		"one wins":          {[]step{get("", 0), first, {"b", 0, 1, jepsen.Refused}, get("a", 1)}, ""},
		"unknown, landed":   {[]step{first, {"b", 1, 0, jepsen.Unknown}, get("a", 1), get("b", 2)}, ""},
		"unknown, dropped":  {[]step{first, {"b", 1, 0, jepsen.Unknown}, get("a", 1)}, ""},
		"both win":          {[]step{first, {"b", 0, 2, jepsen.Acked}}, nonlinear},
		"stale get":         {[]step{first, {"b", 1, 2, jepsen.Acked}, get("a", 1)}, nonlinear},
		"lost key":          {[]step{first, get("", 0)}, nonlinear},
		"read, then undone": {[]step{first, {"b", 1, 0, jepsen.Unknown}, get("b", 2), get("a", 1)}, nonlinear},
		"wrongly rejected":  {[]step{first, {"b", 1, 1, jepsen.Refused}}, nonlinear},
		"wrong value":       {[]step{first, {"b", 0, 1, jepsen.Refused}, get("b", 1)}, `"b" was not written as revision 1`},
		"no update":         {[]step{get("", 0)}, "nothing was tested"},
	} {
		var h kvHistory
		for i, s := range tc.steps {
			op := jepsen.RegisterOp{
				Subject: "k", Invoke: time.Duration(2 * i), Return: time.Duration(2*i + 1),
				Expected: s.expected, Seq: s.revision, Outcome: jepsen.Acked,
			}
			if s.outcome != "" {
				op.ID, op.Outcome = s.value, s.outcome
			} else if s.revision > 0 {
				h.values = append(h.values, jepsen.Entry{Seq: s.revision, ID: s.value})
			}
			h.ops = append(h.ops, op)
		}
		wantProblem(t, name, &Verdict{kv: h.check()}, tc.want)
	}
}
