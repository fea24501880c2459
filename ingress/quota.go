package ingress

import (
	"github.com/holdfast-mq/holdfast/ingress/internal/quota"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// Quotas are the JetStream limits of the accounts and of the server. Note that a byte limit of 0 allows nothing.
type Quotas = quota.Limits

// SetQuotas replaces Config.Quotas. Streams, consumers and messages that exceed the new limits are kept.
func (s *Server) SetQuotas(q *Quotas) { s.quota.SetLimits(q) }

// meter reports the planned size of a stream to the ledger, for changes other than publishes.
func (st *stream) meter(s *plan.Stream) {
	m := st.e.srv.quota.Meter(&st.Row)
	switch {
	case !m.On():
	case st.Gone || s == nil:
		m.Set(0)
	default:
		m.Set(s.State().Bytes)
	}
}
