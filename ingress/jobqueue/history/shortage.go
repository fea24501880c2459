package history

import "time"

// replicaWait is how long the disk of a replica that does not lead must be short of space before every replica loses
// records for it. That leaves time to act on the alert, or for a foreign file to disappear.
const replicaWait = 5 * time.Minute

// A shortage is a period in which the histories crowd this node's disk. The zero value means that there is none.
type shortage struct {
	began, last time.Time
	// spare and stored are the disk's spare bytes and the bytes of all its streams when the shortage began.
	spare, stored int64
	// due is true once the wait is over.
	due bool
}

// extend records that the disk is short of space now, and reports whether the shortage is new.
//
// The wait ends early if the node's own streams have taken half of the space that was left. The disk is then too small
// for the load, and might be full before the wait is over.
func (s *shortage) extend(spare, stored int64) (isNew bool) {
	now := time.Now()
	isNew = !s.isOpen()
	if isNew {
		*s = shortage{began: now, spare: spare, stored: stored}
	}
	s.last = now
	outgrown := s.spare > 0 && stored-s.stored >= max(s.spare, lowSpare)/2
	s.due = s.due || outgrown || now.Sub(s.began) >= replicaWait
	return isNew
}

// relieve records that the disk has enough space now. A shortage that is due lasts for another replicaWait, because on
// a small disk each eviction frees space only for a moment.
func (s *shortage) relieve() {
	if !s.due || time.Since(s.last) >= replicaWait {
		*s = shortage{}
	}
}

func (s *shortage) isOpen() bool { return !s.began.IsZero() }
