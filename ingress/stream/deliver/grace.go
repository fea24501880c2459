package deliver

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Outages reports the periods in which clients could not reach the consumer.
type Outages interface {
	// Grace returns the extended deadline of an ack wait of length wait that expired at due, and whose client was last
	// heard from at heard. It also returns the start of the latest outage.
	Grace(due, heard, wait int64) (until, began int64)
}

// SetOutages makes ack waits outlast outages. Without it, they end on time.
func (c *Consumer) SetOutages(o Outages) { c.outages = o }

// A grace is an extension of an ack wait after an outage. Graces are not recorded. So that repeated outages cannot hold
// a message forever, one leader grants at most maxGraces, and none to an ack wait that is overdue by more than its own
// length plus maxOutage.
const (
	maxGraces = 8
	maxOutage = int64(10 * time.Minute)
)

// prolongAckWait extends an expired ack wait if an outage may have kept its client from replying, and reports whether
// it did.
func (c *Consumer) prolongAckWait(i int32, now int64) bool {
	s := c.pending.at(i)
	wait, graces := c.cfg.ackWaitAfter(s.deliveries), s.graces
	if c.outages == nil || s.kind != record.PendingAck || graces == maxGraces || now > jsapi.After(s.due+maxOutage, wait) {
		return false
	}
	until, _ := c.outages.Grace(s.due, s.due-wait, wait)
	if until <= now {
		return false
	}
	s.due = until
	c.pending.schedule(i)
	s.graces = graces + 1
	return true
}
