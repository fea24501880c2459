package handover

import (
	"sync"
	"time"
)

// announcementLife keeps a transfer that failed from delaying a later election.
const announcementLife = 3 * time.Second

// Expected records the announced transfers of a node's groups. Its zero value is ready, and safe for concurrent use.
type Expected struct {
	mu     sync.Mutex
	groups map[uint32]expectation
}

type expectation struct {
	term  uint64    // the latest that was announced or begun
	until time.Time // zero once the term has begun
}

// Announce records that the leader of a term is about to transfer its group. It has no effect once this node has begun
// the next term.
func (e *Expected) Announce(group uint32, term uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if x := e.groups[group]; x.term <= term || (x.term == term+1 && !x.until.IsZero()) {
		e.set(group, expectation{term: term + 1, until: time.Now().Add(announcementLife)})
	}
}

// Begin records that this node leads a term, and reports whether its predecessor will pass publishes. It returns true
// at most once per term.
func (e *Expected) Begin(group uint32, term uint64) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	x := e.groups[group]
	e.set(group, expectation{term: max(x.term, term)})
	return x.term == term && time.Now().Before(x.until)
}

func (e *Expected) set(group uint32, x expectation) {
	if e.groups == nil {
		e.groups = make(map[uint32]expectation)
	}
	e.groups[group] = x
}
