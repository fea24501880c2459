package ingress

import (
	"github.com/holdfast-mq/holdfast/ingress/deliver"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// leave ends the consumer with the term.
func (c *consumer) leave(e *engine) {
	status := c.m.LeadershipChange
	if e.srv.closing.Load() {
		status = c.m.Shutdown
	}
	for _, act := range status(nil) {
		if act.Kind == deliver.ActStatus {
			c.st.acct.send(act.To, act.Header, nil)
		}
	}
}

// deleted ends the consumer for good.
func (c *consumer) deleted(e *engine) {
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
			next.before = nil // it does not come back if the next one is forgotten
		}
	}
	c.st.match.remove(c)
}

// end ends all consumers, those too whose place others are to take.
func (st *stream) end() {
	for _, c := range st.consumers {
		for c != nil {
			before := c.before
			c.deleted(st.e)
			c = before
		}
	}
}

// turnAway tells a pull request that came after the end of the term that it has ended.
func (st *stream) turnAway(m *Msg) {
	st.acct.send(m.Reply, jsapi.AppendStatus(nil, jsapi.StatusLeadershipChange), nil)
}
