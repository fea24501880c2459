package publish

import (
	"cmp"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/cron"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/schedule"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/storage/timeline"
)

// TimerSchedule is the kind of the timer that fires a schedule. It is stored.
const TimerSchedule = 2 | plan.MovableTimer

// firingRetryDelay is the wait before a failed firing is tried again, if the schedule has no later firing.
const firingRetryDelay = int64(time.Minute)

// Firing is the outcome of a schedule's timer.
type Firing uint8

// The outcomes of Fire.
const (
	FiringStopped   Firing = iota // the schedule is no longer active
	FiringStored                  // a message was appended
	FiringDuplicate               // a stored job has the schedule's Holdfast-Unique
	FiringRejected                // see the error
	FiringLate                    // it waits for the stored job with the schedule's Holdfast-Unique, which has failed
)

// firstTimer returns the timer that a message gets when it is stored in a stream with schedules.
func firstTimer(t *timeline.Timeline, d schedule.Dialect, m *record.Message) record.Timer {
	if !isSchedule(m) || schedule.IsPaused(m.Subject, m.Header) {
		return ttlTimer(m)
	}
	pattern, err := patternOf(d, m)
	switch {
	case err != nil:
		return ttlTimer(m)
	case d == schedule.Jobs:
		return nextTimer(t, m, firstFiring(t, pattern, m))
	default:
		return nextTimer(t, m, timetableOf(t, pattern, m.Time).First())
	}
}

// noFiring is the time of the next firing of a schedule that has none.
const noFiring = 0

// nextTimer returns the timer for the time firing, which may be noFiring, or for the message's TTL, whichever is earlier.
func nextTimer(t *timeline.Timeline, m *record.Message, firing int64) record.Timer {
	expiry := correctedTTL(t, m)
	expiresFirst := expiry.At != 0 && expiry.At <= firing
	if firing == noFiring || expiresFirst {
		return expiry
	}
	return record.Timer{At: firing, Seq: m.Seq, Kind: TimerSchedule}
}

// patternOf parses the pattern of the stored schedule m, in its time zone.
func patternOf(d schedule.Dialect, m *record.Message) (cron.Pattern, *jsapi.Error) {
	name, _ := jsapi.HeaderGet(m.Header, jsapi.HdrScheduleTimeZone)
	zone, err := schedule.Zone(name)
	if err != nil {
		return cron.Pattern{}, err
	}
	text, _ := jsapi.HeaderGet(m.Header, jsapi.HdrSchedule)
	return d.Parse(string(text), zone)
}

// Fire plans the firing of the schedule m, whose timer was set for due, and in the same envelope its next timer or its
// removal. If it reads the message that Nats-Schedule-Source names, it passes that message to read.
func (a *Appender) Fire(s *plan.Stream, m *record.Message, due int64, read func(*record.Message)) (Firing, *jsapi.Error) {
	now := a.planner.Now()
	t := s.Timeline()
	if !a.isScheduleActive(s, m, now) {
		s.MoveTimer(nextTimer(t, m, noFiring))
		return FiringStopped, nil
	}
	pattern, err := patternOf(dialectOf(a.target.Config), m)
	if err != nil { // an earlier leader knew a time zone that this node does not
		s.MoveTimer(nextTimer(t, m, now+firingRetryDelay))
		a.recordSkippedFirings(s, m.Seq, 1, err.Description)
		return FiringRejected, err
	}
	times := timetableOf(t, pattern, m.Time)
	next := times.Next(due, now)
	if a.target.jobs != nil {
		a.recordMissedFirings(s, m.Seq, times.Missed(due, now))
		_ = a.FireLate(s, m, read) // so that an older firing is not overtaken; the queue repeats it after an error
	}
	if a.target.lowOnDisk() {
		s.MoveTimer(nextTimer(t, m, cmp.Or(next, now+firingRetryDelay)))
		a.recordSkippedFirings(s, m.Seq, 1, jsapi.ErrLowDiskSpace().Description)
		return FiringRejected, jsapi.ErrLowDiskSpace()
	}
	o := a.composeFiring(s, m, next, read)
	at := cmp.Or(pattern.At(), due-t.Ahead())
	o.stampFiring(at)
	isJobQueue := a.target.Config.IsJobQueue()
	if next == noFiring && isJobQueue {
		a.target.removeSchedule(s, m.Seq) // first, so that a full queue has room for the job
	}
	outcome, err := a.appendFiring(s, o)
	if outcome == FiringDuplicate {
		outcome = a.resolveDuplicateFiring(s, m.Seq, o.ack.Seq, at)
	} else if err != nil {
		a.recordSkippedFirings(s, m.Seq, 1, err.Description)
	}
	switch {
	case next != noFiring:
		s.MoveTimer(nextTimer(t, m, next))
		a.recordFiring(s, m.Seq, outcome, next)
	case isJobQueue: // the schedule was removed above
	case err != nil: // like JetStream, keep a schedule whose last firing failed
		s.MoveTimer(nextTimer(t, m, now+firingRetryDelay))
	default:
		a.target.removeSchedule(s, m.Seq)
	}
	return outcome, err
}

// isScheduleActive reports whether a stored schedule still fires. On a plain stream, a later message that a client
// published on its subject ends it, as in JetStream.
func (a *Appender) isScheduleActive(s *plan.Stream, m *record.Message, now int64) bool {
	cfg := a.target.Config
	expiry := correctedTTL(s.Timeline(), m).At
	expired := expiry != 0 && expiry <= now
	if cfg.Sealed || expired {
		return false
	}
	if cfg.IsJobQueue() || s.SubjectStat(m.Subject).Last == m.Seq {
		return true
	}
	last := lastMessage(s, m.Subject)
	if last == nil {
		return false
	}
	scheduler, _ := jsapi.HeaderGet(last.Header, jsapi.HdrScheduler)
	return len(scheduler) > 0 && !isSchedule(last) // the firing of another schedule does not end it
}

// composeFiring returns the message that the schedule m produces. next is the time of its following firing, or noFiring.
func (a *Appender) composeFiring(s *plan.Stream, m *record.Message, next int64, read func(*record.Message)) *Op {
	var h jsapi.PublishHeaders
	h.Parse(m.Header)
	header, payload := m.Header, m.Payload
	if len(h.ScheduleSource) > 0 {
		if source := lastMessage(s, string(h.ScheduleSource)); source != nil {
			read(source)
			header, payload = source.Header, source.Payload
			if a.target.Config.IsJobQueue() {
				header = jsapi.ReplaceHoldfastHeaders(header, m.Header)
			}
		}
	}
	following := jsapi.ScheduleNextPurge
	if next != noFiring {
		following = time.Unix(0, next-s.Timeline().Ahead()).In(zoneOf(&h)).Format(time.RFC3339Nano)
	}
	header = jsapi.BeginHeader(make([]byte, 0, len(header)+len(m.Subject)+64), jsapi.FiredHeader(header))
	header = jsapi.AppendHeader(header, jsapi.HdrScheduler, m.Subject)
	header = jsapi.AppendHeader(header, jsapi.HdrScheduleNext, following)
	if len(h.ScheduleTTL) > 0 {
		header = jsapi.AppendHeader(header, jsapi.HdrTTL, string(h.ScheduleTTL))
	}
	if len(h.ScheduleRollup) > 0 {
		header = jsapi.AppendHeader(header, jsapi.HdrRollup, jsapi.RollupSubject)
	}
	o := &Op{target: a.target, subject: string(h.ScheduleTarget), header: jsapi.EndHeader(header), payload: payload}
	if a.target.jobs != nil {
		o.header = a.target.jobs.FillOptions(o.subject, o.header)
	}
	o.parsed = new(jsapi.PublishHeaders)
	ttl, _ := jsapi.ParseTTL(h.ScheduleTTL) // checked before the schedule was stored
	o.raiseTTL(ttl)
	return o
}

// stampFiring gives the job of a schedule the wall time of its firing. That has whole milliseconds, so that every language
// derives the same idempotency key from it.
func (o *Op) stampFiring(at int64) {
	t := o.target
	if t.jobs == nil {
		return
	}
	text := time.Unix(0, at).UTC().Truncate(time.Millisecond).Format(time.RFC3339Nano)
	o.header = jsapi.HeaderSet(o.header, jsapi.HdrJobScheduledAt, text)
}

func zoneOf(h *jsapi.PublishHeaders) *time.Location {
	if zone, _ := schedule.Zone(h.ScheduleTimeZone); zone != nil {
		return zone
	}
	return time.UTC
}

// prepareFiring transforms the subject of a result of composeFiring, and checks its size.
func (o *Op) prepareFiring() *jsapi.Error {
	if o.target.transform != nil {
		if err := o.transformSubject(); err != nil {
			return err
		}
	}
	return o.checkSize()
}

// appendFiring stores the result of composeFiring, and sets its ack.Seq.
func (a *Appender) appendFiring(s *plan.Stream, o *Op) (Firing, *jsapi.Error) {
	if err := o.prepareFiring(); err != nil {
		return FiringRejected, err
	}
	last := s.State().LastSeq
	seq, err := a.Append(s, o.subject, o.header, o.payload)
	o.ack.Seq = seq
	switch {
	case err != nil:
		return FiringRejected, err
	case seq <= last: // Append has returned an earlier message
		return FiringDuplicate, nil
	}
	return FiringStored, nil
}
