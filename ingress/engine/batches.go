package engine

import (
	"github.com/holdfast-mq/holdfast/ingress/stream/handover"
	"github.com/holdfast-mq/holdfast/ingress/stream/staging"
)

// openBatches returns the batch publishes of a stream that are in progress.
func (st *stream) openBatches() *staging.Stream {
	if st.batches == nil {
		st.batches = staging.New(staging.Env{
			Stream: &st.Stream, Totals: &st.e.mgr.batches, Unacked: &st.unacked,
			Reply: replier{st}.Reply, Advise: st.account.Advise,
		})
	}
	return st.batches
}

// resumeFastBatch takes over a fast batch of the previous leader, ahead of the publishes that are queued later. Any
// goroutine may call it.
func (st *stream) resumeFastBatch(state *handover.FastBatch) {
	st.e.Post(func() {
		if !st.Gone {
			st.openBatches().Resume(state)
		}
	})
}
