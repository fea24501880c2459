package lifecycle

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/replication"
)

// State is the phase of this process, and what the other nodes have reported of theirs. It exists before the Raft host,
// which reports failures to it and asks it about restarts.
type State struct {
	started time.Time
	// joining is the reason why the node is not ready yet. It is nil before the first check, and stays "" after the
	// last.
	joining  atomic.Pointer[string]
	stopping atomic.Bool
	// staying is the reason why a stopping node has not exited yet, if it waits for copies.
	staying atomic.Pointer[string]
	// fatal is set when the node cannot continue. It may be a duplicate, which must not move the real node's vote.
	fatal    atomic.Pointer[error]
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
	s.fatal.CompareAndSwap(nil, &err)
	select {
	case s.errs <- err:
	default:
	}
}

// Failure returns the first error that was passed to Fail, or nil.
func (s *State) Failure() error {
	if err := s.fatal.Load(); err != nil {
		return *err
	}
	return nil
}

// Transition returns why a node that is starting or stopping is not ready, or "".
func (s *State) Transition() string {
	switch why, staying := s.joining.Load(), s.staying.Load(); {
	case staying != nil:
		return "the node is stopping, but " + *staying
	case s.stopping.Load():
		return "the node is stopping"
	case why == nil:
		return "the node is starting"
	default:
		return *why
	}
}

// delayReadiness records the reason, if there is one, and reports whether there is. A check that passes leaves the
// previous reason in place, because later checks may still fail.
func (s *State) delayReadiness(why string) bool {
	if why != "" {
		s.joining.Store(&why)
	}
	return why != ""
}

// markReady follows the last check.
func (s *State) markReady() { s.joining.Store(new(string)) }

// Restarting reports whether a failure to reach a node is explained by a start or a graceful shutdown.
func (s *State) Restarting(id string) bool {
	return s.stopping.Load() || s.restarts.isAbsenceExpected(id, s.started, time.Now())
}

func (s *State) currentPhase() string {
	switch {
	case s.stopping.Load():
		return phaseStopping
	case s.Transition() == "":
		return phaseRunning
	}
	return phaseStarting
}

// Nodes notify each other when they begin a graceful shutdown and when they are ready again. Failures to reach a node
// in between are expected, and are not logged as warnings. Nothing but log levels depends on these notices.

// The phases of a process.
const (
	phaseStarting = "starting"
	phaseRunning  = "running"
	phaseStopping = "stopping"
)

const (
	// startGrace is how long after its own start a node expects that it, or another node, is not ready yet.
	startGrace = 30 * time.Second
	// restartGrace is how long a node may stay away after a graceful shutdown before that counts as a fault.
	restartGrace = 5 * time.Minute
	// returnGrace covers requests and gossip probes that were sent before a node was ready and fail afterwards.
	returnGrace = 3 * time.Second
	// phaseTimeout bounds the delivery of a notice.
	phaseTimeout = time.Second
)

// restarts records until when each node may be unreachable without that being a fault.
type restarts struct {
	sending sync.Mutex // orders this node's notices

	mu    sync.Mutex
	until map[string]time.Time // guarded by mu; nodes that have reported no phase are missing
}

// recordPhase notes the phase that a node has reported.
func (r *restarts) recordPhase(id, phase string, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.setDeadline(id, phase, now)
}

// recordFirst is recordPhase for a reply, which a later notice from the same node may have overtaken.
func (r *restarts) recordFirst(id, phase string, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, known := r.until[id]; !known {
		r.setDeadline(id, phase, now)
	}
}

func (r *restarts) setDeadline(id, phase string, now time.Time) {
	if r.until == nil {
		r.until = make(map[string]time.Time)
	}
	// Once startGrace is over, a missing entry means the same as an expired one.
	maps.DeleteFunc(r.until, func(_ string, until time.Time) bool { return now.Sub(until) > startGrace })
	switch phase {
	case phaseRunning:
		r.until[id] = now.Add(returnGrace)
	case phaseStopping:
		r.until[id] = now.Add(restartGrace)
	}
}

// isAbsenceExpected reports whether a node may be unreachable at the time now, for a process that began at the time started.
func (r *restarts) isAbsenceExpected(id string, started, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	until, known := r.until[id]
	if !known {
		until = started.Add(startGrace)
	}
	return now.Before(until)
}

func (m *Member) onPhase(_ context.Context, from string, _ uint32, phase []byte) ([]byte, error) {
	m.state.restarts.recordPhase(from, string(phase), time.Now())
	return []byte(m.state.currentPhase()), nil
}

// AnnouncePhase sends this node's phase to the other nodes, and records theirs. A node that has failed, or that
// stops before it was ready, sends nothing: otherwise a crash loop would keep the others from warning.
func (m *Member) AnnouncePhase(ctx context.Context) {
	if joining := m.state.joining.Load(); joining == nil || *joining != "" || m.state.Failure() != nil || ctx.Err() != nil {
		return
	}
	r := &m.state.restarts
	r.sending.Lock()
	defer r.sending.Unlock()
	ctx, cancel := context.WithTimeout(ctx, phaseTimeout)
	defer cancel()
	phase, ids := m.state.currentPhase(), m.view.Configured()
	r.recordPhase(m.cfg.NodeID, phase, time.Now())
	delete(ids, m.cfg.NodeID)
	var calls sync.WaitGroup
	for id := range ids {
		calls.Go(func() {
			reply, _ := m.host.Transport().Call(ctx, id, replication.Metadata, cluster.CallPhase, []byte(phase))
			r.recordFirst(id, string(reply), time.Now())
		})
	}
	calls.Wait()
}
