package ingress

import (
	"maps"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/engine/directory"
	"github.com/holdfast-mq/holdfast/ingress/engine/request"
)

const (
	// rememberMoves is longer than a request is held.
	rememberMoves = time.Minute
	// relayAfterMove is how long after a move a direct get may have missed the stream's new leader.
	relayAfterMove = time.Second
)

// moveFollower remembers the streams that changed their group recently. It belongs to the goroutine of retryHeld.
type moveFollower struct {
	changed <-chan struct{} // nil before the first call of followMoves
	recent  map[directory.Key]recentMove
}

type recentMove struct {
	from, to uint32
	seen     time.Time
}

// followMoves makes quotas, workers and held requests follow the streams that have moved since its last call.
func (s *Server) followMoves() {
	f := &s.moves
	if l := s.cfg.Layout(); !l.Placed && len(l.Groups) == 1 {
		return
	}
	maps.DeleteFunc(f.recent, func(_ directory.Key, m recentMove) bool { return time.Since(m.seen) > rememberMoves })
	if f.changed == nil {
		f.recent = make(map[directory.Key]recentMove)
	} else {
		select {
		case <-f.changed:
		default:
			return
		}
	}
	f.changed = s.meta.Changed()
	for _, m := range s.dir.TakeMoves() {
		f.recent[m.Key] = recentMove{from: m.From, to: m.To, seen: time.Now()}
		s.watcher.Follow(m)
		s.scope.Go(func() { s.quota.Moved(m.ID, s.ownerOf(m.Account, m.Name, m.ID)) }) // it may wait for the disk
	}
}

// left reports whether a call waits for the group that its stream has left.
func (f *moveFollower) left(c *request.Call) bool {
	m, ok := f.recent[c.StreamKey()]
	return ok && m.from == c.Group
}

// mayHaveMissed reports whether a direct get arrived around the time when its stream moved.
func (f *moveFollower) mayHaveMissed(c *request.Call) bool {
	m, ok := f.recent[c.StreamKey()]
	return ok && c.At.Before(m.seen.Add(relayAfterMove))
}

// followGet makes a direct get whose stream has moved count as new, so that it is relayed to the stream's leader.
func followGet(c *request.Call) { c.At, c.Mine = time.Now(), false }
