package engine

import (
	"encoding/json"

	"github.com/holdfast-mq/holdfast/ingress/accounts/trail"
)

// trailTarget describes a loaded stream or, given a name, one of its consumers. It returns nil for a consumer that does not
// exist, or that is temporary: clients delete those all the time.
func trailTarget(st *stream, consumer string) *trail.Target {
	var config any = st.Config()
	if consumer != "" {
		c := st.consumers.ConfigOf(consumer)
		if c == nil || (c.Durable == "" && st.queue == nil) {
			return nil
		}
		config = c
	}
	encoded, _ := json.Marshal(config) // it was decoded from JSON
	target := &trail.Target{Config: encoded, Before: st.e.Term.ArchiveTime()}
	if planned := st.Plan(); planned != nil {
		target.Messages = planned.State().Messages
	}
	return target
}
