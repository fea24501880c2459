package publish

import (
	"strconv"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/schedule"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// TimerTTL is the kind of the timer that removes a message when its Nats-TTL has passed. It is stored.
const TimerTTL uint8 = 1

// TimerRule returns the function that gives each stored message its timer, for plan.Stream.SetTimerRule. It returns nil
// if the configuration needs no timers. Schedules follow the corrections of the stream's clock. A correction can change the
// result for a schedule, whose old timer is then dropped when it falls due.
func (t *Target) TimerRule(s *plan.Stream) func(*record.Message) record.Timer {
	cfg := t.Config
	switch {
	case cfg.AllowSchedules:
		dialect := dialectOf(cfg)
		return func(m *record.Message) record.Timer { return firstTimer(s.Timeline(), dialect, m) }
	case cfg.IsJobQueue():
		hasTTLs := cfg.AllowMsgTTL
		return func(m *record.Message) record.Timer {
			switch {
			case schedule.IsNamed(m.Subject):
				return firstTimer(s.Timeline(), schedule.Jobs, m)
			case hasTTLs:
				return ttlTimer(m)
			}
			return record.Timer{}
		}
	case cfg.AllowMsgTTL:
		return ttlTimer
	}
	return nil
}

func ttlTimer(m *record.Message) record.Timer {
	if ttl := ttlOf(m); ttl > 0 {
		return record.Timer{At: jsapi.After(m.Time, int64(ttl)), Seq: m.Seq, Kind: TimerTTL}
	}
	return record.Timer{}
}

// NeverExpires reports whether a stored message is exempt from max_age.
func NeverExpires(m *record.Message) bool { return ttlOf(m) == jsapi.TTLNever }

// HasExemptMessages reports whether the stream may store messages that max_age does not remove.
func (t *Target) HasExemptMessages() bool {
	return t.Config.AllowMsgTTL || t.jobs != nil
}

// Exempt reports whether max_age leaves a stored message alone: its TTL is "never", or it is a job queue's schedule.
func (t *Target) Exempt(m *record.Message) bool {
	return NeverExpires(m) || (t.jobs != nil && isSchedule(m))
}

func ttlOf(m *record.Message) time.Duration {
	v, _ := jsapi.HeaderGet(m.Header, jsapi.HdrTTL)
	ttl, _ := jsapi.ParseTTL(v) // checked before the message was stored
	return ttl
}

// raiseTTL raises a message's TTL to that of delete markers, as JetStream does. Otherwise the message could expire while an
// older marker of its subject still exists, and leave no marker of its own.
func (o *Op) raiseTTL(ttl time.Duration) {
	cfg := o.target.Config
	if least := cfg.DeleteMarkerTTL.Truncate(time.Second); ttl > 0 && ttl < least && cfg.MaxMsgsPer != 1 {
		seconds := strconv.FormatInt(int64(least/time.Second), 10)
		header := jsapi.BeginHeader(nil, jsapi.HeaderRemove(o.header, jsapi.HdrTTL))
		o.header = jsapi.EndHeader(jsapi.AppendHeader(header, jsapi.HdrTTL, seconds))
		o.parsed.TTL = []byte(seconds)
	}
}
