package deliver

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// EachWaiting calls f with the reply subject and the unserved remainder of every waiting pull request.
func (c *Consumer) EachWaiting(f func(reply string, left jsapi.NextRequest)) {
	if c.requests == nil {
		return
	}
	for i := range c.requests.count {
		r := c.requests.at(i)
		f(r.reply, jsapi.NextRequest{
			Batch: r.batchLeft, MaxBytes: r.bytesLeft, Heartbeat: time.Duration(r.heartbeat),
			Coalesce: r.coalesce, Worker: r.worker, MaxAttempts: r.maxAttempts, Workflows: r.workflows,
		})
	}
}

// DropRequests silently ends the waiting pull requests with a reply subject. Deliveries to it that wait for their record
// are taken back instead of being sent.
func (c *Consumer) DropRequests(reply string) {
	if c.requests != nil {
		c.requests.retain(func(r *request) bool { return r.reply != reply })
	}
	if c.jobs != nil {
		for i := range c.jobs.outbox {
			c.jobs.outbox[i].cancelIfTo(reply)
		}
	}
	if c.changes != nil {
		for i := range c.changes.outbox {
			c.changes.outbox[i].cancelIfTo(reply)
		}
	}
}

func (d *delivery) cancelIfTo(reply string) {
	d.cancelled = d.cancelled || d.to == reply
}
