package idle

import (
	"context"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/holdfast-mq/holdfast/node/host/task"
)

const (
	pollSeconds = 15
	// idlePolls is how many polls in a row must find the node idle. The minute includes the compactions that follow a drain.
	idlePolls = 4
	// A node is busy above either rate, per second. Allocations stand for the work that writes no log entry.
	busyEntries = 10
	busyBytes   = 8 << 20
	// maxFreeBytes is how much unused heap an idle node may keep.
	maxFreeBytes = 64 << 20
)

// usage is a sample of a node's work and memory.
type usage struct {
	entries   uint64 // applied so far
	allocated uint64 // bytes so far
	free      uint64 // bytes of heap that are unused and not returned
}

// ReleaseMemory releases memory whenever the node has become idle, until ctx ends. applied returns the sum of the applied
// indexes of the node's replicas, and evict empties its caches.
func ReleaseMemory(ctx context.Context, applied func() uint64, evict func()) {
	samples := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/memory/classes/heap/free:bytes"}}
	releaseWhenIdle(ctx, func() usage {
		metrics.Read(samples)
		return usage{applied(), samples[0].Value.Uint64(), samples[1].Value.Uint64()}
	}, evict, func() {
		runtime.GC() // a sync.Pool keeps its contents for one more collection
		debug.FreeOSMemory()
	})
}

// releaseWhenIdle calls evict and release once after each busy period, and release whenever an idle node holds much free
// heap.
func releaseWhenIdle(ctx context.Context, sample func() usage, evict, release func()) {
	var last usage
	idle, wasBusy := 0, false
	task.Every(ctx, pollSeconds*time.Second, func() bool {
		now := sample()
		idle++
		if now.entries > last.entries+busyEntries*pollSeconds || now.allocated > last.allocated+busyBytes*pollSeconds {
			idle, wasBusy = 0, true
		} else if idle >= idlePolls && (wasBusy || now.free > maxFreeBytes) {
			if wasBusy {
				evict()
			}
			release()
			idle, wasBusy = 0, false
		}
		last = now
		return true
	})
}
