package publish

import (
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/internal/schedule"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// checkSchedule validates the headers that create or cancel a schedule, in JetStream's order.
func (o *Op) checkSchedule(s *plan.Stream) *jsapi.Error {
	if len(o.h.Schedule) > 0 || o.h.ScheduleTimeZone != nil {
		if err := o.checkNewSchedule(s); err != nil {
			return err
		}
	}
	if len(o.h.Scheduler)+len(o.h.ScheduleNext) > 0 {
		return o.checkCancel(s)
	}
	return nil
}

func (o *Op) checkNewSchedule(s *plan.Stream) *jsapi.Error {
	zone, err := schedule.Zone(o.h.ScheduleTimeZone)
	switch {
	case err == nil && len(o.h.Schedule) == 0:
		return nil
	case !o.target.Config.AllowSchedules:
		return jsapi.NewError(jsapi.CodeMessageSchedulesDisabled)
	case err != nil:
		return err
	}
	pattern, err := schedule.Parse(string(o.h.Schedule), zone)
	if err != nil {
		return err
	}
	if pattern.First(s.NextTime()) == 0 {
		return jsapi.NewError(jsapi.CodeMessageSchedulesPatternInvalid)
	}
	if err := o.checkFiringOptions(); err != nil {
		return err
	}
	if err := o.checkScheduleSubjects(); err != nil {
		return err
	}
	if err := o.checkRecurringJob(s); err != nil {
		return err
	}
	return o.addRollup()
}

func (o *Op) checkFiringOptions() *jsapi.Error {
	_, err := jsapi.ParseTTL(o.h.ScheduleTTL)
	switch {
	case err != nil:
		return jsapi.NewError(jsapi.CodeMessageSchedulesTTLInvalid)
	case len(o.h.ScheduleRollup) > 0 && string(o.h.ScheduleRollup) != jsapi.RollupSubject:
		return jsapi.NewError(jsapi.CodeMessageSchedulesRollupInvalid)
	case len(o.h.ScheduleTTL) > 0 && !o.target.Config.AllowMsgTTL:
		return jsapi.NewError(jsapi.CodeMessageTTLDisabled)
	}
	return nil
}

func (o *Op) checkScheduleSubjects() *jsapi.Error {
	target, source := string(o.h.ScheduleTarget), string(o.h.ScheduleSource)
	inStream := func(subject string) bool {
		return slices.ContainsFunc(o.target.Config.Subjects, func(f string) bool { return jsapi.SubjectMatches(f, subject) })
	}
	switch {
	case !jsapi.ValidLiteral(target) || target == o.subject || len(target) > record.MaxSubject:
		return jsapi.NewError(jsapi.CodeMessageSchedulesTargetInvalid)
	case source != "" && (!jsapi.ValidLiteral(source) || source == target || source == o.subject):
		return jsapi.NewError(jsapi.CodeMessageSchedulesSourceInvalid)
	case !inStream(target):
		return jsapi.NewError(jsapi.CodeMessageSchedulesTargetInvalid)
	case source != "" && !inStream(source):
		return jsapi.NewError(jsapi.CodeMessageSchedulesSourceInvalid)
	}
	return nil
}

// checkRecurringJob keeps a schedule on a job queue from reaching other tenants, and its rollup from removing jobs.
func (o *Op) checkRecurringJob(s *plan.Stream) *jsapi.Error {
	if !o.target.Config.IsJobQueue() {
		return nil
	}
	if err := o.checkSameTenant(jsapi.HdrScheduleTarget, o.h.ScheduleTarget); err != nil {
		return err
	}
	if err := o.checkSameTenant(jsapi.HdrScheduleSource, o.h.ScheduleSource); err != nil {
		return err
	}
	if last := lastMessage(s, o.subject); last != nil && (!isSchedule(last) || s.SubjectStat(o.subject).Count > 1) {
		return jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf(
			"%s: subject %q holds jobs, which a schedule would replace; publish it on a subject of its own",
			jsapi.HdrSchedule, o.subject))
	}
	return nil
}

// checkSameTenant rejects a header that names another tenant's subject: permissions cover only the published subject.
func (o *Op) checkSameTenant(name string, subject []byte) *jsapi.Error {
	queue := o.target.Config.JobQueue()
	if queue == nil || queue.TenantToken == 0 || len(subject) == 0 ||
		jsapi.Token(string(subject), queue.TenantToken-1) == jsapi.Token(o.subject, queue.TenantToken-1) {
		return nil
	}
	return jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf(
		"%s: %q must have the same tenant as the published subject %q (%s is %d)",
		name, subject, o.subject, jsapi.MetaTenantToken, queue.TenantToken))
}

// addRollup makes a schedule replace the earlier messages of its subject.
func (o *Op) addRollup() *jsapi.Error {
	switch kind, ok := o.h.RollupKind(); {
	case kind == jsapi.RollupSubject:
		return nil
	case !ok || kind != "":
		return jsapi.NewError(jsapi.CodeMessageSchedulesRollupInvalid)
	}
	o.header = jsapi.HeaderSet(o.header, jsapi.HdrRollup, jsapi.RollupSubject)
	o.h.Rollup = []byte(jsapi.RollupSubject)
	return o.checkSize()
}

// checkSize checks a message whose headers the server has extended.
func (o *Op) checkSize() *jsapi.Error {
	switch limit := int(o.target.Config.MaxMsgSize); {
	case limit >= 0 && len(o.header)+len(o.payload) > limit:
		return jsapi.NewError(jsapi.CodeStreamMessageExceedsMaximum)
	case len(o.header) > jsapi.MaxHeaderLen:
		return jsapi.NewError(jsapi.CodeStreamHeaderExceedsMaximum)
	case plan.StoredSize(o.subject, o.header, o.payload) > MaxRecord || len(o.subject) > record.MaxSubject:
		return jsapi.ErrStoreFailed(jsapi.TextMsgTooLarge)
	}
	return nil
}

func (o *Op) checkCancel(s *plan.Stream) *jsapi.Error {
	scheduler := string(o.h.Scheduler)
	switch {
	case string(o.h.ScheduleNext) != jsapi.ScheduleNextPurge, scheduler == o.subject, !jsapi.ValidLiteral(scheduler):
		return jsapi.NewError(jsapi.CodeMessageSchedulesSchedulerInvalid)
	case !o.target.Config.AllowSchedules:
		return jsapi.NewError(jsapi.CodeMessageSchedulesDisabled)
	}
	if err := o.checkSameTenant(jsapi.HdrScheduler, o.h.Scheduler); err != nil {
		return err
	}
	if last := lastMessage(s, scheduler); last != nil && !isSchedule(last) {
		return jsapi.NewError(jsapi.CodeMessageSchedulesSchedulerInvalid)
	}
	return nil
}

// cancelSchedule removes the schedule that a client's message names. Its rollup made it the only message of its subject.
func (o *Op) cancelSchedule(s *plan.Stream) {
	if len(o.h.Scheduler) > 0 {
		o.target.removeSchedule(s, s.SubjectStat(string(o.h.Scheduler)).Last)
	}
}

func (t *Target) removeSchedule(s *plan.Stream, seq uint64) {
	if s.Remove(seq) && t.Hear != nil {
		t.Hear.Hush(seq)
	}
}

func isSchedule(m *record.Message) bool {
	pattern, _ := jsapi.HeaderGet(m.Header, jsapi.HdrSchedule)
	return len(pattern) > 0
}

// lastMessage returns the last planned message of a subject, or nil.
func lastMessage(s *plan.Stream, subject string) *record.Message {
	if stat := s.SubjectStat(subject); stat.Count > 0 {
		return s.Planned(stat.Last)
	}
	return nil
}
