package gateway

import (
	"net/http"
	"sync"
	"time"
)

// evictedWriteTime is how long a caller may still take to receive a reply whose slot or memory another caller needs.
const evictedWriteTime = time.Second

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

// hurryWrite ends a write whose caller does not read. A caller that reads does not notice it.
func (x *exchange) hurryWrite() {
	_ = http.NewResponseController(x.writer).SetWriteDeadline(time.Now().Add(evictedWriteTime)) // the write reports errors
}

func (x *exchange) interruptRead() {
	_ = http.NewResponseController(x.writer).SetReadDeadline(time.Now()) // the read reports errors
}
