package jobqueue

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobqueue/history"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/batches"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
)

// redrivePause is the pause between two attempts to redrive a job into a queue that is full.
const redrivePause = time.Second

// Skip implements control.Index. It counts a dead job as done, and starts to redrive the jobs that died because of it.
func (x controlIndex) Skip(seq uint64, id jobs.Name, links jobs.Links, result []byte) {
	c := x.queue.batches
	ack := &history.Reply{Result: result, ByHand: jsapi.ByHandSkipped}
	x.queue.history.Finish(seq, id, ack)
	c.correctToDone(seq, links, ack)
	c.set.Resume(seq, links)
	c.scheduleNextStep()
}

// continueRedrives submits the next redriveDependentsOp for a later turn, if there is work for one.
func (c *batchCoordinator) continueRedrives() {
	if c.set.Resuming() && !c.redriving && c.queue.canChange() {
		c.redriving = true
		c.queue.deadLetters.Submit(&redriveDependentsOp{coordinator: c})
	}
}

// redriveDependentsOp is one step of redriving the jobs that died because of a member that has since been skipped.
type redriveDependentsOp struct {
	plan.OpBase
	coordinator *batchCoordinator
	appender    publish.Appender
	// The results of Plan.
	bytes int  // of the dead letters that it has read
	full  bool // the queue has rejected a job
}

// Plan implements plan.Op.
func (o *redriveDependentsOp) Plan(p *plan.Planner) uint64 {
	c := o.coordinator
	o.bytes, o.full = 0, false
	if !c.queue.canChange() {
		return 0
	}
	for left := batches.MaxStep; left > 0 && c.set.Resuming() && o.bytes < plan.StepBytes && !p.Full(); left-- {
		v, ok := c.set.NextVisit()
		if !ok {
			continue
		}
		more, err := o.visitLetter(p, v)
		o.full = err != nil
		if more || o.full {
			break
		}
		c.set.Visited(v)
	}
	c.scheduleNextStep()
	return c.queue.deadLetters.DependsOn()
}

// visitLetter redrives a dead letter if the skipped member was the cause of its death, and then continues with the jobs that
// depend on that one. If more is true, the next step must visit the letter again.
func (o *redriveDependentsOp) visitLetter(p *plan.Planner, v batches.Visit) (more bool, _ *jsapi.Error) {
	c := o.coordinator
	letter := c.queue.deadLetters.Get(v.Letter)
	if letter == nil {
		return false, nil
	}
	o.bytes += len(letter.Header) + len(letter.Payload)
	links := c.linksOf(letter.Message)
	dead := &batches.Casualty{Seq: letter.Job, Links: links, Dependency: letter.Reason == jsapi.JobReasonDependency}
	if !c.set.Blocked(v, dead) {
		return false, nil
	}
	job, more, err := c.queue.deadLetters.RedriveOne(p, &o.appender, letter)
	if job != 0 {
		c.set.Resume(job, links)
	}
	return more, err
}

// Done implements plan.Op.
func (o *redriveDependentsOp) Done(*plan.Planner) {
	next := func() {
		o.coordinator.redriving = false
		o.coordinator.continueRedrives()
	}
	if o.full {
		o.coordinator.queue.group.Later(redrivePause, next)
	} else {
		next()
	}
}

// Fail implements plan.Op. The next leader continues.
func (o *redriveDependentsOp) Fail(bool) {}
