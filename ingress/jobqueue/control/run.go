package control

import (
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/journal"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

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
	o := &runOp{jobOp: jobOp{queue: q, call: call, ref: req.JobRef}, move: move{wait: req.Wait, until: req.Until, due: now}}
	switch {
	case req.Until != 0 && req.Wait == "":
		return badRequest(`"until" needs the name of its wait in "wait_name"`)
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

// A move is a request to end a wait of a job at another time.
type move struct {
	wait    string // see jsapi.JobRunRequest
	until   int64  // likewise
	due, at int64  // see Index.Move
	// onlyRetry limits a move without a name to the backoffs of a workflow's steps.
	onlyRetry bool
}

// runOp is JOB.RUN.
type runOp struct {
	jobOp
	move
}

// Plan implements plan.Op.
func (o *runOp) Plan(p *plan.Planner) uint64 {
	return o.planOnce(func(m *record.Message) *jsapi.Error { return o.queue.moveJob(m, o.info, &o.move, p.Now()) })
}

// moveJob changes the due time of the job that info describes, or returns why it cannot. m is nil if the job has ended.
func (q *Queue) moveJob(m *record.Message, info *jsapi.JobInfo, to *move, now int64) *jsapi.Error {
	if m != nil && q.env.Index.PostponeIfEarly(m) { // its wait has only seemed to be over
		info = q.describeJob(q.planned(), m)
	}
	if to.wait != "" && info.State.Final() {
		return to.errOver(info)
	}
	if err := checkMovable(m, info); err != nil {
		return err
	}
	wait, err := to.chooseWait(info, now)
	if err != nil {
		return err
	}
	skipped := q.stream.Group.Clock.Timeline().Skipped(m.Time)
	if expiry, setting := jobs.ExpiryOf(q.stream.Config(), m); to.due-skipped >= expiry && to.due > now {
		return badRequest("job %d would expire first, at %s by %s: use an earlier time",
			info.Seq, jobs.Timestamp(expiry).Format(time.RFC3339), setting)
	}
	if job, _ := q.env.Rules.Read(m); !q.env.Index.Move(m.Subject, &job, wait, to.due, to.at) {
		return badRequest("consumer %q has not indexed job %d yet: try again", info.Consumer, info.Seq)
	}
	return nil
}

func checkMovable(m *record.Message, info *jsapi.JobInfo) *jsapi.Error {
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
	case info.Consumer == "":
		return jsapi.WithText(jsapi.CodeConsumerNotFound,
			"no consumer of the queue selects the job's subject: create one first")
	}
	return nil
}

// chooseWait returns the wait of a suspended workflow that the move applies to, and nil for any other job.
func (to *move) chooseWait(info *jsapi.JobInfo, now int64) (*jsapi.JobWait, *jsapi.Error) {
	open := journal.Waits(info.OpenWaits())
	eligible := slices.DeleteFunc(slices.Clone(open), func(w jsapi.JobWait) bool { return !to.appliesTo(&w, info) })
	switch {
	case to.wait != "" && len(eligible) == 0:
		return nil, to.errOver(info)
	case len(open) > 0 && len(eligible) == 0:
		return nil, badRequest("job %d waits at %.255q, which would time out, so nothing has changed: send what it waits "+
			"for, or name that wait to end it", info.Seq, open.Earliest().Name)
	case len(info.Waits) == 0:
		return nil, nil
	case eligible.Earliest().Until == 0 && to.due > now:
		return nil, badRequest("job %d waits at %.64q without a deadline, so it has no time to move: run it now to let it "+
			"register its waits again", info.Seq, eligible[0].Name)
	}
	return eligible.Earliest(), nil
}

// appliesTo reports whether the move may change a wait of a job. The job may have gone on to another wait since the caller
// saw it, so a move without a name never makes a wait time out sooner.
func (to *move) appliesTo(w *jsapi.JobWait, info *jsapi.JobInfo) bool {
	isWorkflow := len(info.Waits) > 0
	switch {
	case to.wait != "":
		return w.Name == to.wait && (to.until == 0 || w.Until == to.until)
	case to.onlyRetry:
		return w.Retry
	case w.IsTimer():
		return true
	case w.Until == 0 && isWorkflow: // the job only runs, and waits again
		return journal.Waits(info.Waits).Earliest().Until == 0
	case w.Until == 0:
		return w.Batch != ""
	}
	due := time.Unix(0, to.due)
	if !isWorkflow { // its deadline is a wall time
		due = due.Add(-info.ClockOffset)
	}
	return due.UnixMilli() >= w.Until
}

func (to *move) errOver(info *jsapi.JobInfo) *jsapi.Error {
	const text = "the wait %.255q of job %d is over, or has not begun, so nothing has changed: "
	open := journal.Waits(info.OpenWaits())
	switch {
	case len(open) == 0:
		return badRequest(text+"the job is %s", to.wait, info.Seq, info.State)
	case slices.ContainsFunc(open, func(w jsapi.JobWait) bool { return w.Name == to.wait }):
		return badRequest(text+"the job has a wait of that name with another deadline", to.wait, info.Seq)
	}
	return badRequest(text+"the job waits at %.255q", to.wait, info.Seq, open.Earliest().Name)
}
