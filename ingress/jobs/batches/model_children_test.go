package batches

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func newModelBatch() *modelBatch {
	return &modelBatch{outcomes: map[uint64]jsapi.JobState{}, positions: map[uint64]uint64{}, readers: map[*modelJob]bool{}}
}

func (m *model) known(b *modelBatch) bool {
	return slices.Contains(slices.Collect(maps.Values(m.batches)), b)
}

// refine may give a new job a parent, a position and empty batches. It returns the parent.
func (m *model) refine(links *jobs.Links) *modelJob {
	if len(links.Batches) > 0 && m.rng.IntN(2) == 0 {
		links.Position, links.Positioned = m.rng.Uint64N(4), true
	}
	if len(links.After) > 0 && m.rng.IntN(5) == 0 {
		links.Empty = links.After[:1]
	}
	seq, parent := m.pick(m.stored)
	if parent == nil || parent.waits != nil || m.rng.IntN(3) > 0 {
		return nil
	}
	links.Parent = &jobs.Lease{Seq: seq}
	return parent
}

// admits reports whether a job that is no duplicate may be stored.
func (m *model) admits(links jobs.Links, parent *modelJob) bool {
	count := len(m.batches)
	for _, b := range m.find(links.Batches) {
		if b == nil {
			count++
		} else if b.cancelled || (b.closed && (parent == nil || !slices.Contains(parent.in, b))) {
			return false
		}
	}
	for i, b := range m.find(links.After) {
		switch empty := i < len(links.Empty); {
		case b == nil && empty:
			count++
		case b == nil, empty && len(b.outcomes) > 0:
			return false
		}
	}
	return count <= m.set.Max
}

func (m *model) holderOf(links jobs.Links) uint64 {
	if !links.Positioned || m.find(links.Batches)[0] == nil {
		return 0
	}
	return m.find(links.Batches)[0].positions[links.Position]
}

func (j *modelJob) hold(b *modelBatch, flags uint64) {
	j.holds[b] |= flags
	if flags&tieResults != 0 {
		b.readers[j] = true
	}
}

// stopReading follows the end of a job without a dead letter.
func (m *model) stopReading(j *modelJob) {
	for b := range j.holds {
		if !b.readers[j] {
			continue
		}
		if delete(b.readers, j); len(b.readers) == 0 && b.closed && b.keeps() {
			b.dropped = true
			m.seen["dropped"]++
		}
	}
}

func (b *modelBatch) keeps() bool { return (b.declared || len(b.positions) > 0) && !b.dropped }

func (m *model) held(b *modelBatch) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(m.stored)), func(j *modelJob) bool { return j.holds[b] != 0 })
}

// cancelChildren cancels all descendants of a job.
func (m *model) cancelChildren(seq uint64) {
	m.drain()
	m.markDescendants(seq)
	m.set.CancelChildren(seq)
	m.drain()
}

func (m *model) markDescendants(seq uint64) {
	var batches []*modelBatch
	if j := m.stored[seq]; j != nil {
		batches = slices.Clone(j.latest)
	}
	for b, flags := range m.all[seq].holds {
		if flags&tieChildren != 0 {
			batches = append(batches, b)
		}
	}
	for _, b := range batches {
		if !b.tree && m.known(b) {
			b.closed, b.cancelled, b.tree = true, true, true
			m.seen["descendants"]++
			for member := range b.outcomes {
				m.markDescendants(member)
			}
		}
	}
}

func (m *model) compareResults(text string, b *modelBatch) {
	name := named(text)[0].Name
	if m.set.HasResults(name) != b.keeps() {
		m.t.Fatalf("batch %s keeps results: %v", text, !b.keeps())
	}
	if !b.keeps() {
		return
	}
	var got, want []string
	for r := range m.set.Results(name, 0) {
		got = append(got, fmt.Sprint(r.Position, r.Seq, r.State, string(r.Result)))
	}
	for _, position := range slices.Sorted(maps.Keys(b.positions)) {
		seq := b.positions[position]
		want = append(want, fmt.Sprint(position, seq, b.outcomes[seq], string(resultOf(seq, b.outcomes[seq]).Result)))
	}
	if !slices.Equal(got, want) {
		m.t.Fatalf("batch %s has the results %q, want %q", text, got, want)
	}
}

func resultOf(seq uint64, outcome jsapi.JobState) *jsapi.JobResult {
	r := &jsapi.JobResult{Seq: seq, State: outcome}
	if outcome == jsapi.JobDone {
		r.Result = fmt.Append(nil, "result ", seq)
	}
	return r
}

func TestAJobHoldsALimitedNumberOfBatches(t *testing.T) {
	t.Parallel()
	s, _ := newSet()
	s.Max = 2 * MaxHeld
	child := func(i uint64) jobs.Links {
		return jobs.Links{Batches: named(fmt.Sprint(i)), Positioned: true, Parent: &jobs.Lease{Seq: 1}}
	}
	for i := range uint64(MaxHeld) {
		if err := s.Admit(child(i)); err != nil {
			t.Fatal(err)
		}
		s.Add(2+i, child(i), 1)
		s.Adopt(child(i))
	}
	if err := s.Admit(child(MaxHeld)); err == nil || !strings.Contains(err.Description, "limit of 1000 batches") {
		t.Errorf("one more batch: %v", err)
	}
	s.Add(2+MaxHeld, jobs.Links{Batches: named("other"), Positioned: true}, 1)
	if !s.CanHold(1, named("0")) || s.CanHold(1, named("other")) {
		t.Error("a step must be able to wait for a batch that is held, and for no other with results")
	}
}

func TestCancellingAndDroppingALargeBatchTakeBoundedSteps(t *testing.T) {
	t.Parallel()
	const many = 5 * MaxStep
	s, rows := newSet()
	child := func(seq uint64) jobs.Links {
		return jobs.Links{Batches: named("b"), Position: seq, Positioned: true, Parent: &jobs.Lease{Seq: 1}}
	}
	end := func(seq uint64, links jobs.Links, outcome jsapi.JobState) {
		s.End(seq, links, outcome, 1)
		s.Conclude(links, resultOf(seq, outcome), 0, 1)
	}
	for seq := uint64(2); seq < 2+many; seq++ {
		s.Add(seq, child(seq), 1)
		if s.Adopt(child(seq)); seq%2 == 0 {
			end(seq, child(seq), jsapi.JobDone)
		}
	}
	rows.calls = 0
	s.CancelChildren(1)
	end(1, jobs.Links{}, jsapi.JobCancelled)
	for most := 50; s.Deadline() == 1; most = 10 * MaxStep {
		if rows.calls > most {
			t.Fatalf("a step made %d row operations", rows.calls)
		}
		rows.calls = 0
		s.Step(1, func(seq uint64, _ Verdict) bool {
			if seq%2 == 1 {
				end(seq, child(seq), jsapi.JobCancelled)
			}
			return true
		})
	}
	_, _, kept := rows.Seek([]byte{rowkind.BatchResult}, []byte{rowkind.BatchResult + 1})
	if info := s.Info(named("b")[0].Name); info.Pending != 0 || info.Failed != many/2 || kept {
		t.Errorf("the batch is %+v, and keeps results: %v", info, kept)
	}
}
