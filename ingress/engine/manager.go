package engine

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/accounts"
	"github.com/holdfast-mq/holdfast/ingress/engine/directory"
	"github.com/holdfast-mq/holdfast/ingress/engine/metaapi"
	"github.com/holdfast-mq/holdfast/ingress/engine/move"
	"github.com/holdfast-mq/holdfast/ingress/engine/pullwatch"
	"github.com/holdfast-mq/holdfast/ingress/engine/request"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/plan/quota"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/ingress/ports/scope"
	"github.com/holdfast-mq/holdfast/ingress/stream/handover"
	"github.com/holdfast-mq/holdfast/ingress/stream/maintenance"
	"github.com/holdfast-mq/holdfast/ingress/stream/pace"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
	"github.com/holdfast-mq/holdfast/ingress/stream/republish"
	"github.com/holdfast-mq/holdfast/ingress/stream/staging"
	"github.com/holdfast-mq/holdfast/ingress/stream/streamcopy"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Parts are the other parts of the server that engines use. All must be set.
type Parts struct {
	Meta     ports.Meta
	Dir      *directory.Directory
	Quota    *quota.Ledger
	Accounts *accounts.Set
	Held     *request.Holder
	Clock    request.Clock
	Rules    *metaapi.Rules
	MetaAPI  *metaapi.Service
	Watcher  *pullwatch.Watcher
	Copies   *republish.Queue
	Pacer    *pace.Pacer
	Scope    *scope.Scope
	// OnLead is called when Manager.Engine returns a new engine, before that engine runs.
	OnLead func()
	// Dispatch routes an API request that the source of a move has passed on.
	Dispatch func(*request.Call)
}

// Manager runs the engines of the groups that this node leads, and keeps the state that outlives a term.
type Manager struct {
	Parts
	cfg *ports.Config

	limbo     *limbo
	counts    counters
	batches   staging.Totals
	closing   atomic.Bool
	unserved  sync.Map // *stream to a description; see UnservedSubjects
	claims    sync.Map // group to the term whose leader ends its own pulls; see Claim
	expected  handover.Expected
	releasing sync.WaitGroup // terms that ended in a transfer and still owe replies

	copySessions streamcopy.Limiter

	leaving    sync.Map     // directory.Key to a group; see Leaving
	departures atomic.Int32 // in progress

	mu struct {
		sync.RWMutex
		engines map[uint32]*Engine
	}
}

// LimboMax is how many publishes may wait for the reply "outcome unknown".
const LimboMax = 1 << 18

// NewManager returns a manager that leads no group. Its background task ends with parts.Scope.
func NewManager(cfg *ports.Config, parts Parts) *Manager {
	mgr := &Manager{Parts: parts, cfg: cfg}
	mgr.limbo = newLimbo(time.Duration(cfg.Plan.Timeout), LimboMax, replyOutcomeUnknown)
	mgr.mu.engines = make(map[uint32]*Engine)
	parts.Scope.Go(func() { mgr.limbo.run(parts.Scope.Ctx) })
	return mgr
}

// Engine returns the engine of a group, or nil if this node does not lead it.
func (mgr *Manager) Engine(group uint32) *Engine {
	mgr.mu.RLock()
	defer mgr.mu.RUnlock()
	return mgr.mu.engines[group]
}

// Lead serves one leadership term of a group until ctx ends. If the engine fails and no other node takes over, it starts
// a new engine for the same term.
func (mgr *Manager) Lead(ctx context.Context, group uint32, term plan.Term, store plan.Store) {
	if !move.AwaitDirectory(ctx, mgr.cfg, mgr.Meta, store) {
		return
	}
	quarantined := new(quarantine)
	for again := true; again; {
		mgr.Quota.BeginTerm(group)
		e := newEngine(ctx, mgr, group, term, store)
		e.quarantine = quarantined
		mgr.mu.Lock()
		mgr.mu.engines[group] = e
		mgr.mu.Unlock()
		mgr.OnLead()
		err := e.run()
		mgr.Quota.EndTerm(group)
		mgr.mu.Lock()
		if mgr.mu.engines[group] == e {
			delete(mgr.mu.engines, group)
		}
		mgr.mu.Unlock()
		replace := (errors.Is(err, errSecondGroup) || quarantined.addCause(e, err)) && term.Barrier(ctx) == nil
		again = replace || (err != nil && mgr.resignAfterFailure(ctx, e, err))
	}
}

// resignEvery is the pause between two attempts to transfer the leadership after a failure.
const resignEvery = 5 * time.Second

// resignAfterFailure tries to transfer the leadership of a failed engine's group, because another replica may work. It
// returns true if this node still leads after resignEvery and none of the engine's proposals is in flight, so that a new
// engine can start. It returns false when the term ends.
func (mgr *Manager) resignAfterFailure(ctx context.Context, e *Engine, why error) bool {
	if errors.Is(why, record.ErrNotLeader) || errors.Is(why, record.ErrUnknownOutcome) {
		e.Log.Info("term is ending", zap.Error(why))
	} else {
		e.Log.Error("the group's leader cannot continue; transferring leadership", zap.Error(why))
	}
	t := time.NewTicker(resignEvery)
	defer t.Stop()
	for {
		if e.Term.Check() == nil {
			mgr.cfg.Resign(e.group)
		}
		select {
		case <-ctx.Done():
			return false
		case <-t.C:
		}
		if e.Term.Check() == nil && e.Term.Barrier(ctx) == nil {
			e.Log.Warn("leadership was not transferred; resuming as leader")
			return true
		}
	}
}

// Serving reports whether this node leads the group and its hub has the subscriptions of the group's streams.
func (mgr *Manager) Serving(group uint32) bool {
	e := mgr.Engine(group)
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

// Drain makes the terms that end from now on end their pulls with "Server Shutdown".
func (mgr *Manager) Drain() { mgr.closing.Store(true) }

// Wait returns when the terms that ended in a transfer have sent the replies that they owe.
func (mgr *Manager) Wait() { mgr.releasing.Wait() }

// counters are shared by all engines.
type counters struct {
	publishes, answers, deliveries, acks, pulls atomic.Uint64
	unknownHeaders, unloads, recordsDropped     atomic.Uint64
	recordsEvicted                              atomic.Uint64
	firings                                     maintenance.Firings
}

// Stats are the counters of all engines so far; see ingress.Stats.
type Stats struct {
	Publishes, Answers, Deliveries, Acks, Pulls, UnknownHeaders, Unloads uint64
	QueuedBytes                                                          int
}

// Stats returns the counters.
func (mgr *Manager) Stats() Stats {
	c := &mgr.counts
	out := Stats{
		Publishes: c.publishes.Load(), Answers: c.answers.Load(), Deliveries: c.deliveries.Load(),
		Acks: c.acks.Load(), Pulls: c.pulls.Load(), UnknownHeaders: c.unknownHeaders.Load(), Unloads: c.unloads.Load(),
	}
	mgr.mu.RLock()
	defer mgr.mu.RUnlock()
	for _, e := range mgr.mu.engines {
		out.QueuedBytes += e.events.size()
	}
	return out
}

// IndexFaults describes the job indexes of the groups led here; see ingress.Server.JobIndexFaults.
func (mgr *Manager) IndexFaults() (inconsistent, rebuilt []string) {
	mgr.mu.RLock()
	defer mgr.mu.RUnlock()
	for _, e := range mgr.mu.engines {
		open, ended := e.jobQueues.Faults.Describe()
		inconsistent, rebuilt = append(inconsistent, open...), append(rebuilt, ended...)
		inconsistent = append(inconsistent, e.quarantine.allReasons()...)
	}
	slices.Sort(inconsistent)
	slices.Sort(rebuilt)
	return inconsistent, rebuilt
}

// Firings returns the counters of schedules; see ingress.Server.Firings.
func (mgr *Manager) Firings() (stored, duplicate, rejected uint64) {
	f := &mgr.counts.firings
	return f[publish.FiringStored].Load(), f[publish.FiringDuplicate].Load(), f[publish.FiringRejected].Load()
}
