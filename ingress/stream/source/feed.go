package source

import (
	"context"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// item is an element of a feed's queue: a message, a flow control request, or only a new cursor.
type item struct {
	cursor // after the item

	subject         string // empty unless it is a message
	header, payload []byte
	flow            *flowReply
}

// flowReply is the reply to a flow control request.
type flowReply struct {
	subject string
	header  []byte
}

const (
	// itemOverhead is what an item costs in memory besides its bytes.
	itemOverhead = 160
	// minShare is how many bytes a feed may queue even if the others have used up the group's budget.
	minShare = 64 << 10
	// resumeBytes is the size below which a queue must be for a new session.
	resumeBytes = 1 << 20
	// maxBlockedBytes is what a feed keeps while the stream rejects its first message.
	maxBlockedBytes = 4 << 20
)

func (it *item) size() int { return itemOverhead + len(it.subject) + len(it.header) + len(it.payload) }

// feed copies from one origin. Its goroutine manages the sessions, the connection's goroutine fills its queue, and the
// engine's goroutine drains that.
type feed struct {
	*origin

	set     *Set
	log     *zap.Logger
	cancel  context.CancelFunc
	drained chan struct{} // signaled when items have left the queue
	legacy  bool          // see origin.openLegacy; it belongs to the feed's goroutine

	// These belong to the engine's goroutine.
	planned, applied cursor
	next             int  // index of the first item that is not planned
	ready, retrying  bool // it is in Scheduler.ready; its retry timer is set
	searching        bool // a zero cursor means that its position is unknown; see Set.searchCopies
	rejected         *jsapi.Error
	warned           time.Time // when a rejection was last logged

	mu       sync.Mutex
	queue    []item
	bytes    int
	messages uint64 // in queue
	received cursor // where the next session starts
	signaled bool   // the engine knows of the items in queue
	stopped  bool
	session  *session // nil between two
	pending  uint64   // messages that the origin has not sent yet
	contact  time.Time
	err      *jsapi.Error
}

// push adds an item to the queue. f.mu is held.
func (f *feed) push(it *item) {
	if f.stopped {
		return
	}
	f.queue, f.received = append(f.queue, *it), it.cursor
	f.count(it, 1)
	if !f.signaled {
		f.signaled = true
		s := f.set.scheduler
		s.group.Post(func() { s.enqueue(f) })
	}
}

// count adds an item to the sizes of the queue, or with a sign of -1 subtracts it. f.mu is held.
func (f *feed) count(it *item, sign int) {
	f.bytes += sign * it.size()
	f.set.scheduler.bytes.Add(int64(sign * it.size()))
	if it.subject != "" {
		f.messages += uint64(sign)
	}
}

// hasRoom reports whether the queue takes another message. f.mu is held.
func (f *feed) hasRoom() bool {
	s := f.set.scheduler
	return f.bytes < minShare || s.bytes.Load() < int64(s.cfg.Budget)
}

// unplanned returns the items that are still to be planned.
func (f *feed) unplanned() []item {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.signaled = false
	return f.queue[f.next:]
}

// release removes the first n items, which are applied, and replies to the flow control requests among them.
func (f *feed) release(n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range f.queue[:n] {
		it := &f.queue[i]
		f.applied = it.cursor
		f.count(it, -1)
		if r := it.flow; r != nil {
			_ = f.set.conn.Publish(r.subject, "", r.header, nil) // a heartbeat repeats a request whose reply is lost
			if f.session != nil && f.session.flow == r {
				f.session.flow = nil
			}
		}
	}
	clear(f.queue[:n])
	f.queue, f.next = f.queue[n:], f.next-n
	if len(f.queue) == 0 {
		f.queue = nil
	}
	select {
	case f.drained <- struct{}{}:
	default:
	}
}

// shrink returns the end of a long queue to the origin, so that a blocked feed leaves the budget to the others.
func (f *feed) shrink() {
	f.mu.Lock()
	defer f.mu.Unlock()
	n := len(f.queue)
	for ; n > f.next+1 && f.bytes > maxBlockedBytes; n-- {
		f.count(&f.queue[n-1], -1)
		if f.queue[n-1].subject != "" {
			f.pending++
		}
	}
	if n < len(f.queue) {
		f.queue, f.received = append([]item(nil), f.queue[:n]...), f.queue[n-1].cursor
		f.endSession(nil)
	}
}

// stop ends the feed and frees its queue.
func (f *feed) stop() {
	f.cancel()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.endSession(nil)
	f.set.scheduler.bytes.Add(-int64(f.bytes))
	f.stopped, f.queue, f.bytes, f.messages = true, nil, 0, 0
}

// report sets or clears the error that stream info shows, and logs a change. f.mu is held.
func (f *feed) report(err *jsapi.Error) {
	switch {
	case err == nil && f.err != nil:
		f.log.Info("copying from the origin stream has resumed")
	case err != nil && (f.err == nil || f.err.ErrCode != err.ErrCode):
		f.log.Warn("cannot copy from the origin stream; retrying", zap.Error(err))
	}
	f.err = err
}

// info returns the state of the feed. It runs on the engine's goroutine.
func (f *feed) info() jsapi.StreamSourceInfo {
	info := unknownInfo(f.StreamSource)
	if !f.mirror {
		info.Seq = f.applied.seq
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	info.Lag, info.Error = f.pending+f.messages, f.err
	if f.rejected != nil {
		info.Error = f.rejected
	}
	if !f.contact.IsZero() {
		info.Active = time.Since(f.contact)
	}
	return info
}
