package node

import (
	"os"
	"runtime/debug"
)

// LimitMemory sets the Go runtime's soft memory limit from the container's limit or the machine's memory, unless
// GOMEMLIMIT is set. Otherwise the heap grows to twice its live size between collections, which a flood of publishes
// can push past a container's limit. The limit applies to the whole process, so Start leaves this call to the program.
func LimitMemory(cfg Config) {
	if os.Getenv("GOMEMLIMIT") != "" {
		return
	}
	memory := availableMemory()
	debug.SetMemoryLimit(heapLimit(memory, sizeCaches(memory, max(cfg.Groups, 1)).total))
}

// heapLimit leaves room for the storage caches, which cgo builds keep outside the Go heap, and a fifth of the memory
// for the binary, socket buffers and unwritten file pages.
func heapLimit(memory, caches int64) int64 { return max(memory-memory/5-caches, memory/3) }
