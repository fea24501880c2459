package pullwatch

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/engine/directory"
	"github.com/holdfast-mq/holdfast/ingress/engine/inboxes"
	"github.com/holdfast-mq/holdfast/ingress/ports/scope"
)

// watchedGroup is what a Watcher knows about one group.
type watchedGroup struct {
	workers inboxes.Registry
	probe   leaderProbe
}

// watchedGroups holds the groups that are in use. The zero value is empty.
type watchedGroups struct {
	mu   sync.RWMutex
	byID map[uint32]*watchedGroup
}

// get returns a group, and adds it if it is new.
func (s *watchedGroups) get(id uint32) *watchedGroup {
	s.mu.RLock()
	g := s.byID[id]
	s.mu.RUnlock()
	if g != nil {
		return g
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byID == nil {
		s.byID = make(map[uint32]*watchedGroup)
	}
	if s.byID[id] == nil {
		s.byID[id] = new(watchedGroup)
	}
	return s.byID[id]
}

// retain drops the groups that are not listed, and returns the others.
func (s *watchedGroups) retain(ids []uint32) []*watchedGroup {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.byID, func(id uint32, _ *watchedGroup) bool { return !slices.Contains(ids, id) })
	return slices.Collect(maps.Values(s.byID))
}

// mayExist reports whether a group exists, or may be newer than this node's replica of group 0.
func (w *Watcher) mayExist(group uint32) bool {
	l := w.cfg.Layout()
	return l.Placed || slices.Contains(l.Groups, group)
}

// watchMoveFor is how long after a move the workers of a stream are woken whose pulls found neither leader.
const watchMoveFor = 10 * time.Second

// Follow makes the workers of a stream that has moved known in its new group.
func (w *Watcher) Follow(m directory.Move) {
	if w.cfg.Accounts.Get(m.Account) == nil {
		return
	}
	from, to := w.watched.get(m.From), w.watched.get(m.To)
	from.probe.withdraw(m.Key)
	from.workers.Follow(m.Account, m.Name, &to.workers, time.Now())
	w.cfg.Scope.Go(func() {
		for began := time.Now(); time.Since(began) < watchMoveFor && scope.Sleep(w.cfg.Scope.Ctx, ProbeEvery); {
			if w.leaderSubscribes(m.Key) {
				to.probe.offer(m.Key)
				w.wakeLocalWorkers(m.To, to.workers.TakeLost(m.Account, m.Name))
				if time.Since(began) > time.Second { // the source's subscriptions have ended by now
					return
				}
			}
		}
	})
}
