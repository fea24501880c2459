package transport

import (
	"runtime"
	"sync"

	"github.com/holdfast-mq/holdfast/clients/go/wire"
)

// MaxInFlight is how many messages of one subject may wait for their answers. Further entries accumulate meanwhile.
const MaxInFlight = 3

// A Coalescable is an entry of a coalesced message: a part with one or more jobs, or a worker's reply.
type Coalescable interface {
	// Measure returns the number of jobs or replies, and their size in a message.
	Measure() (count, bytes int)
}

// A Coalescer combines the entries that are already waiting into one message; it has no timer that waits for more. It starts
// up to MaxInFlight goroutines, the senders, and has none while it is idle.
type Coalescer[T Coalescable] struct {
	// Limit returns the maximum size of a message with several entries.
	Limit func() int
	// Send sends entries that fit one message, and returns when it has finished with them.
	Send func([]T)
	// idle, if not nil, is called when the last sender has ended.
	idle func()
	// Woken counts the goroutines that may add an entry as soon as they run. Senders wait for them.
	Woken *Latch

	mu      sync.Mutex
	waiting []T
	bytes   int // of the waiting entries
	senders int
	// gathering is set while a sender is about to take the waiting entries.
	gathering bool
}

// Add queues an entry. It does not block.
func (c *Coalescer[T]) Add(e T) {
	_, bytes := e.Measure()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waiting = append(c.waiting, e)
	c.bytes += bytes
	c.startSender()
}

// Backlog returns the entries that no sender has taken, and their size. The caller must not change the slice.
func (c *Coalescer[T]) Backlog() (entries []T, bytes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.waiting, c.bytes
}

// AboutToSend reports whether Send will be called without waiting for an earlier message.
func (c *Coalescer[T]) AboutToSend() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.gathering
}

// startSender starts a sender if entries are waiting and no sender is about to take them. The caller holds c.mu.
func (c *Coalescer[T]) startSender() {
	if len(c.waiting) > 0 && !c.gathering && c.senders < MaxInFlight {
		c.senders++
		c.gathering = true
		go c.runSender()
	}
}

func (c *Coalescer[T]) runSender() {
	for {
		c.Woken.Wait()
		entries, last := c.takeEntries(c.Limit())
		if len(entries) == 0 {
			if last && c.idle != nil {
				c.idle()
			}
			return
		}
		c.Send(entries)
	}
}

// takeEntries removes the entries for one message. If there are none, the calling sender must exit, and last reports whether
// it was the only sender.
func (c *Coalescer[T]) takeEntries(limit int) (entries []T, last bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.gathering = false
	n, freeEntries := 0, wire.MaxEntries
	for ; n < len(c.waiting); n++ {
		count, bytes := c.waiting[n].Measure()
		freeEntries -= count
		limit -= bytes
		if n > 0 && (freeEntries < 0 || limit < 0) {
			break
		}
		c.bytes -= bytes
	}
	entries, c.waiting = c.waiting[:n:n], c.waiting[n:]
	if len(c.waiting) == 0 {
		c.waiting = nil
	}
	if n == 0 {
		c.senders--
	}
	c.startSender()
	return entries, c.senders == 0
}

// A Latch counts goroutines that were woken and have not run yet. Without it, a second CPU would send the first few entries
// of a burst on their own, and the server would commit them separately. The zero value is open.
type Latch struct {
	mu     sync.Mutex
	count  int
	opened chan struct{} // nil unless a goroutine waits
}

// Add changes the count.
func (l *Latch) Add(n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.count += n
	if l.count == 0 && l.opened != nil {
		close(l.opened)
		l.opened = nil
	}
}

// Wait returns when the count has been 0, and the goroutines that are ready have had a chance to run.
func (l *Latch) Wait() {
	l.mu.Lock()
	if l.count > 0 && l.opened == nil {
		l.opened = make(chan struct{})
	}
	opened := l.opened
	l.mu.Unlock()
	if opened != nil {
		<-opened
	}
	runtime.Gosched()
}
