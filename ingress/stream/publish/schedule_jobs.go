package publish

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/cron"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/schedule"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/storage/timeline"
)

// hdrScheduleFirst is set by the server on an @every schedule that replaces one with the same interval, and by an undo.
// It holds the time of the first firing. The fired messages do not get it, like every header that starts with Nats-Schedule.
const hdrScheduleFirst = jsapi.HdrSchedule + "-First"

// dialectOf returns the dialect of a stream's schedules. It cannot change.
func dialectOf(cfg *jsapi.StreamConfig) schedule.Dialect {
	if cfg.IsJobQueue() {
		return schedule.Jobs
	}
	return schedule.JetStream
}

// prepareRecurringJob applies the rules that only a job queue has for a new schedule. They keep it from reaching other
// tenants, and its rollup from removing jobs.
func (o *Op) prepareRecurringJob(s *plan.Stream, pattern cron.Pattern) *jsapi.Error {
	if err := o.checkSameTenant(jsapi.HdrScheduleTarget, o.parsed.ScheduleTarget); err != nil {
		return err
	}
	if err := o.checkSameTenant(jsapi.HdrScheduleSource, o.parsed.ScheduleSource); err != nil {
		return err
	}
	last := lastMessage(s, o.subject)
	if last != nil && (!isSchedule(last) || s.SubjectStat(o.subject).Count > 1) {
		return jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf(
			"%s: subject %q holds jobs, which a schedule would replace; publish it on a subject of its own",
			jsapi.HdrSchedule, o.subject))
	}
	if err := o.checkScheduleWait(timetableOf(s.Timeline(), pattern, s.NextTime()).Wait()); err != nil {
		return err
	}
	o.continueInterval(last, pattern, s.NextTime())
	return nil
}

// checkFiring rejects a valid schedule of a job queue if the queue would reject its jobs, which have further headers.
func (o *Op) checkFiring(s *plan.Stream) *jsapi.Error {
	const second = int64(time.Second)
	longest := nextWallTime(s)/second*second - 1 // a time that has all digits
	appender := Appender{target: o.target}
	job := appender.composeFiring(s, o.asMessage(), longest+s.Timeline().Ahead(), func(*record.Message) {})
	job.stampFiring(longest)
	if err := job.prepareFiring(); err != nil {
		return err
	}
	_, err := o.target.CheckJob(s, job.subject, job.header, job.payload)
	return cmp.Or(err, o.target.checkArguments(job.payload))
}

// checkScheduleWait applies the limits of a job's delay to the wait of @at or @every.
func (o *Op) checkScheduleWait(wait time.Duration) *jsapi.Error {
	ttl, _ := jsapi.ParseTTL(o.parsed.TTL) // an invalid TTL is rejected later
	var remedy string
	switch maxAge := o.target.Config.MaxAge; {
	case ttl > 0 && wait >= ttl:
		remedy = fmt.Sprintf("so it would expire first: raise its %s of %v, or limit the life of its jobs with %s",
			jsapi.HdrTTL, ttl, jsapi.HdrScheduleTTL)
	case ttl != jsapi.TTLNever && maxAge > 0 && wait >= maxAge:
		remedy = fmt.Sprintf("but it must be below the queue's max_age of %v: raise max_age, or use a cron pattern", maxAge)
	default:
		return nil
	}
	return jsapi.WithText(jsapi.CodeBadRequest,
		fmt.Sprintf("%s waits %v, %s", jsapi.HdrSchedule, wait.Round(time.Millisecond), remedy))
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

// continueInterval makes an @every schedule continue the interval of old, the schedule that it replaces, which may be nil.
func (o *Op) continueInterval(old *record.Message, pattern cron.Pattern, now int64) {
	o.header = jsapi.HeaderRemove(o.header, hdrScheduleFirst)
	every := int64(pattern.Interval())
	if old == nil || every == 0 {
		return
	}
	if before, err := patternOf(schedule.Jobs, old); err != nil || before.Interval() != pattern.Interval() {
		return
	}
	next := firstFiring(nil, pattern, old) // an interval has no offset
	if next <= now {                       // advance it by whole intervals to the first time after now
		next = jsapi.After(now, every-(now-next)%every)
	}
	o.header = WithFirstFiring(o.header, next)
}

// WithFirstFiring returns the header block of a schedule that is stored again, and first fires at a time. If that has
// passed, the schedule makes up one firing. The time 0 leaves the first firing to its pattern.
func WithFirstFiring(header []byte, at int64) []byte {
	if at == noFiring {
		return jsapi.HeaderRemove(header, hdrScheduleFirst)
	}
	return jsapi.HeaderSet(header, hdrScheduleFirst, time.Unix(0, at).UTC().Format(time.RFC3339Nano))
}

// firstFiring returns the first firing of a job queue's stored schedule, or 0.
func firstFiring(t *timeline.Timeline, pattern cron.Pattern, m *record.Message) int64 {
	if value, ok := jsapi.HeaderGet(m.Header, hdrScheduleFirst); ok {
		if first, err := time.Parse(time.RFC3339Nano, string(value)); err == nil {
			return first.UnixNano()
		}
	}
	return timetableOf(t, pattern, m.Time).First()
}

// seqOfEqualSchedule returns the sequence of the planned schedule that the message declares again, or 0. Leaving that
// schedule in place keeps its timer, even if a firing is overdue. A message that renews a TTL or cancels another schedule
// has an effect, and must be stored.
func (o *Op) seqOfEqualSchedule(s *plan.Stream) uint64 {
	if ttl, _ := jsapi.ParseTTL(o.parsed.TTL); ttl > 0 || len(o.parsed.Scheduler) > 0 {
		return 0
	}
	old := lastMessage(s, o.subject)
	if old == nil || !bytes.Equal(old.Payload, o.payload) ||
		!slices.Equal(definingHeaders(old.Header), definingHeaders(o.header)) {
		return 0
	}
	return old.Seq
}

// definingHeaders returns the sorted header lines of a schedule, without those that describe only one publish of it.
func definingHeaders(header []byte) []string {
	lines := slices.DeleteFunc(strings.Split(string(header), "\r\n"), func(line string) bool {
		name, _, _ := strings.Cut(line, ":")
		return name == jsapi.HdrMsgID || name == hdrScheduleFirst || strings.HasPrefix(name, "Nats-Expected-") ||
			strings.EqualFold(name, "traceparent") || strings.EqualFold(name, "tracestate")
	})
	slices.Sort(lines)
	return lines
}
