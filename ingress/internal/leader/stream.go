package leader

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/publish"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Stream is the state of a led stream that its consumers and background tasks read.
type Stream struct {
	Group *Group
	Row   record.StreamRow
	Gone  bool
	// Target is what publishes are checked against, as planned. It is set when the stream is loaded.
	Target  publish.Target
	Created time.Time
	// ChangedAt is the tick of the last planned change of a description of the stream or a consumer.
	ChangedAt uint64
}

// Config returns the configuration as planned.
func (st *Stream) Config() *jsapi.StreamConfig { return st.Target.Config }

// Plan returns the plan of the stream; nil only if the group does not hold it.
func (st *Stream) Plan() *plan.Stream {
	s, err := st.Group.Planner.Open(st.Row.ID)
	if err != nil {
		return nil
	}
	return s
}

// DependsOn returns the envelope that must be applied before replying about this stream or its consumers.
func (st *Stream) DependsOn() uint64 {
	if s := st.Plan(); s != nil {
		return max(s.Rests(), st.ChangedAt)
	}
	return st.ChangedAt
}

// Changed notes that the forming envelope changes a description, and returns its tick.
func (st *Stream) Changed(p *plan.Planner) uint64 {
	st.ChangedAt = p.Tick()
	return st.ChangedAt
}
