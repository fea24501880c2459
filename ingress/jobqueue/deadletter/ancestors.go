package deadletter

import (
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// A lineage is what the dead ancestors of a letter mean for its redrive.
type lineage struct {
	parent uint64
	// superseded is set if one of them belongs to an earlier round of a restarted job, or if this redrive will restart one.
	superseded bool
	// undecided is the letter of the nearest one that would die of a saved failure again, or 0.
	undecided uint64
}

// examineAncestors returns skipSuperseded for a selected letter whose work a restarted ancestor does again, whatever the
// options. If the letter stays because a dead ancestor has acted on its failure, it asks for the choice of that ancestor.
func (o *redriveOp) examineAncestors(s *step, letter *record.Message) skipCause {
	q, at := o.queue, &o.planned
	seq, links := headerNumber(letter.Header, jsapi.HdrDeadSequence), q.jobs.Links(letter)
	if links.Parent == nil {
		return skipNone
	}
	handled := q.jobs.Batches().Handled(seq, links)
	if !handled && !at.restart {
		return skipNone
	}
	if q.jobs.Batches().Superseded(seq, links) {
		return skipSuperseded
	}
	if o.walk.lineage.parent != links.Parent.Seq {
		o.walk.lineage = o.readLineage(s, links.Parent.Seq)
	}
	switch found := o.walk.lineage; {
	case found.superseded:
		return skipSuperseded
	case found.undecided != 0 && handled && !at.force:
		at.needChoice(found.undecided)
	}
	return skipNone
}

func (o *redriveOp) readLineage(s *step, parent uint64) lineage {
	q, found := o.queue, lineage{parent: parent}
	for _, seq := range q.jobs.DeadAncestors(parent) {
		letter := s.readMessage(seq)
		if letter == nil {
			break
		}
		job := headerNumber(letter.Header, jsapi.HdrDeadSequence)
		if q.jobs.Batches().Superseded(job, q.jobs.Links(letter)) || o.willRestart(letter, job) {
			found.superseded = true
			break
		}
		if found.undecided == 0 && len(q.replayOf(letter, &s.bytes).Fatal) > 0 {
			found.undecided = seq
		}
	}
	return found
}

// willRestart reports whether the redrive has yet to reach a letter, and will then restart its job.
func (o *redriveOp) willRestart(letter *record.Message, job uint64) bool {
	how := o.planned.options
	if !how.restart || how.alone || !o.selects(letter) {
		return false
	}
	_, cause := o.queue.jobOf(letter, job, how)
	return cause == skipNone
}

// describeChoices leaves out the letters that the redrive has moved after all.
func (q *Queue) describeChoices(letters []uint64) (choices []jsapi.RedriveChoice) {
	for _, seq := range letters {
		l := q.Get(seq)
		if l == nil {
			continue
		}
		choice := jsapi.RedriveChoice{Letter: seq, Job: l.Job}
		if parent := q.jobs.Links(l.Message).Parent; parent != nil {
			choice.Ancestors = q.jobs.DeadAncestors(parent.Seq)
		}
		choices = append(choices, choice)
	}
	return choices
}
