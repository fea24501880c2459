package collector

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"syscall"
	"time"
)

const (
	// defaultPercent is Go's own setting, and the highest that Tune makes.
	minPercent, defaultPercent = 10, 100
	// Within these bounds in bytes, the heap may grow so far that collections take cpuShare of the CPU time. Even a heap
	// with few pointers takes some milliseconds to collect.
	minHeadroom, maxHeadroom = 40 << 20, 96 << 20
	cpuShare                 = 0.04
	// window is the number of collections over which rates are averaged. Otherwise one new memtable would look like
	// quick allocation, and raise the peak.
	window = 8
)

// Tune sets the collector's percentage after each collection, until stop is called. It does nothing if GOGC is set.
func Tune(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var tuner sync.WaitGroup
	if os.Getenv("GOGC") == "" {
		tuner.Go(func() { tune(ctx) })
	}
	return func() {
		cancel()
		tuner.Wait()
	}
}

func tune(ctx context.Context) {
	defer debug.SetGCPercent(defaultPercent)
	current, recent := defaultPercent, []sample{takeSample()}
	for awaitCollection(ctx) {
		now := takeSample()
		if next := choosePercent(recent[0], now); next != current {
			debug.SetGCPercent(next) // it stops the world for a moment
			current = next
		}
		recent = append(recent[max(len(recent)+1-window, 0):], now)
	}
}

// A sample is the state of the process after a collection.
type sample struct {
	live, scanned float64 // bytes, in that collection

	// These count from the start of the process.
	allocated, collections       float64
	cpuSeconds, collectorSeconds float64
}

func takeSample() sample {
	values := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"},
		{Name: "/gc/scan/total:bytes"},
		{Name: "/gc/heap/allocs:bytes"},
		{Name: "/gc/cycles/total:gc-cycles"},
		{Name: "/cpu/classes/gc/total:cpu-seconds"},
	}
	metrics.Read(values)
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // it fails only for invalid arguments
	return sample{
		live: float64(values[0].Value.Uint64()), scanned: float64(values[1].Value.Uint64()),
		allocated: float64(values[2].Value.Uint64()), collections: float64(values[3].Value.Uint64()),
		cpuSeconds:       time.Duration(usage.Utime.Nano() + usage.Stime.Nano()).Seconds(),
		collectorSeconds: values[4].Value.Float64(),
	}
}

// choosePercent returns by how many percent the heap may grow before the next collection.
func choosePercent(earlier, now sample) int {
	bytesPerSecond := (now.allocated - earlier.allocated) / max(now.cpuSeconds-earlier.cpuSeconds, 0.001)
	secondsPerCollection := (now.collectorSeconds - earlier.collectorSeconds) / max(now.collections-earlier.collections, 1)
	headroom := max(minHeadroom, now.scanned, min(bytesPerSecond*secondsPerCollection/cpuShare, maxHeadroom))
	return int(min(max(100*headroom/max(now.live, 1), minPercent), defaultPercent))
}

// awaitCollection returns true after the next collection, or false when ctx ends. An idle process is never woken.
func awaitCollection(ctx context.Context) bool {
	collected := make(chan struct{})
	runtime.AddCleanup(new(*byte), func(c chan struct{}) { close(c) }, collected)
	select {
	case <-collected:
		return true
	case <-ctx.Done():
		return false
	}
}
