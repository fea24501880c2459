package deliver

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// minDelay is the shortest wait of a throttled consumer. A replay ignores shorter gaps between messages.
const minDelay = int64(time.Millisecond)

// throttle delays deliveries for a rate limit or a replay at the original pace.
type throttle struct {
	// tokens is how many bytes the rate limit allowed at filledAt. A message larger than the burst makes it negative.
	tokens   float64
	filledAt int64
	// replaying is set until the consumer has caught up with the stream. lastStoredAt and lastSentAt are when the
	// latest message that was delivered for the first time was stored and sent. They are 0 before the first delivery.
	replaying                bool
	lastStoredAt, lastSentAt int64
}

// configureThrottle creates the throttle when it is first needed.
func (c *Consumer) configureThrottle(now int64) {
	if c.throttle == nil && (c.cfg.RateLimit > 0 || c.cfg.ReplayOriginal) {
		replaying := c.cfg.ReplayOriginal && c.state.Next <= c.source.Last()
		c.throttle = &throttle{tokens: float64(c.cfg.RateBurst), filledAt: now, replaying: replaying}
	}
}

// throttleDelivery reports whether a delivery has to wait, and then sets the time of the next try.
func (c *Consumer) throttleDelivery(d *delivery, now int64) bool {
	t := c.throttle
	if t == nil {
		return false
	}
	due := now
	if gap := d.msg.Time - t.lastStoredAt; t.replaying && t.lastSentAt != 0 && d.deliveries == 1 && gap > minDelay {
		due = jsapi.After(t.lastSentAt, gap)
	}
	if c.cfg.RateLimit > 0 {
		perNano, burst := float64(c.cfg.RateLimit)/8/float64(time.Second), float64(c.cfg.RateBurst)
		refill := float64(max(now-t.filledAt, 0)) * perNano
		t.tokens = min(t.tokens+refill, burst)
		t.filledAt = max(now, t.filledAt)
		if missing := min(float64(c.deliverySize(d)), burst) - t.tokens; missing > 0 {
			due = max(due, now+max(int64(min(missing/perNano, float64(time.Hour))), minDelay))
		}
	}
	if due <= now {
		return false
	}
	c.retryDue = due
	return true
}

// chargeThrottle counts a delivery against the rate limit, and notes its times for the replay.
func (c *Consumer) chargeThrottle(d *delivery, now int64) {
	t := c.throttle
	if t == nil {
		return
	}
	if c.cfg.RateLimit > 0 {
		t.tokens -= float64(c.deliverySize(d))
	}
	if d.deliveries == 1 {
		t.replaying = t.replaying && d.pending > 0
		t.lastStoredAt, t.lastSentAt = d.msg.Time, now
	}
}
