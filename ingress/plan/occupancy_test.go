package plan

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// TestSearchesAcrossHolesAreRight changes a sparse stream before, while and after its occupancy is loaded.
func TestSearchesAcrossHolesAreRight(t *testing.T) {
	t.Parallel()
	subjects, loaded := []string{"a", "b", "c"}, 0
	for seed := range uint64(20) {
		r, w := rand.New(rand.NewPCG(seed, 1)), newWorld(t, Config{})
		var scans []func()
		w.p.notify.Background = func(work, done func()) { work(); scans = append(scans, done) }
		s, live := w.create(), map[uint64]string{}
		for range 200 {
			seqs := slices.Sorted(maps.Keys(live))
			switch n := r.IntN(20); {
			case n < 7 || len(seqs) == 0:
				subject, hole := subjects[r.IntN(3)], r.Uint64N(MaxShortGap)
				w.do(func(p *Planner) uint64 {
					s.SkipTo(s.state.LastSeq+hole, 0)
					live[s.Store(subject, nil, nil, "").Seq] = subject
					return p.OpenEnvelope()
				})
			case n < 12:
				seq := seqs[r.IntN(len(seqs))]
				w.do(func(p *Planner) uint64 { s.Remove(seq); delete(live, seq); return p.OpenEnvelope() })
			case n < 17 && len(w.queue) == 0:
				w.p.Flush()
			case n < 16:
				w.commitAll()
				s.tail.Evict(0, s.applied.LastSeq)
			case n < 17:
				w.refuse(record.ErrRefused)
				w.p.BarrierDone(nil)
			case len(scans) > 0:
				scans[0]()
				scans = scans[1:]
			}
			if s.occupancy != nil && s.occupancy.loaded {
				loaded++
			}
			first, last := map[string]uint64{}, map[string]uint64{}
			for i, seq := range slices.Sorted(maps.Keys(live)) {
				if i == 0 && s.state.FirstSeq != seq {
					t.Fatalf("seed %d: the first sequence is %d, want %d", seed, s.state.FirstSeq, seq)
				}
				last[live[seq]] = seq
				if first[live[seq]] == 0 {
					first[live[seq]] = seq
				}
			}
			for _, subject := range subjects {
				if a, b := s.FirstOf(subject, 0), s.SubjectStat(subject).Last; a != first[subject] || b != last[subject] {
					t.Fatalf("seed %d: %s spans %d to %d, want %d to %d", seed, subject, a, b, first[subject], last[subject])
				}
			}
		}
	}
	if loaded < 1000 {
		t.Errorf("only %d steps had an occupancy", loaded)
	}
}

func TestSearchForASubjectSkipsTheBlocksOfOthers(t *testing.T) {
	t.Parallel()
	w := newWorld(t, Config{})
	w.p.notify.Background = func(work, done func()) { work(); done() }
	s := w.create()
	w.store("a", "x", "")
	for range 50 {
		s.SkipTo(s.state.LastSeq+blockSeqs, 0)
		w.store("b", "x", "")
	}
	_, last := w.store("a", "x", "")
	w.p.Flush()
	w.commitAll()
	s.tail.Evict(0, *last)
	if s.Remove(*last); s.SubjectStat("a").Last != 1 || w.passed > 4*blockSeqs {
		t.Errorf("found %d after passing %d sequences", s.SubjectStat("a").Last, w.passed)
	}
}
