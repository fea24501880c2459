package main

import (
	"fmt"
	"math/rand/v2"
	"sync"

	"github.com/nats-io/nats.go/jetstream"
)

// shuffleGroup is how many deliveries --stuck collects before it acks them in random order.
const shuffleGroup = 100

// A shuffler acks the deliveries of one client out of order, and holds the first one back until ackRest.
type shuffler struct {
	t *tally

	mu      sync.Mutex // a handler may still run when its consumer has stopped
	stuck   jetstream.Msg
	waiting []jetstream.Msg
}

func (s *shuffler) add(m jetstream.Msg) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stuck == nil {
		s.stuck = m
		return
	}
	s.waiting = append(s.waiting, m)
	if len(s.waiting) == shuffleGroup {
		s.ackWaiting()
	}
}

func (s *shuffler) ackWaiting() {
	for _, i := range rand.Perm(len(s.waiting)) { //nolint:gosec // The order need not be secret.
		s.ack(s.waiting[i])
	}
	s.waiting = s.waiting[:0]
}

// ackRest acks the rest, and the first delivery last.
func (s *shuffler) ackRest() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ackWaiting()
	if s.stuck != nil {
		s.ack(s.stuck)
	}
}

func (s *shuffler) ack(m jetstream.Msg) {
	if err := m.Ack(); err != nil {
		s.t.recordFailure(fmt.Errorf("ack: %w", err))
	}
}
