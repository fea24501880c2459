package batches

import (
	"encoding/binary"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
)

// A cascade cancels the descendants of a job that has ended, its root, and notifies the owner when none of them can run
// any more. Its row counts its unfinished tasks, and the leases of descendants that have left the queue. It visits each
// batch once, including those that were cancelled before, because their members may still have leases. A batch without
// pending members is not marked as cancelled, so its dead letters can still be redriven.
//
// A cascade with a keeper marks no batch as cancelled and withdraws no stand-in, because the owner keeps
// its jobs for a redrive of that dead job.
type cascade struct{ root, keeper uint64 }

func (s *Set) pairKey(kind byte, first, second uint64) []byte {
	return binary.BigEndian.AppendUint64(s.numberKey(kind, first), second)
}

// nextPair returns the first row of a kind and a first number whose second number is at least from.
func (s *Set) nextPair(kind byte, first, from uint64) (second uint64, value []byte, ok bool) {
	end := append(s.valueBuf[:0], s.numberKey(kind, first+1)...)
	key, value, ok := s.rows.Seek(s.pairKey(kind, first, from), end)
	if !ok {
		return 0, nil, false
	}
	return binary.BigEndian.Uint64(key[len(key)-8:]), value, true
}

// RememberChildren must be called before Restart. It lets a later Cascade find the job's present children, until their
// batches are forgotten.
func (s *Set) RememberChildren(seq uint64) {
	for _, b := range s.childrenOf(seq) {
		s.putTag(&b, tagEarlier, seq, nil)
		s.putBatch(&b)
		s.rows.Put(s.pairKey(rowkind.BatchEarlier, seq, b.id), b.name[:])
	}
}

// childrenOf returns the batches of a job's children and of its latest step. A batch may occur twice.
func (s *Set) childrenOf(seq uint64) []batch {
	batches := s.latestStep(seq)
	for _, t := range s.readTies(seq) {
		if b, ok := s.batchOf(t); ok && t.flags&tieChildren != 0 {
			batches = append(batches, b)
		}
	}
	return batches
}

// Cascade has Step cancel the descendants of a job. It must be called before the job's End. keeper is the dead job for
// which they are kept, or 0.
func (s *Set) Cascade(root, keeper uint64) { s.visitChildren(cascade{root, keeper}, root) }

// Keeper returns the keeper of the cascade whose verdict CancelDescendant is being applied, or 0.
func (s *Set) Keeper() uint64 { return s.keeper }

// Keeping reports whether a cascade with this keeper may cancel further jobs.
func (s *Set) Keeping(keeper uint64) bool {
	_, ok := s.rows.Get(s.numberKey(rowkind.BatchKeeping, keeper))
	return ok
}

// Cascading reports whether Env.Cascaded has yet to be called for a job.
func (s *Set) Cascading(root uint64) bool {
	_, ok := s.rows.Get(s.numberKey(rowkind.BatchCascade, root))
	return ok
}

// countOpen changes the number of tasks and leases that a cascade waits for.
func (s *Set) countOpen(root uint64, delta int) {
	if s.changeCount(rowkind.BatchCascade, root, delta) == 0 {
		s.env.Cascaded(root)
	}
}

// changeCount changes the number in a row, which exists only while that is above 0. It returns the new number.
func (s *Set) changeCount(kind byte, seq uint64, delta int) int {
	var count uint64
	if value, ok := s.rows.Get(s.numberKey(kind, seq)); ok {
		s.decodeNumbers(value, &count)
	}
	left := int(count) + delta
	switch {
	case left < 0:
		s.markCorrupt()
	case left > 0:
		s.rows.Put(s.numberKey(kind, seq), s.encodeNumbers(uint64(left)))
	default:
		s.rows.Delete(s.numberKey(kind, seq))
	}
	return left
}

func (s *Set) countTasks(c cascade, delta int) {
	if c.keeper != 0 {
		s.changeCount(rowkind.BatchKeeping, c.keeper, delta)
	}
	s.countOpen(c.root, delta)
}

func (s *Set) addCascadeTask(t task) {
	s.addTask(t)
	s.countTasks(t.cascade, 1)
}

// visitChildren adds the tasks for the children of the job seq, and returns the number of batches that it has read.
func (s *Set) visitChildren(c cascade, seq uint64) int {
	batches := s.childrenOf(seq)
	for _, b := range batches {
		s.visitBatch(c, b.name, b.id)
	}
	seqs := []uint64{seq}
	if s.env.EarlierSeqs != nil {
		seqs = append(seqs, s.env.EarlierSeqs(seq)...)
	}
	for _, was := range seqs {
		if id, _, ok := s.nextPair(rowkind.BatchEarlier, was, 0); ok {
			s.addCascadeTask(task{kind: taskCascadeEarlier, id: was, from: id, cascade: c})
		}
	}
	return len(batches)
}

func (s *Set) visitBatch(c cascade, name jobs.Name, id uint64) {
	b, ok := s.batchOf(tie{name: name, id: id})
	if !ok || s.hasTag(&b, tagVisited, c.root) {
		return
	}
	if b.pending > 0 && c.keeper == 0 {
		s.closeBatch(&b)
		b.flags |= flagCancelled
	}
	s.putTag(&b, tagVisited, c.root, appendExtended(nil, c.keeper))
	s.putBatch(&b)
	s.addCascadeTask(task{kind: taskCascade, id: id, cascade: c})
}

// continueCascade is advanceTask for a task of a cascade.
func (s *Set) continueCascade(t *task, budget int, now int64, apply Apply) (left int, finished bool) {
	for left = budget; left > 0 && !finished; left-- {
		if t.kind == taskCascadeEarlier {
			finished = !s.visitEarlier(t)
			continue
		}
		seq := s.nextLink(t.id, Member, t.from)
		t.from, finished = seq+1, seq == 0
		if finished {
			continue
		}
		staysMember := t.keeper != 0 && s.isStandIn(t.id, seq)
		standsIn := staysMember || s.withdrawStandIn(t.id, seq, now)
		if s.spares(t.cascade, seq, standsIn) {
			continue
		}
		left -= s.visitChildren(t.cascade, seq)
		s.keeper = t.keeper
		more := apply(seq, CancelDescendant)
		s.keeper = 0
		s.awaitLease(t.root, seq)
		if !more {
			return 0, false
		}
	}
	if finished {
		s.countTasks(t.cascade, -1)
	}
	return left, finished
}

// visitEarlier visits the next batch of a taskCascadeEarlier, and reports whether there was one.
func (s *Set) visitEarlier(t *task) bool {
	id, name, ok := s.nextPair(rowkind.BatchEarlier, t.id, t.from)
	if ok && len(name) != len(jobs.Name{}) {
		s.markCorrupt()
		return false
	}
	if ok {
		t.from = id + 1
		s.visitBatch(t.cascade, jobs.Name(name), id)
	}
	return ok
}

// awaitLease makes a cascade wait for the lease of a descendant, if the descendant is stopping.
func (s *Set) awaitLease(root, seq uint64) {
	if !s.anyStopping {
		return
	}
	end := append(s.valueBuf[:0], s.numberKey(rowkind.BatchStopping, seq+1)...)
	if _, _, stopping := s.rows.Seek(s.numberKey(rowkind.BatchStopping, seq), end); !stopping {
		return
	}
	if _, counted := s.rows.Get(s.pairKey(rowkind.BatchBlocks, seq, root)); !counted {
		s.rows.Put(s.pairKey(rowkind.BatchBlocks, seq, root), nil)
		s.countOpen(root, 1)
	}
}

// unblockCascades is called when the lease of a stopping job ends.
func (s *Set) unblockCascades(seq uint64) {
	const kind = rowkind.BatchBlocks
	for root, _, ok := s.nextPair(kind, seq, 0); ok; root, _, ok = s.nextPair(kind, seq, root+1) {
		s.rows.Delete(s.pairKey(rowkind.BatchBlocks, seq, root))
		s.countOpen(root, -1)
	}
}
