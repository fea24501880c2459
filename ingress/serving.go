package ingress

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/internal/scope"
)

// Serving reports whether this node leads the group and its hub has the subscriptions of the group's streams.
func (s *Server) Serving(group uint32) bool {
	e := s.engine(group)
	if e == nil {
		return false
	}
	select {
	case <-e.serving:
		return e.ctx.Err() == nil
	default:
		return false
	}
}

// flushRetry is the pause before a connection that was down is flushed again.
const flushRetry = 50 * time.Millisecond

// confirmSubscriptions closes e.serving once the hub has processed the subscriptions made so far. It returns false
// if the term ends first.
func (e *engine) confirmSubscriptions() bool {
	for _, a := range e.srv.accounts.All() {
		for a.Conn.Flush(e.ctx) != nil {
			if !scope.Sleep(e.ctx, flushRetry) {
				return false
			}
		}
	}
	close(e.serving)
	return true
}
