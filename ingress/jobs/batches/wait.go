package batches

import (
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Status is whether batches keep a job from running.
type Status uint8

// The statuses.
const (
	Free Status = iota
	Waiting
	// Failed means that the job must die. It stays so until it leaves the queue, also under a new consumer.
	Failed
)

// Status returns the status of a stored job, and the cause if it is Failed.
func (s *Set) Status(seq uint64) (status Status, cause string) {
	switch w, ok := s.readWait(seq); {
	case ok && w.flags&waitFailed != 0:
		return Failed, s.failureCause(w)
	case ok && w.flags&(waitOver|waitAny) == 0:
		return Waiting, ""
	}
	return Free, ""
}

// Describe sets the Steps and WaitingFor of a stored job, and returns its status.
func (s *Set) Describe(info *jsapi.JobInfo) Status {
	w, ok := s.readWait(info.Seq)
	if w.flags&waitStep != 0 {
		info.Steps = jobs.BatchTexts(w.batches)
	}
	switch {
	case w.flags&waitFailed != 0:
		return Failed
	case !ok || w.flags&waitOver != 0:
		return Free
	}
	for _, named := range w.batches {
		if b, _ := s.readBatch(named.Name); b.pending > 0 || s.hasStopping(&b) {
			info.WaitingFor = append(info.WaitingFor, named.Text)
		}
	}
	if w.flags&waitAny != 0 {
		return Free
	}
	return Waiting
}

// CanSuspend reports whether a job may wait for the batches: all are known, and it is a member of none. A batch that
// was closed already must not have rejected members since, which would be the job's children.
func (s *Set) CanSuspend(seq uint64, links jobs.Links, batches []jobs.Batch) bool {
	own := s.memberships(seq, links)
	return !slices.ContainsFunc(batches, func(named jobs.Batch) bool {
		b, ok := s.readBatch(named.Name)
		closedWithRejections := b.closed() && b.rejected > 0
		return !ok || containsBatch(own, named.Name) || closedWithRejections
	})
}

// CanHold reports whether a job stays within MaxHeld if it waits for the batches.
func (s *Set) CanHold(seq uint64, batches []jobs.Batch) bool {
	held := slices.DeleteFunc(slices.Clone(batches), func(named jobs.Batch) bool { return !s.HasResults(named.Name) })
	return s.holdsWith(seq, held) <= MaxHeld
}

// Suspend begins a step of a job whose lease has just ended, after CanSuspend and CanHold. It reports whether the job waits.
func (s *Set) Suspend(seq uint64, batches []jobs.Batch, now int64) (waits bool) {
	earlier := s.latestStep(seq)
	s.dropWait(seq, now)
	s.steps++
	s.saveState()
	waits = s.beginWait(seq, wait{flags: waitStep | waitAlways, batches: batches}, now)
	for _, b := range earlier { // a request may have ended that wait before its members
		if b.pending > 0 && !containsBatch(batches, b.name) && s.holdsWith(seq, nil) < MaxHeld {
			s.addHold(seq, b.name, tieChildren)
		}
	}
	return waits
}

func (s *Set) beginWait(seq uint64, w wait, now int64) (waits bool) {
	for _, named := range w.batches {
		b, ok := s.readBatch(named.Name)
		if !ok { // the job's own rollup has purged the queue since Admit
			s.createBatch(&b, now)
			b.failed, b.ended = 1, uint64(now)
		}
		s.closeBatch(&b)
		b.waiters++
		s.putBatch(&b)
		s.rows.Put(s.linkKey(b.id, Waiter, seq), nil)
		switch {
		case !b.hasResults():
		case w.flags&waitStep != 0:
			s.addHold(seq, b.name, tieResults|tieChildren)
		default:
			s.addHold(seq, b.name, tieResults)
		}
	}
	switch status := s.evaluateWait(w); {
	case status == Waiting:
	case status == Failed, s.Paused: // the owner cannot remove a job while it stores it
		s.addTask(task{kind: taskDecideOne, from: seq})
	default:
		s.endWait(seq, w, now)
		return false
	}
	s.putWait(seq, w)
	return true
}

// evaluateWait returns the status that follows from the current state of a wait's batches.
func (s *Set) evaluateWait(w wait) Status {
	if w.flags&waitAny != 0 && slices.ContainsFunc(w.batches, s.hasEnded) {
		return Free
	}
	status := Free
	for _, named := range w.batches {
		switch b, _ := s.readBatch(named.Name); {
		case b.pending > 0 || s.hasStopping(&b):
			return Waiting
		case b.failed > 0 && w.flags&waitAlways == 0:
			status = Failed
		}
	}
	return status
}

// failureCause describes why a wait has failed.
func (s *Set) failureCause(w wait) string {
	for _, named := range w.batches {
		if b, _ := s.readBatch(named.Name); b.failed > 0 {
			return fmt.Sprintf("%d of %d members of batch %q did not end as done",
				b.failed, b.pending+b.done+b.failed, named.Text)
		}
	}
	return "a member of a batch that it waited for did not end as done"
}

// EndWait frees a job that is Waiting, whatever the state of its batches.
func (s *Set) EndWait(seq uint64, now int64) {
	if w, ok := s.readWait(seq); ok && w.flags&waitOver == 0 {
		s.endWait(seq, w, now)
	}
}

func (s *Set) endWait(seq uint64, w wait, now int64) {
	s.uncountWaiter(w, now)
	w.flags |= waitOver
	if w.flags&(waitStep|waitFailed) != 0 {
		s.putWait(seq, w)
	} else {
		s.rows.Delete(s.numberKey(rowkind.BatchWait, seq))
	}
}

// uncountWaiter subtracts a wait from the waiter counts of its batches.
func (s *Set) uncountWaiter(w wait, now int64) {
	for _, named := range w.batches {
		b, ok := s.readBatch(named.Name)
		if !ok || b.waiters == 0 {
			s.markCorrupt()
			continue
		}
		b.waiters--
		s.putMaybeIdle(&b, now)
	}
}

// dropWait deletes the wait row of a job, if it has one. It returns the batches of a step.
func (s *Set) dropWait(seq uint64, now int64) (steps []jobs.Batch) {
	w, ok := s.readWait(seq)
	if !ok {
		return nil
	}
	s.rows.Delete(s.numberKey(rowkind.BatchWait, seq))
	if w.flags&waitOver == 0 {
		s.uncountWaiter(w, now)
	}
	if w.flags&waitStep == 0 {
		return nil
	}
	s.steps--
	s.saveState()
	return w.batches
}
