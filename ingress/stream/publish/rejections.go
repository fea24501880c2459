package publish

import "github.com/holdfast-mq/holdfast/ingress/jsapi"

// countRejected counts publishes that ended with err, whether or not they get a reply. It ignores a nil err, and the error
// of a publish that has timed out and may be stored.
func (t *Target) countRejected(count int, subject string, err *jsapi.Error) {
	if err != nil && t.jobs != nil && err.Description != TextUnknown {
		t.jobs.CountRejected(count, subject, err)
	}
}

// countRejected counts the jobs of the message that were rejected. A malformed message counts as one.
func (c *Coalesced) countRejected() {
	m := c.message
	if m.err != nil {
		m.target.countRejected(max(c.count, 1), m.subject, m.err)
		return
	}
	for i := range c.outcomes {
		m.target.countRejected(1, m.subject, c.outcomes[i].Err)
	}
}
