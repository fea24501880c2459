package transport

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	minWindow = 64 << 10
	maxWindow = 16 << 20
	// windowTime is how long a full window takes to upload, and so how long a renewal or a ping can wait behind it.
	windowTime = 500 * time.Millisecond
	// maxLatency is the longest round trip that is added to windowTime.
	maxLatency = time.Second
	// windowGrowth limits the window to this multiple of the bytes that have been seen to arrive within the target time.
	windowGrowth = 8
	// uploadMargin is how many times slower than expected an upload may be.
	uploadMargin = 4
)

// A window bounds the bytes that have been written to a connection and have not reached the server. Its size follows the
// speed of the link. The zero value is ready to use.
type window struct {
	estimate atomic.Int64
	// latency is the shortest time in which a few bytes have arrived, in nanoseconds. It is 0 until then.
	latency atomic.Int64

	mu       sync.Mutex
	inFlight int
	queue    []*Flight
	answered time.Time
}

// A Flight is one message's share of a window. A nil flight is that of a message that bypasses the window.
type Flight struct {
	window   *window
	bytes    int
	admitted chan struct{} // nil if it did not wait
	// ahead counts the bytes in flight when this flight started, with its own. It is 0 before and after the flight.
	ahead   int
	started time.Time
}

func (w *window) size() int { return max(int(w.estimate.Load()), minWindow) }

// reset forgets the speed of a connection that has ended.
func (w *window) reset() {
	w.estimate.Store(0)
	w.latency.Store(0)
}

// admit waits until a message may be written, or ctx has ended. The caller releases the flight in either case.
func (w *window) admit(ctx context.Context, bytes int) *Flight {
	f := &Flight{window: w, bytes: bytes}
	w.mu.Lock()
	if len(w.queue) > 0 || !w.tryStart(f) {
		f.admitted = make(chan struct{})
		w.queue = append(w.queue, f)
	}
	w.mu.Unlock()
	if f.admitted == nil {
		return f
	}
	select {
	case <-f.admitted:
	case <-ctx.Done():
		w.mu.Lock()
		w.queue = slices.DeleteFunc(w.queue, func(queued *Flight) bool { return queued == f })
		w.mu.Unlock()
	}
	return f
}

func (w *window) tryStart(f *Flight) bool {
	if w.inFlight > 0 && w.inFlight+f.bytes > w.size() {
		return false
	}
	w.inFlight += f.bytes
	f.ahead, f.started = w.inFlight, time.Now()
	return true
}

// uploadTime returns the longest time that the bytes in flight may still need.
func (w *window) uploadTime() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return uploadMargin * windowTime * time.Duration(w.inFlight) / time.Duration(w.size())
}

// lastProgress returns when a message of the window was last answered.
func (w *window) lastProgress() time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.answered
}

// A flightEnd is the reason why a flight ends: the sender has released it, a later ping has proved that the message has
// arrived, or the message was answered.
type flightEnd int

const (
	flightReleased flightEnd = iota
	flightArrived
	flightAnswered
)

// Release frees the flight's bytes, unless it has ended.
func (f *Flight) Release() { f.end(flightReleased) }

// end frees the flight's bytes, and admits waiting messages. It may be called more than once, but frees the bytes only once.
func (f *Flight) end(how flightEnd) {
	if f == nil {
		return
	}
	w := f.window
	w.mu.Lock()
	defer w.mu.Unlock()
	if how == flightAnswered {
		w.answered = time.Now()
	}
	if f.ahead == 0 {
		return
	}
	if how != flightReleased {
		w.resize(f.ahead, time.Since(f.started))
	}
	w.inFlight -= f.bytes
	f.ahead = 0
	for len(w.queue) > 0 && w.tryStart(w.queue[0]) {
		close(w.queue[0].admitted)
		w.queue = w.queue[1:]
	}
}

// resize estimates how many bytes the link carries in the target time, given that bytes have arrived in the time took.
// A fast arrival can only grow the window, and a slow one can only shrink it.
func (w *window) resize(bytes int, took time.Duration) {
	if bytes <= minWindow {
		w.latency.Store(int64(AtMost(min(took+1, maxLatency), time.Duration(w.latency.Load()))))
	}
	target := windowTime + time.Duration(w.latency.Load())
	size, fit := int64(w.size()), int64(bytes)*int64(target)/int64(max(took, target/windowGrowth))
	if took <= target {
		w.estimate.Store(min(max(size, fit), maxWindow))
	} else {
		w.estimate.Store(min(size, fit))
	}
}
