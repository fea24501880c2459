package jobload

import (
	"slices"
	"testing"
	"time"
)

// goodFlows has the callback c of a and b, of which b is retried. d is terminated, so e dies, and f runs all the same.
func goodFlows() *flowHistory {
	const s = time.Second
	a, b, d := &flowJob{id: "a", seq: 1}, &flowJob{id: "b", seq: 2}, &flowJob{id: "d", seq: 4, doomed: true}
	c, e := &flowJob{id: "c", seq: 3, needs: []*flowJob{a, b}}, &flowJob{id: "e", seq: 5, needs: []*flowJob{d}}
	f := &flowJob{id: "f", seq: 6, needs: []*flowJob{e}, tolerant: true}
	return &flowHistory{
		jobs: []*flowJob{a, b, c, d, e, f, {id: "unacknowledged"}},
		deliveries: []*delivery{
			{"a", 1, 1, 1, replyAck, 0, s, 2 * s, 2 * s},
			{"b", 2, 2, 1, replyNak, 0, s, 2 * s, 2 * s},
			{"b", 2, 3, 2, replyAck, 2 * s, 3 * s, 4 * s, 0},
			{"c", 3, 5, 1, replyAck, 3 * s, 5 * s, 6 * s, 6 * s},
			{"d", 4, 6, 1, replyTerm, 6 * s, 7 * s, 8 * s, 8 * s},
			{"f", 6, 7, 1, replyAck, 8 * s, 9 * s, 10 * s, 10 * s},
		},
		records: []flowRecord{
			{ID: "a", State: "done", Seq: 1, Data: flowPayload("a")},
			{ID: "b", State: "done", Seq: 2, Data: flowPayload("b")},
			{ID: "c", State: "done", Seq: 3, Data: flowPayload("c")},
			{ID: "d", State: "dead", Reason: "term", Seq: 4},
			{ID: "e", State: "dead", Reason: "dependency", Seq: 5},
			{ID: "f", State: "done", Seq: 6, Data: flowPayload("f")},
		},
	}
}

func TestWorkflowCheckFindsEachViolation(t *testing.T) {
	t.Parallel()
	const s = time.Second
	check := func(h *flowHistory) *Result {
		r := &Result{Findings: map[string]int{}, Examples: map[string][]string{}}
		h.check(r)
		return r
	}
	if r := check(goodFlows()); len(r.Findings) > 0 || r.WorkflowJobs != 6 || r.Released != 2 || r.FailedDependency != 1 {
		t.Fatalf("%v: %v", r, r.Examples)
	}
	deliver := func(d delivery) func(*flowHistory) {
		return func(h *flowHistory) { h.deliveries = append(h.deliveries, &d) }
	}
	for i, tt := range []struct {
		want   string
		change func(*flowHistory)
	}{
		{"premature", func(h *flowHistory) { h.deliveries[3].arrived = 3 * s }}, // a nak ends nothing
		{"premature", func(h *flowHistory) { h.deliveries[5].arrived = 7 * s }}, // through a job that never runs
		{"premature", deliver(delivery{"b", 2, 8, 3, replyAck, 11 * s, 11 * s, 12 * s, 0})},
		{"premature", func(h *flowHistory) { h.records[3], h.records[4] = h.records[4], h.records[3] }},
		{"repeated", deliver(delivery{"c", 3, 4, 1, replyNak, 3 * s, 4 * s, 4 * s, 0})},
		{"repeated", deliver(delivery{"c", 3, 8, 2, replyAck, 11 * s, 11 * s, 12 * s, 0})},
		{"repeated", deliver(delivery{"c", 3, 8, 2, replyAck, 3 * s, 5 * s, 6 * s, 0})},
		{"repeated", func(h *flowHistory) { h.records = append(h.records, h.records[2]) }},
		{"repeated", func(h *flowHistory) { h.deliveries[3].seq = 9 }},
		{"lost", func(h *flowHistory) { h.deliveries, h.records = h.deliveries[:5], h.records[:5] }},
		{"lost", func(h *flowHistory) { h.deliveries = h.deliveries[:5] }},
		{"misjudged", func(h *flowHistory) { h.records[2] = flowRecord{ID: "c", State: "dead", Reason: "dependency", Seq: 3} }},
		{"misjudged", func(h *flowHistory) { h.jobs[5].tolerant = false }},
		{"misjudged", func(h *flowHistory) { h.jobs[5].tolerant, h.records[5].Reason = false, "dependency" }},
		{"corrupt", func(h *flowHistory) { h.records[0].Data = nil }},
		{"corrupt", func(h *flowHistory) { h.records[0].Data = h.records[1].Data }},
		{"rejected", func(h *flowHistory) { h.jobs[6].rejected = "unknown batch" }},
		{"invented", deliver(delivery{id: "z"})},
		{"stuck", func(h *flowHistory) { *h = flowHistory{} }},
	} {
		h := goodFlows()
		tt.change(h)
		if r := check(h); !slices.Equal(r.Kinds(), []string{tt.want}) {
			t.Errorf("case %d: found %v, want %s", i, r.Examples, tt.want)
		}
	}
}
