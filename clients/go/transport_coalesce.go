package holdfast

import (
	"runtime"
	"sync"
)

// maxInFlight is how many messages of one subject may wait for their answers. Further entries accumulate meanwhile.
const maxInFlight = 3

// A coalescable is an entry of a coalesced message: a part with one or more jobs, or a worker's reply.
type coalescable interface {
	// measure returns the number of jobs or replies, and their size in a message.
	measure() (count, bytes int)
}

// A coalescer combines the entries that are already waiting into one message; it has no timer that waits for more. It starts
// up to maxInFlight goroutines, the senders, and has none while it is idle.
type coalescer[T coalescable] struct {
	// limit returns the maximum size of a message with several entries.
	limit func() int
	// send sends entries that fit one message, and returns when it has finished with them.
	send func([]T)
	// idle, if not nil, is called when the last sender has ended.
	idle func()
	// woken counts the goroutines that may add an entry as soon as they run. Senders wait for them.
	woken *latch

	mu      sync.Mutex
	waiting []T
	bytes   int // of the waiting entries
	senders int
	// gathering is set while a sender is about to take the waiting entries.
	gathering bool
}

func (c *coalescer[T]) add(e T) {
	_, bytes := e.measure()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waiting = append(c.waiting, e)
	c.bytes += bytes
	c.startSender()
}

// backlog returns the entries that no sender has taken, and their size. The caller must not change the slice.
func (c *coalescer[T]) backlog() (entries []T, bytes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.waiting, c.bytes
}

// aboutToSend reports whether send will be called without waiting for an earlier message.
func (c *coalescer[T]) aboutToSend() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.gathering
}

// startSender starts a sender if entries are waiting and no sender is about to take them. The caller holds c.mu.
func (c *coalescer[T]) startSender() {
	if len(c.waiting) > 0 && !c.gathering && c.senders < maxInFlight {
		c.senders++
		c.gathering = true
		go c.runSender()
	}
}

func (c *coalescer[T]) runSender() {
	for {
		c.woken.wait()
		entries, last := c.takeEntries(c.limit())
		if len(entries) == 0 {
			if last && c.idle != nil {
				c.idle()
			}
			return
		}
		c.send(entries)
	}
}

// takeEntries removes the entries for one message. If there are none, the calling sender must exit, and last reports whether
// it was the only sender.
func (c *coalescer[T]) takeEntries(limit int) (entries []T, last bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.gathering = false
	n, freeEntries := 0, maxEntries
	for ; n < len(c.waiting); n++ {
		count, bytes := c.waiting[n].measure()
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

// A latch counts goroutines that were woken and have not run yet. Without it, a second CPU would send the first few entries
// of a burst on their own, and the server would commit them separately. The zero value is open.
type latch struct {
	mu     sync.Mutex
	count  int
	opened chan struct{} // nil unless a goroutine waits
}

func (l *latch) add(n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.count += n
	if l.count == 0 && l.opened != nil {
		close(l.opened)
		l.opened = nil
	}
}

// wait returns when the count has been 0, and the goroutines that are ready have had a chance to run.
func (l *latch) wait() {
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
