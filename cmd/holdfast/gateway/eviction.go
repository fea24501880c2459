package gateway

import (
	"net/http"
	"sync"
	"time"
)

// A write may take this long if another caller needs its slot or memory. An event stream gets less time, because it resumes.
const evictedReplyTime, evictedPageTime = time.Second, 500 * time.Millisecond

// An eviction lets another request interrupt what this request waits for.
type eviction struct {
	mu        sync.Mutex
	happened  bool
	interrupt func()
}

func (e *eviction) evict() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.happened = true
	if e.interrupt != nil {
		e.interrupt()
	}
}

// setInterrupt sets or clears the function that an eviction calls. It calls the function at once after an earlier eviction.
func (e *eviction) setInterrupt(interrupt func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.interrupt = interrupt
	if e.happened && interrupt != nil {
		interrupt()
	}
}

func (e *eviction) reset() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.happened = false
}

// check returns an error after an eviction.
func (e *eviction) check() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.happened {
		return nil
	}
	return overloaded("the gateway is at a limit, and this link or login holds the most")
}

// limitWriteOnEviction lets an eviction end the write that starts now, once it has taken the given time. A caller that
// reads does not notice it.
func (x *exchange) limitWriteOnEviction(limit time.Duration) {
	deadline := time.Now().Add(limit)
	x.writeEviction.setInterrupt(func() {
		_ = http.NewResponseController(x.writer).SetWriteDeadline(deadline) // the write reports errors
	})
}

func (x *exchange) interruptRead() {
	_ = http.NewResponseController(x.writer).SetReadDeadline(time.Now()) // the read reports errors
}
