package deliver

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// takeBack undoes the count of a delivery that reached no client, and marks the message for redelivery at due. The
// caller schedules or requeues the slot.
func (c *Consumer) takeBack(s *slot, due int64) {
	if s.deliveries == 2 {
		c.pending.redelivered--
	}
	s.deliveries--
	s.kind, s.due = record.PendingNak, due
	c.markSlotDirty(s)
}

// After a failed send, the pause before the next try equals the time for which sends have been failing, within these
// bounds. It grows because the link may be down for a long time.
const (
	unsentPauseMin = int64(100 * time.Millisecond)
	unsentPauseMax = int64(5 * time.Second)
)

// sendBackoff holds the times of the first and the latest of a series of failed sends.
type sendBackoff struct{ begin, last int64 }

// nextPause notes one more failure and returns how long to wait for the next try.
func (o *sendBackoff) nextPause(now int64) int64 {
	if now > jsapi.After(o.last, 2*unsentPauseMax) { // sends have succeeded since, so a new series begins
		o.begin = now
	}
	o.last = now
	return min(max(now-o.begin, unsentPauseMin), unsentPauseMax)
}

// Unsent reports that an ActDeliver was not sent. With max_deliver, the delivery is taken back, because otherwise a
// message that no client ever received could become exhausted. Without max_deliver, the message is simply redelivered
// after its ack wait.
func (c *Consumer) Unsent(a *Action, now int64) {
	if c.closed || c.cfg.MaxDeliver < 1 {
		return
	}
	i, s := c.findPending(a.Seq)
	if s == nil || s.lastConsumerSeq != a.ConsumerSeq || s.kind != record.PendingAck {
		return
	}
	c.takeBack(s, jsapi.After(now, c.sendBackoff.nextPause(now)))
	c.pending.schedule(i)
	c.refundRequest(a.To)
}

// Awaits reports whether a delivery is the last one of its message, and has had no ack or nak.
func (c *Consumer) Awaits(seq, consumerSeq uint64) bool {
	_, s := c.findPending(seq)
	return s != nil && s.lastConsumerSeq == consumerSeq && s.kind == record.PendingAck
}

// Unreceived takes back a delivery that is known to have reached no client. Its message is delivered again at once,
// with the same count.
func (c *Consumer) Unreceived(seq, consumerSeq uint64, now int64) {
	if !c.Awaits(seq, consumerSeq) {
		return
	}
	i, s := c.findPending(seq)
	c.takeBack(s, now)
	c.pending.requeue(i)
	c.markReady()
}

// refundRequest reverses the charge for a delivery that was not sent, if the request with that reply subject still
// waits.
func (c *Consumer) refundRequest(to string) {
	if c.requests == nil {
		return
	}
	for i := range c.requests.count {
		if r := c.requests.at(i); r.reply == to {
			r.batchLeft++
			r.served--
			c.ready = true
			return
		}
	}
}
