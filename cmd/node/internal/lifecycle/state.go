package lifecycle

import (
	"sync/atomic"
	"time"
)

// State is the phase of this process, and what the other nodes have reported of theirs. It exists before the Raft host,
// which reports failures to it and asks it about restarts.
type State struct {
	started time.Time
	// joining says why the node is not ready yet. It is nil before the first check, and "" for good after the last.
	joining  atomic.Pointer[string]
	stopping atomic.Bool
	// fatal is set when the node cannot continue. It may be a duplicate, which must not move the real node's vote.
	fatal    atomic.Bool
	errs     chan error
	restarts restarts
}

// NewState returns the state of a node that is starting.
func NewState() *State { return &State{started: time.Now(), errs: make(chan error, 1)} }

// Started returns when the node began to start.
func (s *State) Started() time.Time { return s.started }

// BeginStop marks the node as stopping.
func (s *State) BeginStop() { s.stopping.Store(true) }

// Stopping reports whether BeginStop was called.
func (s *State) Stopping() bool { return s.stopping.Load() }

// Failed receives the first error given to Fail.
func (s *State) Failed() <-chan error { return s.errs }

// Fail reports that the node cannot continue.
func (s *State) Fail(err error) {
	s.fatal.Store(true)
	select {
	case s.errs <- err:
	default:
	}
}

// Transition says why a node that is joining or stopping is not ready; "" if it is doing neither.
func (s *State) Transition() string {
	switch why := s.joining.Load(); {
	case s.stopping.Load():
		return "the node is stopping"
	case why == nil:
		return "the node is starting"
	default:
		return *why
	}
}

// Restarting reports whether a failure to reach a node is explained by a start or a graceful shutdown.
func (s *State) Restarting(id string) bool {
	return s.stopping.Load() || s.restarts.expected(id, s.started, time.Now())
}

func (s *State) phase() string {
	switch {
	case s.stopping.Load():
		return phaseStopping
	case s.Transition() == "":
		return phaseRunning
	}
	return phaseStarting
}
