package plan

import (
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest/testseed"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// lookups counts the point reads of a store.
type lookups struct {
	*world

	ids, subjects int
}

func (l *lookups) Dedup(id record.StreamID, msg string) (record.DedupRow, bool, error) {
	l.ids++
	return l.world.Dedup(id, msg)
}

func (l *lookups) SubjectStat(id record.StreamID, subject string) (record.SubjectStat, bool, error) {
	l.subjects++
	return l.world.SubjectStat(id, subject)
}

// filtered returns a world whose background work runs in two steps, when the test calls them.
func filtered(t *testing.T, cfg Config) (w *world, reads *lookups, steps *[]func()) {
	t.Helper()
	w, steps = newWorld(t, cfg), new([]func())
	reads = &lookups{world: w}
	w.p.store = reads
	w.p.notify.Background = func(work, done func()) { *steps = append(*steps, work, done) }
	w.create()
	return w, reads, steps
}

func runStep(steps *[]func()) {
	if len(*steps) > 0 {
		step := (*steps)[0]
		*steps = (*steps)[1:]
		step()
	}
}

// Keys are planned before, during and after each load, while envelopes fail and the plan is rebuilt.
func TestFiltersKnowEveryKeyAndSaveMostLookups(t *testing.T) {
	t.Parallel()
	const keys = minFilterKeys + 4*filterAfter // so that the filters are loaded twice
	rng := rand.New(rand.NewPCG(testseed.Pick(t), 7))
	w, reads, steps := filtered(t, Config{})
	w.p.minGenerationIDs = 4
	for i := range keys {
		w.open().Dedup("id" + strconv.Itoa(i))
		w.store("s"+strconv.Itoa(i), "", "id"+strconv.Itoa(i))
		if rng.IntN(100) == 0 {
			w.p.Flush()
			w.end(rng)
		}
		if rng.IntN(500) == 0 {
			runStep(steps)
		}
	}
	for w.p.Flush(); len(w.queue) > 0 || !w.p.Planning(); {
		w.end(rng)
	}
	if most := keys / 2; reads.ids > most || reads.subjects > most { // keys that are planned again are looked up
		t.Errorf("%d new keys took %d lookups of IDs and %d of subjects", keys, reads.ids, reads.subjects)
	}
	s, _ := w.p.Open(1)
	if s.filters.ids.reloadAt <= minFilterKeys || s.filters.subjects.reloadAt <= minFilterKeys {
		t.Error("the filters were not loaded again")
	}
	for i := range keys {
		seq, _, ok := s.Dedup("id" + strconv.Itoa(i))
		if st := s.SubjectStat("s" + strconv.Itoa(i)); !ok || st.Count != 1 || st.Last != seq {
			t.Fatalf("message %d: ID found %v at %d, subject %+v", i, ok, seq, st)
		}
	}
}

func TestFiltersStayWithinTheirBudget(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name          string
		tails, loaded int
	}{
		{"too small for one", 1 << 10, 0},
		{"room for one", 64 << 10, 1},
		{"room for both", 4 << 20, 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			w, _, steps := filtered(t, Config{TailsBytes: c.tails})
			for i := range filterAfter + 1 {
				w.open().Dedup("id" + strconv.Itoa(i))
				w.store("s"+strconv.Itoa(i), "", "id"+strconv.Itoa(i))
			}
			w.p.Flush()
			w.commitAll()
			for len(*steps) > 0 {
				runStep(steps)
			}
			if len(w.p.filters) != c.loaded || w.p.filterWords*8 > c.tails/2 {
				t.Errorf("%d filters of %d words, want %d", len(w.p.filters), w.p.filterWords, c.loaded)
			}
			s, _ := w.p.Open(1)
			if _, _, ok := s.Dedup("id7"); !ok {
				t.Error("a stored ID is unknown")
			}
			if w.p.Forget(1); w.p.filterWords != 0 {
				t.Errorf("%d words are kept for a forgotten stream", w.p.filterWords)
			}
		})
	}
}

func TestSubjectIsReadOnce(t *testing.T) {
	t.Parallel()
	w, reads, _ := filtered(t, Config{})
	for range 10 {
		w.store("a", "", "")
		w.p.Flush()
		w.commitAll()
	}
	s, _ := w.p.Open(1)
	if st := s.SubjectStat("a"); st.Count != 10 || reads.subjects != 1 {
		t.Errorf("the subject is %+v after %d lookups, want 10 messages and 1 lookup", st, reads.subjects)
	}
}

func TestMemoNeverReturnsAnOldValue(t *testing.T) {
	t.Parallel()
	const generation = memoBytes / memoRowBytes
	rng := rand.New(rand.NewPCG(testseed.Pick(t), 8))
	var m memo[int]
	rows := map[memoKey]int{}
	for step := range 20 * generation {
		k := memoKey{record.StreamID(rng.IntN(2)), strconv.Itoa(rng.IntN(2 * generation))}
		if rng.IntN(3) == 0 {
			rows[k] = step
			m.update(k, step)
		} else if v, ok := m.get(k); !ok {
			m.add(k, rows[k])
		} else if v != rows[k] {
			t.Fatalf("step %d: %v is %d, want %d", step, k, v, rows[k])
		}
	}
	if n := len(m.recent) + len(m.older); n > 2*generation {
		t.Errorf("the memo holds %d rows, want at most %d", n, 2*generation)
	}
}
