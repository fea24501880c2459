package consumer

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// ExtendWindows applies extendWindow to the consumers of the stream; see Scheduler.Crashed.
func (st *Set) ExtendWindows() {
	for _, c := range st.consumers {
		c.extendWindow(st.scheduler)
	}
}

// extendWindow keeps busy workers running after a leader crash. Acks sent while the group had no leader are lost, and
// their messages would fill max_ack_pending until the ack wait is over. So the messages inherited from the crashed
// leader do not count for that long. A limit below the default was chosen to bound concurrency and stays strict.
func (c *consumer) extendWindow(e *Scheduler) {
	if e.Crashed {
		c.raiseWindow(e, c.inherited, c.cfg.AckWait-time.Since(e.Began))
	}
}

// ExtendWindowsAfterOutage does the same for the messages that await an ack now, after an uplink was lost. It
// also prolongs their ack waits.
func (st *Set) ExtendWindowsAfterOutage() {
	st.scheduler.Outages.Reattached()
	for _, c := range st.consumers {
		if c.machine == nil || c.gone {
			continue
		}
		unacked := c.machine.Info(st.scheduler.Term.Now()).NumAckPending
		if c.jobs != nil {
			unacked = c.jobs.Running()
		}
		c.raiseWindow(st.scheduler, unacked, c.cfg.AckWait)
	}
}

// raiseWindow raises max_ack_pending by a number of messages, for the duration left.
func (c *consumer) raiseWindow(e *Scheduler, messages int, left time.Duration) {
	if messages == 0 || c.gone || c.cfg.MaxAckPending < jsapi.DefaultMaxAckPending || left <= 0 {
		return
	}
	resize := func(extra int) {
		c.extraWindow = extra
		if !c.gone && !c.set.Gone {
			c.useConfig(e.Planner, c.cfg)
		}
	}
	resize(messages)
	e.Later(left, func() {
		if c.extraWindow == messages { // otherwise a later outage has replaced this extension
			resize(0)
		}
	})
}

// moveGrace is how long after a move the acks and progress reports that it held up may take to arrive.
const moveGrace = int64(5 * time.Second)

// Grace implements deliver.Outages.
func (st *Set) Grace(due, heard, wait int64) (until, began int64) {
	until, began = st.scheduler.Outages.Grace(st.Row.Account, st.scheduler.Term.Now(), due, heard, wait)
	if moved := st.ServedSince + min(wait, moveGrace); heard < st.ServedSince && until < moved {
		return moved, max(began, st.ServedSince)
	}
	return until, began
}
