package deliver

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// EachWaiting calls f with the reply subject of every waiting pull request and what is left of it at now.
func (c *Consumer) EachWaiting(now int64, f func(reply string, left jsapi.NextRequest)) {
	if c.reqs == nil {
		return
	}
	for i := range c.reqs.n {
		r := c.reqs.at(i)
		left := jsapi.NextRequest{
			Batch: r.batch, MaxBytes: r.bytes, Heartbeat: time.Duration(r.heartbeat), NoWait: r.noWait,
		}
		if r.expires != Never {
			left.Expires = time.Duration(max(r.expires-now, 1))
		}
		f(r.reply, left)
	}
}
