package publish

import (
	"cmp"
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/schedule"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Schedule plans a JOB.SCHEDULE request, which puts, deletes, runs, pauses or resumes a named schedule. The stream must be
// a job queue, and the caller has validated the form of the request.
func (a *Appender) Schedule(s *plan.Stream, req *jsapi.ScheduleRequest) (reply jsapi.ScheduleResponse, err *jsapi.Error) {
	subject, err := a.target.findSchedule(s, req)
	lastSeqBefore := s.State().LastSeq
	old := lastMessage(s, subject)
	switch {
	case err != nil:
		return reply, err
	case a.target.Import.Open():
		err = jsapi.ErrImporting()
	case a.target.Config.Sealed:
		err = jsapi.NewError(jsapi.CodeStreamSealed)
	case cmp.Or(req.Action, jsapi.SchedulePut) == jsapi.SchedulePut:
		err = a.putSchedule(s, a.newSchedule(subject, schedule.Header(req), req.Data), old)
	case req.Action == jsapi.ScheduleDelete:
		reply.Changed = old != nil && s.Remove(old.Seq)
	case old == nil:
		err = jsapi.WithText(jsapi.CodeNoMessageFound, fmt.Sprintf(
			`queue %s has no schedule %.64q; "holdfast schedule ls" lists its schedules`, a.target.Config.Name, req.Name))
	case req.Action == jsapi.ScheduleRun:
		reply.Seq, reply.Changed, err = a.runSchedule(s, old)
	case schedule.IsPaused(subject, old.Header) == (req.Action == jsapi.SchedulePause): // it already has that state
	case req.Action == jsapi.SchedulePause:
		header := jsapi.HeaderSet(old.Header, schedule.HdrPaused, "true")
		a.replaceSchedule(s, a.newSchedule(subject, header, old.Payload), old)
	default: // resume
		header := jsapi.HeaderRemove(old.Header, schedule.HdrPaused)
		a.replaceSchedule(s, a.newSchedule(subject, header, old.Payload), old)
	}
	reply.Name = req.Name
	reply.Changed = reply.Changed || s.State().LastSeq > lastSeqBefore
	if m := lastMessage(s, subject); m != nil {
		var info jsapi.JobInfo
		DescribeSchedule(&info, s, m, a.planner.Now())
		reply.Paused, reply.Next = info.Paused, info.Next
	}
	return reply, err
}

func (a *Appender) newSchedule(subject string, header, payload []byte) *Op {
	return &Op{
		target: a.target, subject: subject, header: header, payload: payload, parsed: parseHeaders(header), replied: true,
	}
}

// putSchedule stores a named schedule in place of old, which may be nil, unless they are the same.
func (a *Appender) putSchedule(s *plan.Stream, o *Op, old *record.Message) *jsapi.Error {
	if err := o.prepareSubjectAndHeaders(); err != nil {
		return err
	}
	if old != nil {
		o.replacedSeq = old.Seq
		if schedule.IsPaused(old.Subject, old.Header) {
			o.header = jsapi.HeaderSet(o.header, schedule.HdrPaused, "true")
		}
	}
	if o.seqOfEqualSchedule(s) != 0 {
		return nil
	}
	if err := cmp.Or(o.checkNamedSchedule(s), o.checkAmbiguity(s)); err != nil {
		return err
	}
	if a.target.lowOnDisk() {
		return jsapi.ErrLowDiskSpace()
	}
	if err := o.chargeQuotaAndCheckLimits(s); err != nil {
		return err
	}
	a.replaceSchedule(s, o, old)
	return nil
}

func (o *Op) checkNamedSchedule(s *plan.Stream) *jsapi.Error {
	pattern, err := o.checkPattern(s)
	if err != nil {
		return err
	}
	times := timetableOf(s.Timeline(), pattern, s.NextTime())
	if times.First() <= times.Stored { // otherwise it would fire again each time that an application declares it
		return schedule.Jobs.Error(jsapi.CodeMessageSchedulesPatternInvalid,
			"%.64q has passed: use a later time, or enqueue a job", o.parsed.Schedule)
	}
	if err := o.checkScheduleWait(times.Wait()); err != nil {
		return err
	}
	if _, err := o.target.CheckJob(s, o.subject, o.header, o.payload); err != nil {
		return err
	}
	return o.checkFiring(s)
}

// replaceSchedule stores a named schedule in place of old, which may be nil. It keeps the interval's phase, the record of
// past firings and the late ones. It checks no limit, so that a schedule can be paused in a full queue.
func (a *Appender) replaceSchedule(s *plan.Stream, o *Op, old *record.Message) {
	rows := jobs.Schedules{Rows: s.JobRows(wholeQueue)}
	var fired jobs.Firings
	var waiting []int64
	if old != nil {
		pattern, _ := patternOf(schedule.Jobs, &record.Message{Header: o.header})
		o.continueInterval(old, pattern, s.NextTime())
		fired = rows.Get(old.Seq)
		waiting = a.target.jobs.LateFirings().Take(old.Seq)
		s.Remove(old.Seq)
	}
	o.replacedSeq, o.ack = 0, jsapi.PubAck{}
	o.storeAndEvict(a.planner, s)
	o.updateQuota(s)
	fired.Next = 0 // the new schedule may have another pattern
	if fired != (jobs.Firings{}) && s.Planned(o.ack.Seq) != nil {
		rows.Put(o.ack.Seq, fired)
	}
	a.target.jobs.ResumeLateFirings(o.ack.Seq, waiting)
}

// runSchedule stores the job of a schedule now. seq is that job, or the stored job that has its unique name. retried is set
// if the backoff of that job has been ended.
func (a *Appender) runSchedule(s *plan.Stream, m *record.Message) (seq uint64, retried bool, err *jsapi.Error) {
	if a.target.lowOnDisk() {
		return 0, false, jsapi.ErrLowDiskSpace()
	}
	firings := jobs.Schedules{Rows: s.JobRows(wholeQueue)}.Get(m.Seq)
	o := a.composeFiring(s, m, nextFiring(s.Timeline(), m, firings, a.planner.Now()), nil)
	o.stampFiring(nextWallTime(s))
	outcome, err := a.appendFiring(s, o)
	a.recordFiring(s, m.Seq, outcome, firings.Next)
	retried = outcome == FiringDuplicate && a.target.jobs.RetryNow(o.ack.Seq)
	return o.ack.Seq, retried, err
}

// checkNotNamed keeps a publisher from replacing or cancelling a named schedule.
func (o *Op) checkNotNamed() *jsapi.Error {
	if o.target.jobs == nil || (!schedule.IsNamed(o.subject) && !schedule.IsNamed(string(o.parsed.Scheduler))) {
		return nil
	}
	return jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf("a publish cannot change a named schedule: use the request %s, "+
		"or remove a %s that was copied from a job", jsapi.VerbJobSchedule, jsapi.HdrScheduler))
}
