package deadletter

import (
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/publish"
)

// retryEvery is the pause between two attempts to move dead jobs that the dead-letter stream cannot take.
const retryEvery = time.Second

// lowDiskPause is the pause between two steps while disk space is low. Dead jobs must end for a queue to drain, but each
// takes its space twice until the next compaction.
const lowDiskPause = 250 * time.Millisecond

// Wake starts to move the queue's dead jobs, and continues until none is left.
func (q *Queue) Wake() {
	q.woken = true
	if !q.moving {
		q.moving = true
		q.nextMove()
	}
}

func (q *Queue) nextMove() { q.submit(&moveOp{q: q}) }

// moveOp is one step of the move.
type moveOp struct {
	plan.OpBase
	q   *Queue
	out publish.Appender

	// What Plan decided.
	more    bool   // it made progress, and the next step can follow at once
	paced   bool   // it made progress on a low disk
	left    bool   // some dead jobs stay
	waiting string // why
}

// Plan implements plan.Op.
func (o *moveOp) Plan(p *plan.Planner) uint64 {
	q := o.q
	o.more, o.paced, o.left, o.waiting, q.woken = false, false, false, "", false
	if q.st.Gone || q.st.Plan() == nil {
		return 0
	}
	to, reason := q.target()
	if to != nil && to.Config().Sealed {
		reason = fmt.Sprintf("dead-letter stream %q is sealed", to.Row.Name)
	}
	if reason != "" {
		o.left, o.waiting = len(q.jobs.Dead(1)) > 0, reason
		return q.st.DependsOn()
	}
	s, dead := newStep(p, q.st, to, &o.out), q.jobs.Dead(stepMessages)
	s.move = o.out.MoveOnLowDisk
	full := o.moveJobs(s, dead)
	o.left = s.moved < uint64(len(dead))
	o.more = !full && s.moved > 0
	o.paced = s.moved > 0 && to.Target.Full != nil && to.Target.Full()
	return s.dependsOn()
}

// moveJobs moves jobs in order until the step is spent or the dead-letter stream is full. It passes over a job that the
// stream could never hold, which would otherwise block the rest or, with discard old, evict everything.
func (o *moveOp) moveJobs(s *step, dead []Job) (full bool) {
	target, stores := s.to.Config(), o.q.stores
	for i := 0; i < len(dead) && !s.spent(); i++ {
		job := &dead[i]
		m := s.get(job.Seq)
		if m == nil {
			continue
		}
		m = stores.Journals.WithArguments(m)
		job.journal = stores.Journals.Has(m.Seq) || stores.Failures.IsFailureJob(m)
		job.failure, job.version = stores.Failures.FailureSeq(m.Seq), stores.Journals.Version(m.Seq)
		room := int64(o.q.maxPayload() - len(m.Payload))
		if target.MaxBytes > 0 {
			room = min(room, target.MaxBytes-int64(plan.StoredSize(m.Subject, []byte(crlf), m.Payload)))
		}
		job.saved = o.q.jobs.Export(job.Seq)
		header := fittedHeader(job, m, int(room))
		if size := plan.StoredSize(m.Subject, header, m.Payload); exceeds(size, target.MaxBytes) {
			o.waiting = fmt.Sprintf("job %d needs %d bytes, more than max_bytes of dead-letter stream %q",
				m.Seq, size, target.Name)
			continue
		}
		if err := s.store(m, header); err != nil {
			o.waiting = fmt.Sprintf("dead-letter stream %q has no room: %s", target.Name, err.Description)
			return true
		}
		letter := s.to.Plan().State().LastSeq
		if s.bytes += uint64(len(job.saved)); job.saved != nil && s.to.Plan().Planned(letter) != nil {
			savedOf(s.to.Plan(), letter).Put(job.saved)
		}
		if job.journal && s.to.Plan().Planned(letter) != nil {
			s.bytes += o.q.copyJournal(m.Seq, s.to.Plan(), letter)
		}
		o.q.jobs.End(job, letter)
	}
	return false
}

// Done implements plan.Op.
func (o *moveOp) Done(*plan.Planner) {
	q := o.q
	if !o.left {
		o.waiting = ""
	}
	q.jobs.SetWaiting(o.waiting)
	switch {
	case o.paced:
		q.st.Group.Later(lowDiskPause, q.nextMove)
	case o.more, q.woken && !o.left:
		q.nextMove()
	case o.left:
		q.st.Group.Later(retryEvery, q.nextMove)
	default:
		q.moving = false
	}
}

// Fail implements plan.Op. The next leader finds the dead jobs.
func (o *moveOp) Fail(bool) {}
