package jobs

import (
	"encoding/binary"

	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// review is the progress of a pass over the job rows; see Scheduler.Review.
type review struct {
	policy *policy
	rows   *rowStore

	next   uint64 // the next sequence to visit, or 0 if no pass is running
	stored uint64 // the value of next in the review row
}

// ReviewParked starts a review if jobs may be parked. The owner calls it when another consumer releases many keys at once,
// because that consumer was deleted or has finished indexing its backlog.
func (s *Scheduler) ReviewParked() {
	if s.keys.blocked > 0 {
		s.review.start()
	}
}

func (r *review) start() { r.next, r.rows.dirty = 1, true }

// Reviewing reports whether Review has work to do.
func (s *Scheduler) Reviewing() bool { return s.review.next != 0 }

// Review visits the next MaxStep job rows. It unparks the jobs whose keys are free, brings forward the retries that would
// wait longer than RetryMax, and moves the jobs whose values have changed out of their lines.
func (s *Scheduler) Review(now int64) {
	s.index.advanceClock(now)
	rows := s.rows.newSeeker(rowkind.Job)
	for n := 0; n < MaxStep && s.review.next != 0; n++ {
		s.rows.dirty = true
		key, value, ok := rows.seek(s.rows.numberKey(rowkind.Job, s.review.next))
		if !ok && key != nil { // the seeker has passed many deleted rows, so the next call continues there
			s.review.next = lastNumber(key)
			return
		}
		d := decoder{Rest: value}
		e := d.entry()
		if !ok || !s.rows.checkDecoded(&d, "job") {
			s.review.next = 0
			return
		}
		s.review.next = e.seq + 1
		if e.inLine {
			if value := s.index.readJob(e.seq).Value; value != e.value {
				s.index.changeLine(&e, value)
			}
		}
		_, longest := s.policy.retryRange(e.limits)
		if e.suspect() { // it is due in its lane one trial window after its backoff
			longest += maxTrialWindow
		}
		switch {
		case e.parked:
			s.index.unpark(e)
		case e.backoff && !e.dead && e.at > jsapi.After(s.policy.clock, int64(longest)):
			s.lanes.removeEntry(&e)
			s.index.resumeAfter(e, int64(s.policy.randomBackoff(&e)))
		}
	}
}

func (r *review) load() {
	if value, ok := r.rows.get([]byte{rowkind.Review}); ok {
		d := decoder{Rest: value}
		r.next = d.Uvarint()
		r.stored = r.next
		r.rows.checkDecoded(&d, "review")
	}
}

func (r *review) flush() {
	switch r.next {
	case r.stored:
		return
	case 0:
		r.rows.delete([]byte{rowkind.Review})
	default:
		r.rows.put([]byte{rowkind.Review}, binary.AppendUvarint(nil, r.next))
	}
	r.stored = r.next
}
