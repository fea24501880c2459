package publish

import (
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/clients/go/cron"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/schedule"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// prepareSchedule validates the headers that create or cancel a schedule, in JetStream's order. It adds the headers that a
// new schedule is stored with. It also rejects ambiguous headers of a job, because it sees only what clients publish.
func (o *Op) prepareSchedule(s *plan.Stream) *jsapi.Error {
	if err := o.checkNotNamed(); err != nil {
		return err
	}
	if len(o.parsed.Schedule) > 0 || o.parsed.ScheduleTimeZone != nil {
		if err := o.prepareNewSchedule(s); err != nil {
			return err
		}
	}
	if err := o.checkAmbiguity(s); err != nil {
		return err
	}
	if len(o.parsed.Scheduler)+len(o.parsed.ScheduleNext) > 0 {
		return o.checkCancel(s)
	}
	return nil
}

func (o *Op) prepareNewSchedule(s *plan.Stream) *jsapi.Error {
	_, zoneErr := schedule.Zone(o.parsed.ScheduleTimeZone)
	if zoneErr == nil && len(o.parsed.Schedule) == 0 { // a valid time zone alone has no effect
		return nil
	}
	if !o.target.Config.AllowSchedules {
		return o.schedulesDisabled()
	}
	pattern, err := o.checkPattern(s)
	if err != nil {
		return err
	}
	dialect := dialectOf(o.target.Config)
	if dialect == schedule.Jobs {
		if err := o.prepareRecurringJob(s, pattern); err != nil {
			return err
		}
	}
	return o.addRollup(dialect)
}

// checkPattern validates the Nats-Schedule headers of a new schedule, and returns its pattern.
func (o *Op) checkPattern(s *plan.Stream) (cron.Pattern, *jsapi.Error) {
	dialect := dialectOf(o.target.Config)
	zone, err := schedule.Zone(o.parsed.ScheduleTimeZone)
	if err != nil {
		return cron.Pattern{}, dialect.Error(err.ErrCode,
			"%.64q is unknown: use an IANA name in its exact case, such as Europe/Berlin", o.parsed.ScheduleTimeZone)
	}
	pattern, err := dialect.Parse(string(o.parsed.Schedule), zone)
	if err != nil {
		return pattern, err
	}
	if pattern.First(s.NextTime()) == 0 {
		return pattern, dialect.Error(jsapi.CodeMessageSchedulesPatternInvalid,
			"%.64q matches no date within five years: use a day of month that the month has", o.parsed.Schedule)
	}
	if err := o.checkFiringOptions(dialect); err != nil {
		return pattern, err
	}
	return pattern, o.checkScheduleSubjects(dialect)
}

func (o *Op) schedulesDisabled() *jsapi.Error {
	cfg := o.target.Config
	return dialectOf(cfg).Error(jsapi.CodeMessageSchedulesDisabled,
		"use `holdfast schedule add`, or let publishers create them with `holdfast queue edit %s --schedules`", cfg.Name)
}

func (o *Op) checkFiringOptions(d schedule.Dialect) *jsapi.Error {
	_, err := jsapi.ParseTTL(o.parsed.ScheduleTTL)
	switch {
	case err != nil:
		return d.Error(jsapi.CodeMessageSchedulesTTLInvalid,
			"%s is %.64q: use at least 1s, such as 90s or 48h, or never", jsapi.HdrScheduleTTL, o.parsed.ScheduleTTL)
	case len(o.parsed.ScheduleRollup) > 0 && string(o.parsed.ScheduleRollup) != jsapi.RollupSubject:
		return d.Error(jsapi.CodeMessageSchedulesRollupInvalid, "%s accepts only sub", jsapi.HdrScheduleRollup)
	case len(o.parsed.ScheduleTTL) > 0 && !o.target.Config.AllowMsgTTL:
		return d.Error(jsapi.CodeMessageTTLDisabled, "%s needs the queue setting allow_msg_ttl", jsapi.HdrScheduleTTL)
	}
	return nil
}

func (o *Op) checkScheduleSubjects(d schedule.Dialect) *jsapi.Error {
	const (
		badTarget, badSource = jsapi.CodeMessageSchedulesTargetInvalid, jsapi.CodeMessageSchedulesSourceInvalid
		notLiteral           = "%s is %.64q: use a subject without wildcards that differs from %s"
		outside              = "%s %.64q is not in queue %s: use a subject that matches %.200s"
	)
	cfg := o.target.Config
	target, source := string(o.parsed.ScheduleTarget), string(o.parsed.ScheduleSource)
	inStream := func(subject string) bool {
		return slices.ContainsFunc(cfg.Subjects, func(f string) bool { return jsapi.SubjectMatches(f, subject) })
	}
	switch {
	case target == "":
		return d.Error(badTarget, "%s is missing: set it to the subject of the schedule's jobs", jsapi.HdrScheduleTarget)
	case !jsapi.ValidLiteral(target) || target == o.subject || len(target) > record.MaxSubject:
		return d.Error(badTarget, notLiteral, jsapi.HdrScheduleTarget, target, "the schedule's own")
	case source != "" && (!jsapi.ValidLiteral(source) || source == target || source == o.subject):
		return d.Error(badSource, notLiteral, jsapi.HdrScheduleSource, source, "the schedule's own and its target")
	case !inStream(target):
		return d.Error(badTarget, outside, jsapi.HdrScheduleTarget, target, cfg.Name, strings.Join(cfg.Subjects, " or "))
	case source != "" && !inStream(source):
		return d.Error(badSource, outside, jsapi.HdrScheduleSource, source, cfg.Name, strings.Join(cfg.Subjects, " or "))
	}
	return nil
}

// addRollup makes a schedule replace the earlier messages of its subject.
func (o *Op) addRollup(d schedule.Dialect) *jsapi.Error {
	switch kind, ok := o.parsed.RollupKind(); {
	case kind == jsapi.RollupSubject:
	case !ok || kind != "": // an invalid rollup, or one of the whole stream
		return d.Error(jsapi.CodeMessageSchedulesRollupInvalid, "on a schedule, %s accepts only sub", jsapi.HdrRollup)
	default:
		o.header = jsapi.HeaderSet(o.header, jsapi.HdrRollup, jsapi.RollupSubject)
		o.parsed.Rollup = []byte(jsapi.RollupSubject)
	}
	return o.checkSize()
}

// checkCancel validates a message that cancels the schedule in its Nats-Scheduler.
func (o *Op) checkCancel(s *plan.Stream) *jsapi.Error {
	scheduler, d := string(o.parsed.Scheduler), dialectOf(o.target.Config)
	switch {
	case string(o.parsed.ScheduleNext) != jsapi.ScheduleNextPurge, scheduler == o.subject, !jsapi.ValidLiteral(scheduler):
		return d.Error(jsapi.CodeMessageSchedulesSchedulerInvalid,
			"to cancel a schedule, publish on another subject with its subject in %s and purge in %s; otherwise remove both",
			jsapi.HdrScheduler, jsapi.HdrScheduleNext)
	case !o.target.Config.AllowSchedules:
		return o.schedulesDisabled()
	}
	if err := o.checkSameTenant(jsapi.HdrScheduler, o.parsed.Scheduler); err != nil {
		return err
	}
	if last := lastMessage(s, scheduler); last != nil && !isSchedule(last) {
		return d.Error(jsapi.CodeMessageSchedulesSchedulerInvalid,
			"the last message on %.64q is a job: set %s to the subject of a schedule", scheduler, jsapi.HdrScheduler)
	}
	return nil
}

// cancelSchedule removes the schedule that a client's message names in Nats-Scheduler. A schedule rolls up its subject,
// so it is the only message there.
func (o *Op) cancelSchedule(s *plan.Stream) {
	if len(o.parsed.Scheduler) > 0 {
		o.target.removeSchedule(s, s.SubjectStat(string(o.parsed.Scheduler)).Last)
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
