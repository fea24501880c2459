package deliver

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// EachWaiting calls f with the reply subject of every waiting pull request and what is left of it.
func (c *Consumer) EachWaiting(f func(reply string, left jsapi.NextRequest)) {
	if c.reqs == nil {
		return
	}
	for i := range c.reqs.n {
		r := c.reqs.at(i)
		f(r.reply, jsapi.NextRequest{
			Batch: r.batch, MaxBytes: r.bytes, Heartbeat: time.Duration(r.heartbeat), Coalesce: r.coalesce, Worker: r.worker,
			MaxAttempts: r.attempts,
			Workflows:   r.workflows,
		})
	}
}

// DropRequests silently ends the waiting pull requests with a reply subject. Deliveries to it that wait for their record
// are taken back instead of being sent.
func (c *Consumer) DropRequests(reply string) {
	if c.reqs != nil {
		c.reqs.keep(func(r *request) bool { return r.reply != reply })
	}
	if c.jobs != nil {
		for i := range c.jobs.outbox {
			c.jobs.outbox[i].voidIfTo(reply)
		}
	}
	if c.log != nil {
		for i := range c.log.outbox {
			c.log.outbox[i].voidIfTo(reply)
		}
	}
}

func (l *letter) voidIfTo(reply string) {
	l.void = l.void || l.to == reply
}
