package control

import (
	"cmp"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/duration"
	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/journal"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func (q *Queue) cancelJob(call *api.Call) *jsapi.Error {
	var req jsapi.JobCancelRequest
	if err := q.decodeJobRequest(call, &req, &req.JobRef); err != nil {
		return err
	}
	o := &cancelOp{jobOp: jobOp{queue: q, call: call, ref: req.JobRef}, children: req.Children}
	if o.ref.Batch != "" {
		until := q.stream.Group.Clock.Now() + int64(cancelWait)
		q.stream.SubmitCall(&infoOp{jobOp: o.jobOp, cancels: true, withDescendants: req.Children, until: until}, call)
		return nil
	}
	q.stream.SubmitCall(o, call)
	return nil
}

// checkDeletable returns an error if the queue's configuration forbids cancelling jobs.
func (q *Queue) checkDeletable() *jsapi.Error {
	if q.stream.Config().DenyDelete || q.stream.Config().Sealed {
		return jsapi.NewError(jsapi.CodeStreamMsgDeleteFailed, "cannot cancel a job: the queue has deny_delete")
	}
	return nil
}

// cancelOp is JOB.CANCEL.
type cancelOp struct {
	jobOp
	children bool
}

// Plan implements plan.Op.
func (o *cancelOp) Plan(p *plan.Planner) uint64 {
	q := o.queue
	m := o.lookupJob()
	if q.planned() != nil {
		o.err = cmp.Or(q.checkDeletable(), o.err)
	}
	if o.err != nil {
		return q.env.History.DependsOn()
	}
	left := childrenLeft(o.info)
	if o.children {
		q.env.Index.CancelChildren(o.info.Seq)
		left = 0
	}
	switch {
	case m == nil:
		q.env.Index.CancelKept(o.info.Seq)
	case o.info.State == jsapi.JobSchedule:
		q.planned().Remove(m.Seq)
		o.info.State = jsapi.JobCancelled
		o.info.Due = time.Time{}
		o.info.Ended = jobs.Timestamp(p.Now())
	default:
		q.ending = &o.jobOp // Ended replaces its info
		q.env.Index.Cancel(m.Subject, m.Seq)
		q.ending = nil
	}
	o.info = new(*o.info) // other requests may share it
	o.info.UnfinishedChildren = left
	return q.env.History.DependsOn()
}

// childrenLeft returns how many children stay in the queue if only the job itself is cancelled.
func childrenLeft(info *jsapi.JobInfo) uint64 {
	if info.CancelsChildren {
		return 0
	}
	return info.UnfinishedChildren
}

func (q *Queue) runJob(call *api.Call) *jsapi.Error {
	var req jsapi.JobRunRequest
	if err := q.decodeJobRequest(call, &req, &req.JobRef); err != nil {
		return err
	}
	if err := q.CheckDuration("delay", req.Delay); err != nil {
		return err
	}
	now := q.stream.Group.Clock.Now()
	offset := q.stream.Group.Clock.Timeline().Ahead()
	o := &runOp{jobOp: jobOp{queue: q, call: call, ref: req.JobRef}, due: now}
	switch {
	case req.Delay != "" && !req.At.IsZero():
		return badRequest(`"delay" and "at" cannot be combined: send only one of them`)
	case req.Delay != "":
		delay, ok := jobs.ParseDelay(req.Delay)
		if !ok {
			return badRequest(`invalid "delay" %.64q: use a duration from 0s to 8784h, such as 90s`, req.Delay)
		}
		o.due += int64(delay)
	case req.At.Sub(time.Unix(0, now-offset)) > jsapi.MaxJobDelay:
		return badRequest(`invalid "at" %s: use a time at most 366 days ahead`, req.At.Format(time.RFC3339))
	case !req.At.IsZero():
		o.at = max(jsapi.UnixNano(req.At), 1)
		o.due = max(o.at+offset, now)
	default:
	}
	q.stream.SubmitCall(o, call)
	return nil
}

// runOp is JOB.RUN.
type runOp struct {
	jobOp
	due, at int64 // see Index.Move
}

// Plan implements plan.Op.
func (o *runOp) Plan(p *plan.Planner) uint64 {
	return o.planOnce(func(m *record.Message) *jsapi.Error { return o.queue.moveJob(m, o.info, o.due, o.at, p.Now()) })
}

// moveJob changes the due time of the job that info describes, or returns why it cannot. m is nil if the job has ended.
func (q *Queue) moveJob(m *record.Message, info *jsapi.JobInfo, due, at, now int64) *jsapi.Error {
	switch {
	case info.State == jsapi.JobDead:
		return badRequest("job %d is dead: redrive its dead letter to run it again", info.Seq)
	case m == nil:
		return badRequest("job %d has ended as %s: publish it again", info.Seq, info.State)
	case info.State == jsapi.JobRunning:
		return badRequest("job %d is running: only a waiting job can be moved", info.Seq)
	case info.HeldBy == jsapi.HeldByFailedJob:
		return badRequest("job %d waits until the worker of job %d has stopped: try again then", info.Seq, info.Holder)
	case info.HeldBy == jsapi.HeldByChildren:
		return badRequest("job %d waits until the descendants of job %d have stopped: try again then", info.Seq, info.Holder)
	case info.Name != "":
		return badRequest(`message %d is the schedule %q: run it with "holdfast schedule run"`, info.Seq, info.Name)
	case info.State == jsapi.JobSchedule:
		return badRequest("message %d is a schedule: publish on its target to run a job outside of it", info.Seq)
	case len(info.Waits) > 0 && journal.Waits(info.Waits).Earliest().Until == 0 && due > now:
		return badRequest("job %d waits at %.64q without a deadline, so it has no time to move: run it now to let it "+
			"register its waits again", info.Seq, info.Waits[0].Name)
	case info.Consumer == "":
		return jsapi.WithText(jsapi.CodeConsumerNotFound,
			"no consumer of the queue selects the job's subject: create one first")
	}
	skipped := q.stream.Group.Clock.Timeline().Skipped(m.Time)
	if expiry, setting := expiryOf(q.stream.Config(), m); due-skipped >= expiry && due > now {
		return badRequest("job %d would expire first, at %s by %s: use an earlier time",
			info.Seq, jobs.Timestamp(expiry).Format(time.RFC3339), setting)
	}
	if job, _ := q.env.Rules.Read(m); !q.env.Index.Move(m.Subject, &job, due, at) {
		return badRequest("consumer %q has not indexed job %d yet: try again", info.Consumer, info.Seq)
	}
	return nil
}

// expiryOf returns when a stored job expires, or jobs.Never, and the setting that causes it.
func expiryOf(cfg *jsapi.StreamConfig, m *record.Message) (at int64, setting string) {
	value, _ := jsapi.HeaderGet(m.Header, jsapi.HdrTTL)
	switch ttl, _ := jsapi.ParseTTL(value); {
	case ttl > 0 && (cfg.MaxAge <= 0 || ttl < cfg.MaxAge):
		return jsapi.After(m.Time, int64(ttl)), "its " + jsapi.HdrTTL
	case ttl != jsapi.TTLNever && cfg.MaxAge > 0:
		return jsapi.After(m.Time, int64(cfg.MaxAge)), "the queue's max_age"
	}
	return jobs.Never, ""
}

// CheckDuration rejects an ambiguous duration in a field of a request.
func (q *Queue) CheckDuration(field, text string) *jsapi.Error {
	if err := duration.Check(text); err != nil {
		return badRequest("invalid %q: %v", field, err)
	}
	return nil
}
