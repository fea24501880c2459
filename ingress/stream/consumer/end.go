package consumer

import (
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/stream/deliver"
)

// endWithTerm ends the consumer with the term.
func (c *consumer) endWithTerm(e *Scheduler) {
	status := c.machine.LeadershipChange
	if e.cfg.Closing() {
		status = c.machine.Shutdown
	}
	for _, act := range status(nil) {
		if act.Kind == deliver.ActStatus {
			c.set.out.Send(act.To, act.Header, nil)
		}
	}
}

// endDeleted ends a consumer whose removal is final.
func (c *consumer) endDeleted(e *Scheduler) {
	if c.machine == nil {
		return
	}
	c.gone = true
	c.afterCall(e, c.machine.Deleted(e.actions[:0]))
	e.Timers.Set(c, 0)
	if c.set.consumers[c.cfg.Name] == c {
		delete(c.set.consumers, c.cfg.Name)
	}
	for next := c.set.consumers[c.cfg.Name]; next != nil; next = next.predecessor {
		if next.predecessor == c {
			next.predecessor = nil // it must not return if the next one's creation is undone
		}
	}
	c.unlist()
}

// unlist takes a consumer that has ended out of the indexes of its set.
func (c *consumer) unlist() {
	if c.jobs != nil {
		c.jobs.Close()
	}
	c.unwatchSubscribers()
	c.set.match.remove(c)
	c.set.byName = nil
	if c.set.byID[c.id] == c {
		delete(c.set.byID, c.id)
	}
}

// End ends all consumers, including those that are being replaced.
func (st *Set) End() {
	st.match = matcher{} // removing them one by one would take quadratic time
	for _, c := range st.consumers {
		for c != nil {
			before := c.predecessor
			c.endDeleted(st.scheduler)
			c = before
		}
	}
}

// Leave ends the consumers with the term, and sends a status to their waiting pulls.
func (st *Set) Leave() {
	st.each(func(c *consumer) { c.endWithTerm(st.scheduler) })
}

// TakePulls ends the consumers with the term without notifying their workers. It calls waiting for each open request,
// and ended for each inbox that is owed a status, which includes requests whose deliveries were never sent.
func (st *Set) TakePulls(waiting func(reply string, left jsapi.NextRequest), ended func(reply string)) {
	st.each(func(c *consumer) {
		c.machine.EachWaiting(waiting)
		for _, act := range c.machine.LeadershipChange(nil) {
			ended(act.To)
		}
	})
}
