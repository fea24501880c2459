package leader

import (
	"cmp"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Stream is the state of a led stream that its consumers and background tasks read.
type Stream struct {
	Group *Group
	Row   record.StreamRow
	Gone  bool
	// Target holds the planned configuration that publishes are checked against. It is nil unless the stream is loaded.
	Target  *publish.Target
	Created time.Time
	// FirstID is a copy of plan.StreamDescription.FirstID.
	FirstID record.StreamID
	// ChangedAt is the number of the last envelope that changes the description of the stream or of a consumer.
	ChangedAt uint64
	// ExpireJob is set for a loaded job queue. It removes a planned message whose time has passed, and returns the bytes
	// that it has stored in its place.
	ExpireJob func(seq uint64) (stored uint64)

	// Paused is set while the stream is about to move. It then delivers nothing and starts no background work.
	Paused bool
	// Detached is set, beside Paused and Gone, once its rows belong to another Stream or another group.
	Detached bool
	// ServedSince is when a move brought the stream here or gave it back, in cluster time, or 0.
	ServedSince int64
	// SkippedFirings counts the committed firings of schedules that had no effect.
	SkippedFirings uint64

	postponed  []plan.Op // see Postpone
	background int       // open operations; see SubmitBackground
}

// LastingID returns the ID by which the rows of other streams name this one. Unlike Row.ID, it survives a restore.
func (st *Stream) LastingID() record.StreamID { return cmp.Or(st.FirstID, st.Row.ID) }

// Config returns the configuration as planned.
func (st *Stream) Config() *jsapi.StreamConfig { return st.Target.Config }

// Plan returns the plan of the stream; nil only if the group does not hold it.
func (st *Stream) Plan() *plan.Stream {
	if st.Detached {
		return nil
	}
	s, err := st.Group.Planner.Open(st.Row.ID)
	if err != nil {
		return nil
	}
	return s
}

// DependsOn returns the number of the envelope that must be applied before a reply about this stream or its consumers.
func (st *Stream) DependsOn() uint64 {
	if s := st.Plan(); s != nil {
		return max(s.Rests(), st.ChangedAt)
	}
	return st.ChangedAt
}

// Changed records that the open envelope changes a description, and returns that envelope's number.
func (st *Stream) Changed(p *plan.Planner) uint64 {
	st.ChangedAt = p.OpenEnvelope()
	return st.ChangedAt
}

// Submit plans an operation behind those that the stream's clients have sent.
func (st *Stream) Submit(op plan.Op) {
	op.Base().Lane = st.Row.ID
	st.Group.Submit(op)
}

// SubmitCall plans the operation of an API call. It counts in the group's budget until it is done, which bounds the calls
// that wait for a commit.
func (st *Stream) SubmitCall(op plan.Op, ac *api.Call) {
	b := op.Base()
	b.Lane, b.Size = st.Row.ID, len(ac.Body)+plan.EventOverhead
	if !st.Group.Planner.AdmitOp(b, apiClient) {
		ac.Error(jsapi.NewError(jsapi.CodeStreamTooManyRequests))
		return
	}
	ac.Fence = nil // the reply depends only on applied state, so it needs no lease
	st.Submit(op)
}

// apiClient stands for the reply subject of every API call in Planner.AdmitOp.
const apiClient = jsapi.DefaultPrefix
