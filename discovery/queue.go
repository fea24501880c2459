package discovery

import (
	"sync"
	"time"

	"github.com/hashicorp/serf/serf"
)

// A timedEvent is an event of Serf and the time at which it was received.
type timedEvent struct {
	event serf.Event
	at    time.Time
}

// queue is an unbounded FIFO from pumpEvents to maintainMembers. A bound would block Serf, and none is needed because
// changes of membership are rare.
type queue struct {
	mu   sync.Mutex
	list []timedEvent // guarded by mu
	wake chan struct{}
}

func newQueue() *queue {
	return &queue{wake: make(chan struct{}, 1)}
}

// put appends an event and never blocks.
func (q *queue) put(a timedEvent) {
	q.mu.Lock()
	q.list = append(q.list, a)
	q.mu.Unlock()
	q.signal()
}

// signal wakes the reader, even if the queue is empty.
func (q *queue) signal() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// take returns everything put so far, oldest first.
func (q *queue) take() []timedEvent {
	q.mu.Lock()
	defer q.mu.Unlock()
	list := q.list
	q.list = nil
	return list
}
