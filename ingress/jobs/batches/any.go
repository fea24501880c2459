package batches

import (
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
)

// Poll closes and holds batches as a wait does, but for a job that keeps running. The caller has checked CanSuspend and
// CanHold. It returns the end times of the batches that have ended, keyed by their names as the client wrote them.
func (s *Set) Poll(seq uint64, batches []jobs.Batch) (ended map[string]int64) {
	ended = map[string]int64{}
	for _, named := range batches {
		b, _ := s.readBatch(named.Name)
		if !b.closed() {
			s.closeBatch(&b)
			s.putBatch(&b)
		}
		if b.hasResults() {
			s.addHold(seq, b.name, tieResults|tieChildren)
		}
		if s.hasEnded(named) && (b.failed == 0 || !s.Paused) {
			ended[named.Text] = int64(b.ended)
		}
	}
	return ended
}

func (s *Set) hasEnded(named jobs.Batch) bool {
	b, _ := s.readBatch(named.Name)
	return b.pending == 0 && !s.hasStopping(&b)
}

// SuspendAny is Suspend until the first of the batches ends. Poll has just found that none has. The job's status stays
// Free, because other events can end its wait too.
func (s *Set) SuspendAny(seq uint64, batches []jobs.Batch, now int64) {
	s.Suspend(seq, batches, now)
	s.putWait(seq, wait{flags: waitStep | waitAlways | waitAny, batches: batches})
}

// Restart ends the steps and the holds of a job that begins again. It remains a member of its own batches.
func (s *Set) Restart(seq uint64, now int64) {
	if s.steps > 0 {
		s.dropWait(seq, now)
	}
	ties := s.readTies(seq)
	for _, t := range ties {
		if b, ok := s.batchOf(t); ok && t.isHold() {
			b.holders--
			s.putMaybeIdle(&b, now)
		}
	}
	s.stopReading(ties)
	if ties != nil {
		s.putTies(seq, slices.DeleteFunc(ties, tie.isHold))
	}
}
