package jobqueue

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/batches"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/history"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/publish"
)

// redrivePause is the pause between two attempts to redrive a job into a queue that is full.
const resumePause = time.Second

// Skip implements control.Index. It counts a dead job as done, and starts to redrive the jobs that died because of it.
func (x jobIndex) Skip(seq uint64, links jobs.Links, result []byte) {
	w := x.q.workflows
	ack := &history.Reply{Result: result}
	x.q.history.Finish(seq, ack)
	w.corrected(seq, links, ack)
	w.batches.Resume(seq, links)
	w.changed()
}

// continueRedrives submits the next redriveDependentsOp for a later turn, if there is work for one.
func (w *workflows) continueResuming() {
	if w.batches.Resuming() && !w.resuming && w.q.live() {
		w.resuming = true
		w.q.deadLetters.Submit(&resumeOp{w: w})
	}
}

// resumeOp is one step of redriving the jobs that died because of a member that has since been skipped.
type resumeOp struct {
	plan.OpBase
	w   *workflows
	out publish.Appender
	// The results of Plan.
	bytes int  // of the dead letters that it has read
	full  bool // the queue has rejected a job
}

// Plan implements plan.Op.
func (o *resumeOp) Plan(p *plan.Planner) uint64 {
	w := o.w
	o.bytes, o.full = 0, false
	if !w.q.live() {
		return 0
	}
	for left := batches.MaxStep; left > 0 && w.batches.Resuming() && o.bytes < plan.StepBytes && !p.Full(); left-- {
		v, ok := w.batches.NextVisit()
		if !ok {
			continue
		}
		o.full = o.visit(p, v) != nil
		if o.full {
			break
		}
		w.batches.Visited(v)
	}
	w.changed()
	return w.q.deadLetters.DependsOn()
}

// visitLetter redrives a dead letter if the skipped member was the cause of its death, and then continues with the jobs that
// depend on that one.
func (o *resumeOp) visit(p *plan.Planner, v batches.Visit) *jsapi.Error {
	w := o.w
	letter := w.q.deadLetters.Get(v.Letter)
	if letter == nil {
		return nil
	}
	o.bytes += len(letter.Header) + len(letter.Payload)
	links := w.links(letter.Message)
	dead := &batches.Casualty{Seq: letter.Job, Links: links, Dependency: letter.Reason == jsapi.JobReasonDependency}
	if !w.batches.Blocked(v, dead) {
		return nil
	}
	job, err := w.q.deadLetters.RedriveOne(p, &o.out, letter)
	if job != nil && err == nil {
		w.batches.Resume(job.Seq, links)
	}
	return err
}

// Done implements plan.Op.
func (o *resumeOp) Done(*plan.Planner) {
	next := func() {
		o.w.resuming = false
		o.w.continueResuming()
	}
	if o.full {
		o.w.q.g.Later(resumePause, next)
	} else {
		next()
	}
}

// Fail implements plan.Op. The next leader continues.
func (o *resumeOp) Fail(bool) {}
