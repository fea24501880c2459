package schedule

import (
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/cron"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/timeline"
)

// Timetable gives the firings of a stored schedule in cluster time. Cron expressions and @at name wall times, which differ
// from it by the offset of the timeline.
type Timetable struct {
	Pattern cron.Pattern
	// Stored is the time of the schedule's message.
	Stored   int64
	Timeline *timeline.Timeline
}

// First is Pattern.First. A cron schedule from before the offset last rose starts again at that time.
func (t Timetable) First() int64 {
	offset := t.Timeline.Ahead()
	switch p := t.Pattern; {
	case offset == 0 || p.Interval() > 0:
		return p.First(t.Stored)
	case !p.IsCron():
		return min(max(jsapi.After(p.At(), offset), t.Stored), cron.Never)
	default:
		return t.unfired(p.First(max(t.Stored, t.Timeline.Rewind.At) - offset))
	}
}

// Next is Pattern.Next.
func (t Timetable) Next(due, now int64) int64 {
	offset := t.Timeline.Ahead()
	if offset == 0 || !t.Pattern.IsCron() {
		return t.Pattern.Next(due, now)
	}
	return t.unfired(t.Pattern.Next(due-offset, now-offset))
}

// maxWalked is the most firings that Missed counts one by one.
const maxWalked = 256

// Missed returns how many firings Next passes over. Beyond maxWalked, it assumes that their average distance continues.
func (t Timetable) Missed(due, now int64) (count uint64) {
	end := min(t.Next(due, now)-1, time.Unix(0, now).Round(time.Second).UnixNano())
	first := t.Next(due, due)
	for at := first; at != 0 && at <= end; at = t.Next(at, at) {
		if count == maxWalked {
			return count + 1 + uint64((end-at)/((at-first)/maxWalked))
		}
		count++
	}
	return count
}

// unfired returns the cluster time of the first match from the given wall time on that has not fired while the clock was
// ahead. It returns 0 for no match.
func (t Timetable) unfired(match int64) int64 {
	p, rewind := t.Pattern, t.Timeline.Rewind
	if match != 0 && t.Stored < rewind.At {
		before := t.Timeline.Offset - rewind.By
		from, to := max(rewind.Jump.To, t.Stored)-before, rewind.At-before
		if match <= from && match == p.First(max(rewind.Jump.From, t.Stored)-before) { // the jump fired it
			match = p.First(match)
		}
		if from < match && match <= to {
			match = p.First(to)
		}
	}
	if match == 0 {
		return 0
	}
	return min(jsapi.After(match, t.Timeline.Offset), cron.Never)
}

// Corrected returns when the firing is due for which a timer was set at the given time, or 0 if it never is. last is the
// schedule's last firing, or 0 if that is unknown.
func (t Timetable) Corrected(due, last int64) int64 {
	offset := t.Timeline.Ahead()
	switch p := t.Pattern; {
	case p.Interval() > 0:
		if began := max(t.Stored, last); t.Timeline.Skipped(began) > 0 {
			return max(due, p.First(t.Timeline.Shift(began)))
		}
	case offset == 0:
	case !p.IsCron():
		return max(due, t.First())
	case (due-offset)%int64(time.Second) != 0: // it was set for an earlier offset
		return t.First()
	}
	return due
}

// Wait is Pattern.Wait from the time Stored.
func (t Timetable) Wait() time.Duration { return t.Pattern.Wait(t.Stored - t.Timeline.Ahead()) }
