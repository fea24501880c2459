package consumer

import (
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// recount counts the messages that the consumer has yet to deliver. A long count runs on another goroutine; the consumer's
// deliveries and infos wait for it.
func (c *consumer) recount(e *Scheduler) {
	s := c.set.Plan()
	if s == nil || c.set.isJobQueue() {
		return
	}
	c.counts++
	run, filters := c.counts, c.cfg.Filters()
	var next, skipTo, n uint64
	s.Read(&plan.Read{
		Prepare: func() bool {
			if run != c.counts || c.set.consumers[c.cfg.Name] == nil {
				return false
			}
			c.set.NotifyStored(s)
			cur := c.machine.Info(e.Clock.Now()).State
			next, skipTo = cur.Next, cur.SkipTo
			c.machine.BeginCount()
			return true
		},
		Run: func(s *plan.Stream) {
			n = s.AppliedCountLasts(next, skipTo, filters) + s.AppliedCount(max(next, skipTo+1), filters)
		},
		Done: func(err error) {
			if err == nil && run == c.counts {
				c.machine.EndCount(n)
				c.enqueue(e)
			}
		},
	})
}

// isWaiting reports whether the consumer waits for a read on another goroutine, for its reset or for the planner,
// before it can deliver.
func (c *consumer) isWaiting() bool {
	dispatching := c.jobs != nil && c.jobs.Dispatching()
	return c.machine.Counting() || c.finder.Waiting() || c.reset != nil || dispatching
}

// whenCounted calls reply once the infos of the consumers are exact, which is at once unless a long read is running.
func (st *Set) whenCounted(ac *api.Call, consumers []*consumer, reply func()) {
	if st.isJobQueue() && len(consumers) > 0 {
		all := make([]Jobs, len(consumers))
		for i, c := range consumers {
			all[i] = c.jobs
		}
		all[0].WhenCounted(ac, all, reply)
		return
	}
	s := st.Plan()
	counting := func(c *consumer) bool {
		c.syncMachine(st.scheduler)
		return !c.gone && (c.machine.Counting() || c.purges > 0)
	}
	if s == nil || !slices.ContainsFunc(consumers, counting) {
		reply()
		return
	}
	ac.AfterReads(s, func() { st.whenCounted(ac, consumers, reply) })
}
