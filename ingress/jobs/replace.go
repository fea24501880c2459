package jobs

import (
	"fmt"
	"iter"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Replaces reports whether a publish that has passed Check takes its unique name from the job that holds it. That job is
// then removed first, unless it is Running; see Replace.
func Replaces(header []byte) bool {
	var h headers
	h.parse(header)
	return h.replace != nil
}

func (r Rules) checkReplace(h *headers) string {
	switch {
	case h.replace == nil:
	case string(h.replace) != "true":
		return fmt.Sprintf("invalid %s %.64q: use true, or remove the header", jsapi.HdrJobReplace, h.replace)
	case h.unique == nil:
		return jsapi.HdrJobReplace + " needs " + jsapi.HdrJobUnique + ", which names the job to replace"
	}
	return ""
}

// Running reports whether a job has a lease.
func (s *Scheduler) Running(seq uint64) bool { return s.leases.bySeq[seq] != nil }

// Replace makes the current attempt of a running job its last. Unless an ack finishes the job, TakeReplaced yields it when
// the attempt ends.
func (s *Scheduler) Replace(seq uint64) {
	if l := s.leases.bySeq[seq]; l != nil && !l.gone && !l.replaced {
		l.replaced = true
		s.leases.putRow(l)
	}
}

// UndoReplace lets a running job continue after its current attempt, although Replace was called for it.
func (s *Scheduler) UndoReplace(seq uint64) {
	if l := s.leases.bySeq[seq]; l != nil && l.replaced {
		l.replaced = false
		s.leases.putRow(l)
	}
}

// replacedJob is a job whose last attempt has ended after Replace.
type replacedJob struct {
	seq     uint64
	attempt Attempt
}

// TakeReplaced yields, once each, the jobs whose last attempt has ended after Replace. The owner calls it after every call
// that can end leases, and removes these jobs from the stream in the same envelope.
func (s *Scheduler) TakeReplaced() iter.Seq2[uint64, Attempt] {
	return func(yield func(uint64, Attempt) bool) {
		ended := s.leases.replaced
		s.leases.replaced = nil
		for _, job := range ended {
			if !yield(job.seq, job.attempt) {
				return
			}
		}
	}
}

// QueueReplacedForRemoval makes TakeReplaced yield the running jobs that Replace has marked. The owner calls it before
// it deletes the consumer, because a new consumer would run these jobs again.
func (s *Scheduler) QueueReplacedForRemoval() {
	for l := s.leases.oldest; l != nil; l = l.newer {
		if l.replaced && !l.gone {
			s.leases.replaced = append(s.leases.replaced, replacedJob{l.seq, s.Attempt(l.seq)})
		}
	}
}
