package deadletter

import (
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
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

func (q *Queue) nextMove() { q.submitWhenLoaded(&moveOp{queue: q}) }

// moveOp is one step of the move.
type moveOp struct {
	plan.OpBase
	queue *Queue
	out   publish.Appender

	// Results of Plan.
	more       bool   // it made progress, and the next step can follow at once
	lowOnDisk  bool   // it made progress while disk space is low
	jobsRemain bool   // some dead jobs were not moved
	waitReason string // why they were not
}

// Plan implements plan.Op. It moves the next dead jobs, and leaves in the results what Done needs to schedule the next step.
func (o *moveOp) Plan(p *plan.Planner) uint64 {
	q := o.queue
	o.more, o.lowOnDisk = false, false
	o.jobsRemain, o.waitReason = false, ""
	q.woken = false
	if q.stream.Gone || q.stream.Plan() == nil {
		return 0
	}
	to, reason := q.letterStream()
	if to != nil && to.Config().Sealed {
		reason = fmt.Sprintf("dead-letter stream %q is sealed", to.Row.Name)
	}
	if reason != "" {
		o.jobsRemain, o.waitReason = len(q.jobs.Dead(1)) > 0, reason
		return q.stream.DependsOn()
	}
	s, dead := newStep(p, q.stream, to, &o.out), q.jobs.Dead(stepMessages)
	s.move = o.out.MoveOnLowDisk
	full := o.moveJobs(s, dead)
	o.jobsRemain = s.moved < uint64(len(dead))
	o.more = !full && s.moved > 0
	o.lowOnDisk = s.moved > 0 && to.Target.Full != nil && to.Target.Full()
	return s.dependsOn()
}

// moveJobs moves jobs in order until the step is exhausted or the dead-letter stream is full. It skips a job that the
// stream could never hold, which would otherwise block the rest or, with discard old, evict everything.
func (o *moveOp) moveJobs(s *step, dead []Job) (full bool) {
	target, stores := s.to.Config(), o.queue.stores
	for i := 0; i < len(dead) && !s.exhausted(); i++ {
		job := &dead[i]
		m := s.readMessage(job.Seq)
		if m == nil {
			continue
		}
		m = stores.Journals.WithArguments(m)
		job.hasJournal = stores.Journals.Has(m.Seq) || stores.Failures.IsFailureJob(m)
		job.failureSeq, job.version = stores.Failures.FailureSeq(m.Seq), stores.Journals.Version(m.Seq)
		room := int64(o.queue.maxPayload() - len(m.Payload))
		if target.MaxBytes > 0 {
			room = min(room, target.MaxBytes-int64(plan.StoredSize(m.Subject, []byte(crlf), m.Payload)))
		}
		job.saved = o.queue.jobs.Export(job.Seq)
		job.tags = o.queue.tagsOf(m)
		header := fittedHeader(job, m, int(room))
		if size := plan.StoredSize(m.Subject, header, m.Payload); exceedsLimit(size, target.MaxBytes) {
			o.waitReason = fmt.Sprintf("job %d needs %d bytes, more than max_bytes of dead-letter stream %q",
				m.Seq, size, target.Name)
			continue
		}
		if err := s.storeCopy(m, header); err != nil {
			o.waitReason = fmt.Sprintf("dead-letter stream %q has no room: %s", target.Name, err.Description)
			return true
		}
		letter := s.to.Plan().State().LastSeq
		s.bytes += uint64(len(job.saved))
		// Storing a letter also enforces the stream's limits. The size check above should keep them from evicting the new
		// letter itself. If they did, nothing would ever delete the rows that are written for it here.
		if hasRows := job.saved != nil || job.hasJournal; hasRows && s.to.Plan().Planned(letter) != nil {
			if job.saved != nil {
				savedBlob(s.to.Plan(), letter).Put(job.saved)
			}
			if job.hasJournal {
				s.bytes += o.queue.copyJournal(m.Seq, s.to.Plan(), letter)
			}
		}
		o.queue.jobs.End(job, letter)
	}
	return false
}

// Done implements plan.Op.
func (o *moveOp) Done(*plan.Planner) {
	q := o.queue
	if !o.jobsRemain {
		o.waitReason = ""
	}
	q.jobs.SetWaiting(o.waitReason)
	switch {
	case o.lowOnDisk:
		q.stream.Group.Later(lowDiskPause, q.nextMove)
	case o.more, q.woken && !o.jobsRemain:
		q.nextMove()
	case o.jobsRemain:
		q.stream.Group.Later(retryEvery, q.nextMove)
	default:
		q.moving = false
	}
}

// Fail implements plan.Op. The next leader finds the dead jobs.
func (o *moveOp) Fail(bool) {}
