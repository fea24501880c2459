package control

import (
	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jobqueue/deadletter"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// skipOp is JOB.SKIP, which counts a dead job as done. The caller has loaded the dead-letter stream. Repeating it is
// harmless: a job that is done keeps its result, unless replace is set.
type skipOp struct {
	finishOp
	searching bool // the job has no record, and the search for its dead letter is incomplete
}

func (q *Queue) skipJob(call *api.Call) *jsapi.Error {
	o := new(skipOp)
	if err := q.decodeFinish(call, &o.finishOp); err != nil {
		return err
	}
	q.stream.SubmitCall(o, call)
	return nil
}

// Plan implements plan.Op.
func (o *skipOp) Plan(p *plan.Planner) uint64 {
	q := o.queue
	o.searching = false
	switch m := o.lookupJob(); {
	case q.planned() == nil:
		return 0
	case q.stream.Config().Sealed:
		o.err = jsapi.NewError(jsapi.CodeStreamSealed)
	case o.err != nil:
		o.skipUnrecorded()
	case o.info.State == jsapi.JobDone:
		o.err = o.replaceResult(p.Now())
	case o.info.State != jsapi.JobDead:
		o.err = badRequest("job %d is %s: only a dead job can be skipped", o.info.Seq, o.info.State)
	case m != nil: // the dead job is still in the queue, and its batches still wait for it
		o.finishOp.Plan(p)
	default:
		o.skipEnded(o.letterOfJob(o.info.Seq, o.info.DeadSeq))
	}
	return max(q.env.History.DependsOn(), q.env.Letters.DependsOn())
}

// letterOfJob returns the dead letter seq if it belongs to the job, and otherwise nil.
func (o *jobOp) letterOfJob(job, seq uint64) *deadletter.Letter {
	if l := o.queue.env.Letters.Get(seq); l != nil && l.Job == job {
		return l
	}
	return nil
}

// skipUnrecorded skips a job whose dead letter has outlived its record. If there is no such letter, the error of the
// lookup stays.
func (o *skipOp) skipUnrecorded() {
	l, complete := o.lookupUnrecorded()
	o.searching = !complete
	if l != nil {
		o.skipEnded(l)
	}
}

// lookupUnrecorded is called after lookupJob has failed. It sets info if the job has a dead letter. See
// deadletter.Queue.Search for complete.
func (o *jobOp) lookupUnrecorded() (l *deadletter.Letter, complete bool) {
	q, job := o.queue, o.ref.Seq
	if job == 0 || job > q.planned().State().LastSeq {
		return nil, true
	}
	seq, complete := q.env.Letters.Search(job)
	if !complete {
		return nil, false
	}
	l = o.letterOfJob(job, seq)
	if l != nil {
		o.info, o.err = &jsapi.JobInfo{Seq: job, Subject: l.Subject, Size: len(l.Payload)}, nil
		q.env.Rules.DescribeHeaders(o.info, l.Message)
		o.info.State = jsapi.JobDead
		o.info.HasOutput = q.env.Output.Has(job)
		o.info.Reason, o.info.DeadSeq = l.Reason, l.Seq
	}
	return l, true
}

// skipEnded skips the dead job that info describes. l is nil if it has no letter.
func (o *skipOp) skipEnded(l *deadletter.Letter) {
	q, info := o.queue, o.info
	links := jobs.RecordLinks(info)
	o.err = o.checkResult()
	switch {
	case o.err != nil:
	case l != nil:
		o.err = q.env.Letters.Remove(l)
	case info.DeadSeq != 0 && !q.env.Batches.HasFailed(info.Seq, links):
		o.err = badRequest("the dead letter of job %d was redriven or removed, so there is nothing to skip", info.Seq)
	}
	if o.err == nil {
		q.env.Index.Skip(info.Seq, jobs.IDName(info.Tenant, info.ID), links, o.result)
		info.State, info.Result = jsapi.JobDone, o.result
		info.Reason, info.DeadSeq = "", 0
		info.ByHand = o.byHand
	}
}

// Done implements plan.Op.
func (o *skipOp) Done(p *plan.Planner) {
	if !o.searching {
		o.jobOp.Done(p)
		return
	}
	next := &skipOp{finishOp: o.finishOp}
	next.jobOp = jobOp{queue: o.queue, call: o.call, ref: o.ref}
	o.queue.stream.Group.Post(func() { o.queue.stream.SubmitCall(next, o.call) })
}
