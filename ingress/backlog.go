package ingress

import (
	"context"
	"time"
)

const (
	// defaultWindow is how many bytes of deliveries leave between two flushes of the links, without Config.Backlog.
	defaultWindow = 4 << 20
	// flushFor bounds how long one account's link holds up the deliveries of the others.
	flushFor = time.Second
)

// flusher is a Link that can wait until the server has processed what was sent.
type flusher interface {
	Flush(ctx context.Context) error
}

// measureBacklog implements pace.Measure.
func (s *Server) measureBacklog(ctx context.Context) (window int, slow map[string][]string) {
	flush, cancel := context.WithTimeout(ctx, flushFor)
	defer cancel()
	for _, a := range s.accounts {
		if l, ok := a.link.(flusher); ok && a.delivered.Swap(false) {
			_ = l.Flush(flush) // a link that is down or full rejects deliveries itself
		}
	}
	if s.cfg.Backlog == nil {
		return defaultWindow, nil
	}
	return s.cfg.Backlog(ctx)
}

// DeliveryPauses counts how often the deliveries of a group waited for their receivers.
func (s *Server) DeliveryPauses() uint64 { return s.pacer.Pauses() }
