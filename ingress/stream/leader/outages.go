package leader

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// minStall is the shortest pause of the commits or of the engine that counts as an outage.
const minStall = int64(500 * time.Millisecond)

// Outages records when workers could not reach the leader of a group, so that this time is not charged to them. There
// are two kinds. While no leader serves, acks and progress reports are lost. During a stall they are only late.
type Outages struct {
	// Detached reports whether the uplink of an account is down.
	Detached func(account string) bool

	began      int64 // of the latest outage
	ongoing    bool
	lostUntil  int64 // the last time at which requests may have been lost
	stallEnd   int64 // of the latest stall
	stallTime  int64 // its length
	last       Health
	progressAt int64 // since when the commits have made no progress
}

// Health is the state of an engine at the start of a turn.
type Health struct {
	Now int64
	// Serving is set if the engine has its subscriptions and a valid lease, and takes requests.
	Serving bool
	// Committing is set while changes wait for their commit. Applied is the last envelope applied.
	Committing bool
	Applied    uint64
	// NextTimer is when the engine had to wake up, or 0.
	NextTimer int64
}

// Observe is called in every turn, before the timers run. A term begins with an outage.
func (o *Outages) Observe(h Health) {
	last := o.last
	o.last = h
	switch {
	case !h.Committing:
		o.progressAt = h.Now
	case h.Applied != last.Applied:
		o.progressAt = last.Now
	}
	since := o.progressAt
	if h.NextTimer != 0 { // if it is late, the process or the engine was paused
		since = min(since, max(h.NextTimer, last.Now))
	}
	switch {
	case !h.Serving || last.Now == 0:
		o.begin(h.Now)
		o.lostUntil = h.Now
	case h.Now-since >= minStall:
		o.stalled(since, h.Now)
	default:
		o.ongoing = false
	}
}

func (o *Outages) stalled(from, to int64) {
	o.begin(from)
	o.stallEnd, o.stallTime = to, to-from
}

func (o *Outages) begin(at int64) {
	if !o.ongoing {
		o.ongoing, o.began = true, at
	}
}

// Serving reports whether the engine served at the last observation. Until it does, it must keep observing.
func (o *Outages) Serving() bool { return o.last.Serving }

// Reattached records that requests were lost until now, because an uplink was down.
func (o *Outages) Reattached() {
	o.begin(o.last.Now)
	o.lostUntil = o.last.Now
}

// Grace returns the time until which an ack wait that expired at due continues, and the start of the latest outage.
// heard is the time of the worker's last report. It gets a whole wait after its reports may have been lost, and the length
// of a stall otherwise. The result is due if no outage has affected it.
func (o *Outages) Grace(account string, now, due, heard, wait int64) (until, began int64) {
	if now-o.last.Now >= minStall { // within this turn
		o.stalled(o.last.Now, now)
	}
	if o.Detached(account) {
		return jsapi.After(now, wait), now
	}
	until = due
	if heard < o.lostUntil {
		until = max(until, jsapi.After(o.lostUntil, wait))
	}
	if heard < o.stallEnd {
		until = max(until, min(jsapi.After(o.stallEnd, wait), max(due, o.stallEnd)+o.stallTime))
	}
	return until, o.began
}
