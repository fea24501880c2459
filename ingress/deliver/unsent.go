package deliver

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// takeBack records that a delivery that was recorded was not sent.
func (c *Consumer) takeBack(s *slot, due int64) {
	if s.deliveries == 2 {
		c.pending.redelivered--
	}
	s.deliveries--
	s.kind, s.due = record.PendingNak, due
	c.markSlotDirty(s)
}

// A message that could not be sent waits as long as that has been so, within these bounds: the link may be down for long.
const (
	unsentPauseMin = int64(100 * time.Millisecond)
	unsentPauseMax = int64(5 * time.Second)
)

// sendBackoff is a time in which nothing can be sent.
type sendBackoff struct{ begin, last int64 }

// nextPause notes one more failure and returns how long to wait for the next try.
func (o *sendBackoff) nextPause(now int64) int64 {
	if now > jsapi.After(o.last, 2*unsentPauseMax) { // something was sent since
		o.begin = now
	}
	o.last = now
	return min(max(now-o.begin, unsentPauseMin), unsentPauseMax)
}

// Unsent tells that nothing was sent for an ActDeliver. Where deliveries are counted
// against max_deliver it is recorded back: a message could be given up that nobody ever
// got. Any other comes again by itself.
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

// Unreceived takes back a delivery that is known to have reached nobody. Its message is delivered again at once, with
// the same count.
func (c *Consumer) Unreceived(seq, consumerSeq uint64, now int64) {
	if !c.Awaits(seq, consumerSeq) {
		return
	}
	i, s := c.findPending(seq)
	c.takeBack(s, now)
	c.pending.requeue(i)
	c.markReady()
}

// refundRequest gives a request back the message that it did not get after all, if it still waits.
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
