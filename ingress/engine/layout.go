package engine

import (
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/ports"
)

// termLayout is the state of a term that depends on how many groups the cluster has.
type termLayout struct {
	// alone is true if the group was the only one when the term began.
	alone bool
	// attractsGets is set, for the rest of the term, once each stream must subscribe to its own direct gets.
	attractsGets atomic.Bool
	// full reports whether the group lacks the disk space for publishes.
	full     func() bool
	resignAt time.Time // zero until there is a second group; belongs to the caller of FollowLayout
}

func newTermLayout(e *Engine) *termLayout {
	cfg := e.mgr.cfg
	l := cfg.Layout()
	t := &termLayout{alone: len(l.Groups) == 1, full: func() bool { return cfg.GroupFull(e.group) }}
	t.attractsGets.Store(l.Placed && !t.alone && cfg.RoutesGets())
	return t
}

// allEngines returns the engines of the groups that this node leads.
func (mgr *Manager) allEngines() []*Engine {
	mgr.mu.RLock()
	defer mgr.mu.RUnlock()
	return slices.Collect(maps.Values(mgr.mu.engines))
}

// layoutLag lets the other replicas of group 0 apply a change. A successor that has not would take wildcards again.
const layoutLag = 1500 * time.Millisecond

// errSecondGroup ends an engine that is replaced within its term.
var errSecondGroup = errors.New("the cluster has a second group")

// FollowLayout adapts the engines to a cluster that has got a second group. Call it periodically, from one goroutine.
//
// Exchanging wildcards for the subscriptions of each stream would lose or repeat the pulls that arrive meanwhile. A
// leadership transfer does neither, so that is how they end. An only voter restarts its engine instead, which
// clients see as a short leader change.
func (mgr *Manager) FollowLayout() {
	if l := mgr.cfg.Layout(); !l.Placed || len(l.Groups) == 1 {
		return
	}
	for _, e := range mgr.allEngines() {
		if mgr.cfg.RoutesGets() && !e.layout.attractsGets.Swap(true) {
			e.events.push(event{kind: evRun, fn: (*Engine).resubscribe})
		}
		if e.layout.resignAt.IsZero() {
			e.layout.resignAt = time.Now().Add(layoutLag)
		}
		if !e.hasWildcards() || time.Now().Before(e.layout.resignAt) {
			continue
		}
		e.layout.resignAt = time.Now().Add(resignEvery)
		if mgr.cfg.Voters(e.group) == 1 {
			e.Post(func() { e.Planner.Fatal(errSecondGroup) })
		} else {
			e.Log.Info("the cluster has a second group; transferring leadership to end the wildcard subscriptions")
			mgr.cfg.Resign(e.group)
		}
	}
}

func (e *Engine) hasWildcards() bool {
	for _, a := range e.mgr.Accounts.All() {
		if e.usesWildcards(a) {
			return true
		}
	}
	return false
}

// resubscribe brings the subscriptions of the served streams up to date.
func (e *Engine) resubscribe() {
	for _, st := range e.streams {
		if !st.subscribed.Load() {
			continue
		}
		if err := st.subscribe(); err != nil {
			e.retryStepLater(st, "cannot update the subscriptions of a stream", err)
		}
	}
}

// directGetSubjects returns the subjects that bring the stream's direct gets to this node. The server's subscription to
// ports.LocalGets handles them.
func (st *stream) directGetSubjects() (subjects []string) {
	if !st.e.layout.attractsGets.Load() || st.account.Silent {
		return nil
	}
	for _, prefix := range st.e.mgr.Accounts.APIPrefixes() {
		subjects = append(subjects, prefix+"."+ports.RoutedGets(st.name))
		if st.Row.MirrorDirect {
			subjects = append(subjects, prefix+"."+ports.RoutedGets(st.Row.Mirror))
		}
	}
	return subjects
}
