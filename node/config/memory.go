package config

import (
	"fmt"
	"math"
	"os"
	"runtime/debug"
	"slices"

	"github.com/KimMachineGun/automemlimit/memlimit"
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/clients/go/wire"
	"github.com/holdfast-mq/holdfast/ingress"
	"github.com/holdfast-mq/holdfast/ingress/hub"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/seglog"
)

// minMemory is the smallest value of --memory.
const minMemory = 256 << 20

func (c *Config) checkMemory(v *problems) {
	if c.Memory != 0 && c.Memory < minMemory {
		v.add("--memory", fmt.Sprintf("is %d bytes", c.Memory),
			fmt.Sprintf("give at least 256MiB (%d bytes), or 0 for the default", minMemory))
	}
}

// MemoryBudget returns the bytes that the whole process should stay within.
func (s *Settings) MemoryBudget() int64 {
	if s.Memory > 0 {
		return int64(s.Memory)
	}
	return defaultBudget(cgroupMemory(), systemMemory(memlimit.FromSystem), goMemoryLimit())
}

// defaultBudget leaves a tenth of a container to the kernel's buffers, and half of a machine to other programs.
func defaultBudget(container, machine, goLimit int64) int64 {
	return min(container-container/10, machine/2, goLimit)
}

// physicalMemory returns the lower of the container's limit and the machine's memory.
func physicalMemory() int64 {
	return min(cgroupMemory(), systemMemory(memlimit.FromSystem))
}

// systemMemory returns a limit in bytes, or math.MaxInt64 if there is none.
func systemMemory(read memlimit.Provider) int64 {
	limit, err := read()
	if err != nil || limit == 0 || limit > math.MaxInt64 {
		return math.MaxInt64
	}
	return int64(limit)
}

// goMemoryLimit returns the value of GOMEMLIMIT in bytes, or math.MaxInt64.
func goMemoryLimit() int64 {
	if os.Getenv("GOMEMLIMIT") == "" {
		return math.MaxInt64
	}
	return debug.SetMemoryLimit(-1)
}

// LimitMemory sets the Go runtime's soft memory limit from Config.Memory, unless GOMEMLIMIT is set. Otherwise the heap
// grows to twice its live size between collections, which a flood of publishes can push past a container's limit. The
// limit applies to the whole process, so Start leaves this call to the program.
func LimitMemory(cfg Config) {
	tuneMalloc()
	if os.Getenv("GOMEMLIMIT") != "" {
		return
	}
	budget, outside := (&Settings{Config: cfg}).MemoryBudget(), int64(0)
	if build, ok := debug.ReadBuildInfo(); !ok || !slices.Contains(build.Settings, withoutCgo()) {
		outside = withFragmentation(sizeCaches(budget, cfg.plannedReplicas()).Total)
	}
	debug.SetMemoryLimit(heapLimit(budget, outside))
}

func withoutCgo() debug.BuildSetting { return debug.BuildSetting{Key: "CGO_ENABLED", Value: "0"} }

// withFragmentation estimates what the C allocator takes for the caches. When large blocks replace small ones, it keeps the
// memory of the small ones as well. The reserve of heapLimit covers the first part of that.
func withFragmentation(caches int64) int64 { return caches + max(caches-minReserve, 0) }

const minReserve = 64 << 20

// heapLimit leaves space for the storage caches that cgo builds keep outside the Go heap, and for the binary, the
// allocator's overhead and the collector's lag.
func heapLimit(budget, caches int64) int64 {
	return max(budget-max(budget/6, minReserve)-caches, budget/3)
}

// plannedReplicas is the number of stream groups that the memory is divided for. With one group per node, a node holds as
// many replicas as there are copies. Open replicas cannot shrink their buffers, so the first ones must leave that space.
func (c *Config) plannedReplicas() int { return max(c.Groups, c.Copies, 1) }

// ReplicaBuffers sizes a replica that is opened while the node holds this many replicas of stream groups.
func (s *Settings) ReplicaBuffers(replicas int) replication.Buffers {
	replicas = max(replicas, s.Copies, 1)
	budget := s.MemoryBudget()
	// The shared cache keeps its size, so more replicas than planned must divide the same space.
	planned := sizeCaches(budget, s.plannedReplicas())
	share := max((planned.Total-planned.Blocks)/memTableCount(replicas), minMemTableBytes)
	return replication.Buffers{
		MemTable: int(min(share, s.maxMemTable())), LogTail: logTailBytes(budget, replicas),
		SmallLog: s.Retention == replication.Retention{} && s.logsCrowdDisk(replicas),
	}
}

// logsCrowdDisk reports whether this many logs of the usual size would take more than an eighth of the disk.
func (s *Settings) logsCrowdDisk(replicas int) bool {
	usage, err := s.FileSystem().GetDiskUsage(s.DataDir)
	return err == nil && uint64(replicas)*replication.LogMaxBytes > usage.TotalBytes/8
}

// bufferShare is the ratio of the memory to one kind of buffer in all groups together.
const bufferShare = 32

// bufferBytes is the size of each of a group's large buffers: its queue, its uncommitted publishes and its recent
// messages. Each takes at least four messages of the largest size, or one and 4 MiB more if that is less.
func bufferBytes(memory int64, groups, maxPayload int) int {
	least := maxPayload + min(3*maxPayload, 4<<20)
	return int(min(max(memory/bufferShare/int64(groups), int64(least)), ingress.DefaultQueueBytes))
}

// A hub lets this share of the memory be on its way to the leaders in large jobs, up to maxUploadWindow. A larger window
// would only delay the small jobs behind them.
const uploadShare, maxUploadWindow = 64, 8 << 20

// uploads selects the enqueues of single jobs, which is how the libraries send a large one.
func (s *Settings) uploads() hub.Uploads {
	return hub.Uploads{HeaderLine: wire.HeaderJobs + ": 1", Window: int(min(s.MemoryBudget()/uploadShare, maxUploadWindow))}
}

// LogTailBytes is how much of each Raft log stays in memory. Older entries are read from the file.
func (s *Settings) LogTailBytes() int64 { return logTailBytes(s.MemoryBudget(), s.plannedReplicas()) }

func logTailBytes(memory int64, groups int) int64 {
	const least = 1 << 20
	return min(max(memory/bufferShare/int64(groups), least), seglog.DefaultTailBytes)
}

// loadedStreams is how many streams of each group stay in memory when they are idle.
func loadedStreams(memory int64, groups int) int {
	const (
		streamBytes = 4 << 10 // about what unloading a stream with one consumer frees
		least       = 64
	)
	// In a small budget, the streams that are not loaded need most of the heap.
	room := max(memory/bufferShare, (memory-1<<30)/8)
	return int(min(max(room/int64(groups)/streamBytes, least), math.MaxInt32))
}

// SizeBuffers scales the buffers of cfg down for a node with little memory or many groups. An operator may have set more
// groups than the flags say.
func (s *Settings) SizeBuffers(cfg ports.Config, maxPayload, wantedGroups int) ports.Config {
	groups := max(s.plannedReplicas(), wantedGroups)
	size := bufferBytes(s.MemoryBudget(), groups, maxPayload)
	cfg.QueueBytes, cfg.MaxLoadedStreams = size, loadedStreams(s.MemoryBudget(), groups)
	cfg.Plan.Budget, cfg.Plan.TailsBytes = size, size
	cfg.Plan.TailBytes, cfg.Plan.AheadBytes = min(size, plan.DefaultTailBytes), min(size, plan.DefaultAheadBytes)
	return cfg
}

// Blocks and memtables each get a share of the memory, within these bounds.
const (
	blockShare    = 16
	minBlockBytes = 8 << 20
	maxBlockBytes = 128 << 20

	memTableShare    = 8
	minMemTableBytes = 2 << 20
	maxMemTableTotal = 2 << 30
)

// Without --memory, a node takes only what pays off for most loads.
const (
	thriftyMemTableBytes = 32 << 20
	thriftyBlockBytes    = 16 << 20
	// diskPerBlockByte lets the cached blocks hold the indexes and filters of the tables.
	diskPerBlockByte = 64
)

// BlockLimit returns the most that cached blocks take without --memory, given the size of the node's stores.
func BlockLimit(diskBytes uint64) int64 {
	return int64(min(max(diskBytes/diskPerBlockByte, thriftyBlockBytes), maxBlockBytes))
}

func (c *Config) maxMemTable() int64 {
	if c.Memory == 0 {
		return thriftyMemTableBytes
	}
	return storage.DefaultMemTableSize
}

// CacheSizes divides memory between the stores of a node. Sizes are in bytes.
type CacheSizes struct {
	Budget   int64 // of the whole node
	MemTable int64 // one memtable
	Blocks   int64 // left for blocks when every group is busy
	Total    int64 // blocks and memtables: Pebble charges both to the cache
}

// memTableCount is how many memtables a node with this many stream groups needs. Each store, including that of the metadata
// group, keeps an active memtable and one that is being flushed or awaits reuse. One store at a time may fall behind with
// its flushes without taking space from the blocks.
func memTableCount(groups int) int64 { return int64(2*(groups+1) + storage.DefaultMemTables - 2) }

// sizeCaches returns the sizes for a node with this much memory and this many stream groups.
func sizeCaches(memory int64, groups int) CacheSizes {
	memTables := memTableCount(groups)
	c := CacheSizes{
		Budget:   memory,
		MemTable: min(memory/memTableShare, maxMemTableTotal) / memTables,
		Blocks:   min(max(memory/blockShare, minBlockBytes), maxBlockBytes),
	}
	c.MemTable = min(max(c.MemTable, minMemTableBytes), storage.DefaultMemTableSize)
	c.Total = c.Blocks + memTables*c.MemTable
	return c
}

// CacheSizes divides the memory budget, and warns if it is more than the machine has.
func (s *Settings) CacheSizes() CacheSizes {
	budget := s.MemoryBudget()
	if limit := physicalMemory(); budget > limit {
		s.Logger.Warn("--memory is more than the container or machine has; the node may be killed under load",
			zap.Int64("memory_bytes", budget), zap.Int64("available_bytes", limit))
	}
	sizes := sizeCaches(budget, s.plannedReplicas())
	sizes.MemTable = min(sizes.MemTable, s.maxMemTable())
	return sizes
}
