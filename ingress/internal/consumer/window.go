package consumer

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// ExtendWindows applies extendWindow to the consumers of the stream; see Scheduler.Crashed.
func (st *Set) ExtendWindows() {
	for _, c := range st.consumers {
		c.extendWindow(st.e)
	}
}

// extendWindow keeps busy workers running after a leader crash. Acks sent while the group had no leader are lost, and
// their messages would fill max_ack_pending until the ack wait is over. So the messages inherited from the crashed
// leader do not count for that long. A limit below the default was chosen to bound concurrency and stays strict.
func (c *consumer) extendWindow(e *Scheduler) {
	left := c.cfg.AckWait - time.Since(e.Began)
	if !e.Crashed || c.inherited == 0 || c.gone || c.cfg.MaxAckPending < jsapi.DefaultMaxAckPending || left <= 0 {
		return
	}
	resize := func(extra int) {
		c.extraWindow = extra
		if !c.gone && !c.st.Gone {
			c.use(e.Planner, c.cfg)
		}
	}
	resize(c.inherited)
	e.Later(left, func() { resize(0) })
}
