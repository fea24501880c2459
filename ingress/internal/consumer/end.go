package consumer

import (
	"github.com/holdfast-mq/holdfast/ingress/deliver"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// leave ends the consumer with the term.
func (c *consumer) leave(e *Scheduler) {
	status := c.m.LeadershipChange
	if e.cfg.Closing() {
		status = c.m.Shutdown
	}
	for _, act := range status(nil) {
		if act.Kind == deliver.ActStatus {
			c.st.out.Send(act.To, act.Header, nil)
		}
	}
}

// deleted ends a consumer whose removal is final.
func (c *consumer) deleted(e *Scheduler) {
	if c.m == nil {
		return
	}
	c.gone = true
	c.after(e, c.m.Deleted(e.actions[:0]))
	e.Timers.Set(c, 0)
	if c.st.consumers[c.cfg.Name] == c {
		delete(c.st.consumers, c.cfg.Name)
	}
	for next := c.st.consumers[c.cfg.Name]; next != nil; next = next.before {
		if next.before == c {
			next.before = nil // it must not return if the next one's creation is undone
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
	c.st.match.remove(c)
	c.st.byName = nil
	if c.st.byID[c.id] == c {
		delete(c.st.byID, c.id)
	}
}

// End ends all consumers, including those that are being replaced.
func (st *Set) End() {
	st.match = matcher{} // removing them one by one would take quadratic time
	for _, c := range st.consumers {
		for c != nil {
			before := c.before
			c.deleted(st.e)
			c = before
		}
	}
}

// Leave ends the consumers with the term, and sends a status to their waiting pulls.
func (st *Set) Leave() {
	st.each(func(c *consumer) { c.leave(st.e) })
}

// TakePulls ends the consumers with the term without notifying their workers. It calls waiting for each open request,
// and ended for each inbox that is owed a status, which includes requests whose deliveries were never sent.
func (st *Set) TakePulls(waiting func(reply string, left jsapi.NextRequest), ended func(reply string)) {
	st.each(func(c *consumer) {
		c.m.EachWaiting(waiting)
		for _, act := range c.m.LeadershipChange(nil) {
			ended(act.To)
		}
	})
}
