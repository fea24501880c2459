package jobload

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// goodHistory has two jobs of one key, of which the first is retried, and a stored, a dead and a cancelled job.
func goodHistory() *history {
	const s = time.Second
	return &history{
		jobs: map[string]*job{
			"a": {id: "a", tenant: "t", key: "k", seq: 1, delay: s},
			"b": {id: "b", tenant: "t", key: "k", seq: 2},
			"c": {id: "c", tenant: "t", seq: 3, delay: time.Hour},
			"d": {id: "d", tenant: "t", seq: 4, reply: replyTerm},
			"e": {id: "e", tenant: "t", seq: 5, cancelSent: true},
		},
		deliveries: []*delivery{
			{"a", 1, 1, 1, replyNak, s, s, 2 * s, 2 * s},
			{"a", 1, 2, 2, replyAck, 2 * s, 3 * s, 4 * s, 4 * s},
			{"d", 4, 3, 1, replyTerm, 3 * s, 3 * s, 4 * s, 4 * s},
			{"b", 2, 4, 1, replyAck, 2 * s, 5 * s, 6 * s, 0},
		},
		stored: []message{{id: "c", seq: 3}},
		dead:   []message{{id: "d", seq: 4, reason: "term", deliveries: 1}},
	}
}

// addRuns adds jobs of a site and of different tenants, which start at an interval and each last for a time.
func addRuns(h *history, site string, count int, interval, length time.Duration) {
	for i := range uint64(count) {
		id, at := fmt.Sprint(site, i), time.Second+time.Duration(i)*interval
		h.jobs[id] = &job{id: id, tenant: id, site: site, seq: 10 + i}
		h.deliveries = append(h.deliveries, &delivery{id, 10 + i, 1 + i, 1, replyAck, at, at, at + length, at + length})
	}
}

func TestCheckFindsEachViolation(t *testing.T) {
	t.Parallel()
	const s = time.Second
	if r := goodHistory().check(); len(r.Findings) > 0 || r.Done != 2 || r.Stored != 1 || r.Dead != 1 || r.Cancelled != 1 {
		t.Fatalf("%v: %v", r, r.Examples)
	}
	for i, tt := range []struct {
		want   string
		change func(*history)
	}{
		{"lost", func(h *history) { h.stored = nil }},
		{"lost", func(h *history) { h.dead = nil }},
		{"duplicated", func(h *history) { h.dead = append(h.dead, h.dead[0]) }},
		{"duplicated", func(h *history) { h.stored[0].seq = 9 }},
		{"returned", func(h *history) { h.stored = append(h.stored, message{id: "a", seq: 1}) }},
		{"returned", func(h *history) { h.jobs["b"].cancelled = s }},
		{"early", func(h *history) { h.jobs["a"].delay = 2 * s }},
		{"early", func(h *history) { h.deliveries[1].arrived = 2*s + retryBase/4 }},
		{"miscounted", func(h *history) { h.deliveries[1].attempt = 1 }},
		{"miscounted", func(h *history) { h.deliveries[2].consumerSeq = 4 }},
		{"miscounted", func(h *history) { h.dead[0].reason = "nak" }},
		{"reordered", func(h *history) { h.deliveries[1].consumerSeq = 5 }},
		{"overlapping", func(h *history) {
			h.deliveries[0].reply, h.deliveries[0].replied, h.deliveries[0].confirmed = "", 0, 0
			h.jobs["d"].tenant = "u"
		}},
		{"overlapping", func(h *history) { h.jobs["b"].key, h.deliveries[3].arrived = "", 3*s }},
		{"overlapping", func(h *history) { addRuns(h, "s0", siteCap+1, 0, s) }},
		{"hurried", func(h *history) { addRuns(h, slowSite, slowBurst+2, time.Millisecond, 0) }},
		{"invented", func(h *history) { h.deliveries = append(h.deliveries, &delivery{id: "z"}) }},
	} {
		h := goodHistory()
		tt.change(h)
		if r := h.check(); !slices.Equal(r.Kinds(), []string{tt.want}) {
			t.Errorf("case %d: found %v, want %s", i, r.Examples, tt.want)
		}
	}
}
