package holdfast

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/clients/go/wire"
)

// A stepTry is one call of a step's function, and the scope of the values that it emits.
type stepTry struct {
	name string
	// goroutine is empty if no other try was running at the start, which saves its cost in the usual case.
	goroutine string
	ended     atomic.Bool
}

// runningTries finds the try that a goroutine is in, because the function of a step has no context that could name it.
type runningTries struct {
	mu    sync.Mutex
	tries []*stepTry // oldest first
}

func (r *runningTries) begin(name string) *stepTry {
	try := &stepTry{name: name}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.tries) > 0 {
		try.goroutine = goroutineID()
	}
	r.tries = append(r.tries, try)
	return try
}

func (r *runningTries) end(try *stepTry) {
	try.ended.Store(true)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tries = slices.DeleteFunc(r.tries, func(other *stepTry) bool { return other == try })
}

// current returns the caller's innermost try, or nil. That is ambiguous if a running try may have started the goroutine.
func (r *runningTries) current() (try *stepTry, ambiguous bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.tries) == 0 {
		return nil, false
	}
	if origin := findCaller(); origin != fromStep {
		return nil, origin == fromGoroutine
	}
	if len(r.tries) > 1 {
		own := goroutineID()
		for _, try := range slices.Backward(r.tries) {
			if try.goroutine == own {
				return try, false
			}
		}
	}
	return r.tries[0], false
}

// goroutineID returns the start of the caller's stack trace, such as "goroutine 17 ".
func goroutineID() string {
	trace := make([]byte, 32)
	id, _, _ := strings.Cut(string(trace[:runtime.Stack(trace, false)]), "[")
	return id
}

// callInScope calls the function of a step. If that fails or panics, the values that it has emitted are withdrawn.
// The hold of its error is stored first.
func callInScope[T any](job *Job, name string, run func() (T, error)) (T, error) {
	try, failed := job.tries.begin(name), true
	defer func() {
		job.tries.end(try)
		if failed && job.lease.HasOutput() {
			job.addOutput(nil, outputLine{Type: outputVoid, Step: name})
		}
	}()
	value, err := run()
	failed = err != nil
	job.sendHold(err)
	return value, err
}

const (
	maxOnceKeys   = 10_000
	onceKeyLength = 12
)

// onceKeys makes the keys by which the server recognizes the values that a workflow has emitted outside steps before.
type onceKeys struct {
	mu     sync.Mutex
	total  int
	counts map[string]int // of this run's equal values, by the key of the first
	stored map[string]bool
}

// next returns the key of a line, or "" beyond the limit, and whether the job's headers list it.
func (k *onceKeys) next(line outputLine, jobHeaders string) (key string, stored bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	switch k.total {
	case maxOnceKeys:
		return "", false
	case 0:
		k.counts, k.stored = map[string]int{}, map[string]bool{}
		for listed := range slices.Chunk([]byte(wire.FindHeader(jobHeaders, hdrEmitted)), onceKeyLength) {
			k.stored[string(listed)] = true
		}
	}
	first := onceKey(line, 1)
	k.total++
	k.counts[first]++
	key = onceKey(line, k.counts[first])
	return key, k.stored[key]
}

func onceKey(line outputLine, count int) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s\n%d\n%s", line.Topic, count, line.Value))
	return base64.StdEncoding.EncodeToString(sum[:])[:onceKeyLength]
}

// isReplaying reports whether the handler has yet to reach the newest call of earlier runs.
func (e *engine) isReplaying() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.unreachedCall != "" && !e.closed
}

// isUnwinding reports whether the handler is returning [ErrSuspended].
func (e *engine) isUnwinding() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.unwinding && !e.closed
}

// doneSteps returns the names of the steps that the entries save as done.
func doneSteps(entries []*pendingEntry) (names []string) {
	for _, entry := range entries {
		if entry.Kind == kindStep && entry.State == stepDone {
			names = append(names, entry.Name)
		}
	}
	return names
}
