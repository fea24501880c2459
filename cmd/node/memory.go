package node

import (
	"math"
	"os"
	"runtime/debug"

	"github.com/holdfast-mq/holdfast/ingress"
	"github.com/holdfast-mq/holdfast/ingress/plan"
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

// heapLimit leaves room for the storage caches, which cgo builds keep outside the Go heap, and a quarter of the memory
// for the binary, socket buffers and unwritten file pages.
func heapLimit(memory, caches int64) int64 { return max(memory-memory/4-caches, memory/3) }

// goMemoryLimit returns the value of GOMEMLIMIT in bytes, or math.MaxInt64.
func goMemoryLimit() int64 {
	if os.Getenv("GOMEMLIMIT") == "" {
		return math.MaxInt64
	}
	return debug.SetMemoryLimit(-1)
}

// bufferShare is the ratio of the memory to one kind of buffer in all groups together.
const bufferShare = 32

// bufferBytes is the size of each of a group's large buffers: its queue, its uncommitted publishes and its recent
// messages. Each takes at least four messages of the largest size.
func bufferBytes(memory int64, groups, maxPayload int) int {
	return int(min(max(memory/bufferShare/int64(groups), 4*int64(maxPayload)), ingress.DefaultQueueBytes))
}

// sizeBuffers scales the buffers of cfg down for a node with little memory or many groups.
func (n *Node) sizeBuffers(cfg ingress.Config) ingress.Config {
	size := bufferBytes(availableMemory(), n.cfg.Groups, n.hub.MaxPayload())
	cfg.QueueBytes = size
	cfg.Plan.Budget, cfg.Plan.TailsBytes = size, size
	cfg.Plan.TailBytes, cfg.Plan.AheadBytes = min(size, plan.DefaultTailBytes), min(size, plan.DefaultAheadBytes)
	return cfg
}
