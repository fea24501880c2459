package publish

import (
	"cmp"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/late"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/schedule"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/storage/timeline"
)

// recordFiring records a firing of the schedule seq, and its next one, if the stream is a job queue.
func (a *Appender) recordFiring(s *plan.Stream, seq uint64, outcome Firing, next int64) {
	if !a.recordsFirings(s, seq) {
		return
	}
	rows := jobs.Schedules{Rows: s.JobRows(wholeQueue)}
	firings := rows.Get(seq)
	firings.Next = next
	if outcome == FiringStored {
		firings.Last = a.planner.Now()
	}
	rows.Put(seq, firings)
}

// recordSkippedFirings records that firings of the schedule seq ran no job, if the stream is a job queue.
func (a *Appender) recordSkippedFirings(s *plan.Stream, seq, count uint64, reason string) {
	if count > 0 && a.recordsFirings(s, seq) {
		jobs.Schedules{Rows: s.JobRows(wholeQueue)}.Skip(seq, count, a.planner.Now(), reason)
	}
}

func (a *Appender) recordMissedFirings(s *plan.Stream, seq, count uint64) {
	a.MissedFirings += count
	a.recordSkippedFirings(s, seq, count, "the queue was unavailable")
}

// recordsFirings reports whether the schedule seq is still stored in a job queue.
func (a *Appender) recordsFirings(s *plan.Stream, seq uint64) bool {
	return a.target.jobs != nil && s.Planned(seq) != nil
}

// shownFirings is the number of upcoming firings that DescribeSchedule lists.
const shownFirings = 3

// DescribeSchedule fills in the fields that only the schedule m of a job queue has.
func DescribeSchedule(info *jsapi.JobInfo, s *plan.Stream, m *record.Message, now int64) {
	var h jsapi.PublishHeaders
	h.Parse(m.Header)
	info.State, info.Pattern = jsapi.JobSchedule, string(h.Schedule)
	info.TimeZone, info.Target = string(h.ScheduleTimeZone), string(h.ScheduleTarget)
	info.Name, info.Paused = schedule.NameOf(m.Subject), schedule.IsPaused(m.Subject, m.Header)
	firings := jobs.Schedules{Rows: s.JobRows(wholeQueue)}.Get(m.Seq)
	if firings.Last != 0 {
		info.LastFired = jobs.Timestamp(firings.Last)
	}
	info.Skipped = firings.Skipped
	if info.Skipped > 0 {
		info.LastSkipped, info.SkipReason = jobs.Timestamp(firings.SkippedAt), firings.SkipReason
	}
	for _, at := range late.Load(s.JobRows(wholeQueue)).Get(m.Seq).Times {
		info.Late = append(info.Late, jobs.Timestamp(at).Truncate(time.Millisecond))
	}
	t := s.Timeline()
	info.ClockOffset = time.Duration(t.Ahead())
	next := nextFiring(t, m, firings, now)
	if next == 0 || info.Paused {
		return
	}
	info.Due = jobs.Timestamp(next - t.Ahead())
	pattern, _ := patternOf(schedule.Jobs, m)
	times := timetableOf(t, pattern, m.Time)
	for len(info.Next) < shownFirings && nextTimer(t, m, next).Kind == TimerSchedule {
		info.Next = append(info.Next, jobs.Timestamp(next-t.Ahead()))
		next = times.Next(next, next)
	}
}

// nextFiring estimates when the schedule m of a job queue fires next.
// It starts from the recorded time or else the first firing, applies the corrections of
// the clock, and skips to the following firing if that time has passed. It returns 0 if the schedule expires before.
func nextFiring(t *timeline.Timeline, m *record.Message, firings jobs.Firings, now int64) int64 {
	pattern, err := patternOf(schedule.Jobs, m)
	if err != nil {
		return firings.Next
	}
	times := timetableOf(t, pattern, m.Time)
	next := cmp.Or(firings.Next, firstFiring(t, pattern, m))
	if next != 0 {
		next = times.Corrected(next, max(firings.Last, firings.SkippedAt))
	}
	if next != 0 && next < now {
		next = cmp.Or(times.Next(next, now), next)
	}
	if nextTimer(t, m, next).Kind != TimerSchedule {
		return 0
	}
	return next
}
