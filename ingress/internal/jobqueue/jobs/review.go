package jobs

import (
	"encoding/binary"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// ReviewParked starts a review if jobs may be parked. The owner calls it when another consumer stops holding many keys
// at once: it was deleted, or its backlog is indexed.
func (s *Scheduler) ReviewParked() {
	if s.blocked > 0 {
		s.startReview()
	}
}

func (s *Scheduler) startReview() { s.review, s.dirty = 1, true }

// Reviewing reports whether Review has work to do.
func (s *Scheduler) Reviewing() bool { return s.review != 0 }

// Review visits the next MaxStep job rows. It unparks the jobs whose keys are free, and brings forward the retries that
// would wait longer than RetryMax.
func (s *Scheduler) Review(now int64) {
	s.advance(now)
	rows := s.newSeeker(kindJob)
	for n := 0; n < MaxStep && s.review != 0; n++ {
		s.dirty = true
		key, value, ok := rows.seek(s.numberKey(kindJob, s.review))
		if !ok && key != nil {
			s.review = lastNumber(key)
			return
		}
		d := decoder{rest: value}
		e := d.entry()
		if !ok || !s.decoded(&d, "job") {
			s.review = 0
			return
		}
		s.review = e.seq + 1
		_, longest := s.retryRange(e.limits)
		if e.suspect() { // its trial precedes its place in the lane
			longest += maxWindow
		}
		switch {
		case e.parked:
			s.unpark(e)
		case e.backoff && !e.dead && e.at > jsapi.After(s.clock, int64(longest)):
			s.dequeue(&e)
			s.resumeAfter(e, int64(s.backoff(&e)))
		}
	}
}

func (s *Scheduler) loadReview() {
	if value, ok := s.rows.Get([]byte{kindReview}); ok {
		d := decoder{rest: value}
		s.review = d.number()
		s.storedReview = s.review
		s.decoded(&d, "review")
	}
}

func (s *Scheduler) flushReview() {
	switch {
	case s.review == s.storedReview || !s.owner.Level6():
		return
	case s.review == 0:
		s.rows.Delete([]byte{kindReview})
	default:
		s.rows.Put([]byte{kindReview}, binary.AppendUvarint(nil, s.review))
	}
	s.storedReview = s.review
}
