package plan

import (
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest/testseed"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// jobLookups counts the point reads of job rows.
type jobLookups struct {
	*world

	reads int
}

func (l *jobLookups) JobRow(id record.StreamID, key []byte) ([]byte, bool, error) {
	l.reads++
	return l.world.JobRow(id, key)
}

// Rows are planned before, during and after the load, and are more than one page of its scan.
func TestTheFilterOfJobRowsKnowsEveryKeyAndSavesMostLookups(t *testing.T) {
	t.Parallel()
	const before, keys = 20_000, 40_000
	rng := rand.New(rand.NewPCG(testseed.Pick(t), 8))
	w, steps := newWorld(t, Config{}), new([]func())
	store := &jobLookups{world: w}
	w.p.store = store
	w.p.notify.Background = func(work, done func()) { *steps = append(*steps, work, done) }
	rows := w.jobQueue().JobRows(0)
	key := func(i int) []byte { return []byte([]string{"k", "m"}[i%2] + strconv.Itoa(i)) }
	rows.Put([]byte("other"), []byte("v"))
	for i := range keys {
		if i == before {
			rows.Filter('k')
			rows.Filter('m')
		}
		if i >= before {
			if _, ok := rows.Get(key(i)); ok {
				t.Fatalf("key %d exists before it is put", i)
			}
		}
		if rows.Put(key(i), []byte("v")); rng.IntN(100) == 0 {
			w.p.Flush()
			w.commitAll()
		}
		if i%500 == 0 {
			runStep(steps)
		}
	}
	w.p.Flush()
	w.commitAll()
	if store.reads > 2*filterAfter {
		t.Errorf("%d new keys took %d lookups", keys-before, store.reads)
	}
	w.p.jobRowMemo = memo[[]byte]{}
	for i := range keys {
		if _, ok := rows.Get(key(i)); !ok {
			t.Fatalf("key %d is not found", i)
		}
	}
	if _, ok := rows.Get([]byte("other")); !ok {
		t.Error("a key of another kind is not found")
	}
}
