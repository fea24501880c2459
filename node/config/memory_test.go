package config

import (
	"math"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/replication"
)

func TestDefaultMemoryBudget(t *testing.T) {
	t.Parallel()
	const none = math.MaxInt64
	for _, c := range []struct{ container, machine, goLimit, want int64 }{
		{1000, 16000, none, 900}, {none, 16000, none, 8000}, {16000, 16000, none, 8000}, {1000, 16000, 500, 500},
	} {
		if got := defaultBudget(c.container, c.machine, c.goLimit); got != c.want {
			t.Errorf("%+v: %d", c, got)
		}
	}
}

func TestMemorySetting(t *testing.T) {
	t.Parallel()
	c := Settings{Config: Default()}
	c.Memory, c.Logger = minMemory, zap.NewNop()
	if err := c.Validate(); err != nil || c.MemoryBudget() != minMemory || c.LogTailBytes() != 8<<20 {
		t.Errorf("budget %d, log tail %d: %v", c.MemoryBudget(), c.LogTailBytes(), err)
	}
	for _, c.Memory = range []int{minMemory - 1, 512, -1} {
		if err := c.Validate(); err == nil || !strings.Contains(err.Error(), "at least 256MiB") {
			t.Errorf("--memory %d: %v", c.Memory, err)
		}
	}
}

func TestMemTablesLeaveTheBlocksTheirShare(t *testing.T) {
	t.Parallel()
	for _, memory := range []int64{256 << 20, 1 << 30, 16 << 30, math.MaxInt64} {
		for groups := 1; groups <= replication.MaxGroups; groups++ {
			c := sizeCaches(memory, groups)
			if left := c.Total - 2*int64(groups+1)*c.MemTable; left < c.Blocks || c.Blocks < minBlockBytes {
				t.Errorf("%d bytes, %d groups: %+v leaves %d bytes for blocks", memory, groups, c, left)
			}
			if memory >= 1<<30 && c.Total > memory/3 {
				t.Errorf("%d bytes, %d groups: the caches take %d", memory, groups, c.Total)
			}
		}
	}
}

func TestBuffersShrinkWithMemoryAndGroups(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ memory, groups, payload, want int }{ // MiB
		{16 << 10, 8, 1, 64}, {1 << 10, 1, 1, 32}, {1 << 10, 4, 1, 8}, {256, 64, 1, 4}, {256, 1, 8, 12},
	} {
		if got := bufferBytes(int64(c.memory)<<20, c.groups, c.payload<<20); got != c.want<<20 {
			t.Errorf("%+v: %d bytes", c, got)
		}
	}
}

func TestHeapLimitLeavesRoomForTheCaches(t *testing.T) {
	t.Parallel()
	for _, memory := range []int64{256 << 20, 1 << 30, 64 << 30} {
		caches := sizeCaches(memory, 1).Total
		if limit := heapLimit(memory, withFragmentation(caches)); limit < memory/2 || limit+caches > memory/10*9 {
			t.Errorf("%d MiB: heap %d MiB, caches %d MiB", memory>>20, limit>>20, caches>>20)
		}
	}
}

func TestLoadedStreamsFollowTheMemoryBudget(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		memory       int64
		groups, want int
	}{{minMemory, 1, 2048}, {minMemory, 64, 64}, {1 << 30, 1, 8192}, {9 << 30, 4, 65536}} {
		if got := loadedStreams(c.memory, c.groups); got != c.want {
			t.Errorf("%+v: %d", c, got)
		}
	}
}

func TestReplicasShareTheMemTableSpace(t *testing.T) {
	for _, memory := range []int{512 << 20, 2 << 30, 64 << 30} {
		s := &Settings{Config: Config{Memory: memory, Groups: 1, Copies: 3}}
		caches := sizeCaches(int64(memory), s.plannedReplicas())
		if first := s.ReplicaBuffers(1); first != s.ReplicaBuffers(3) || int64(first.MemTable) != caches.MemTable {
			t.Errorf("%d bytes: the first replica gets %+v, but the cache is divided for %d", memory, first, caches.MemTable)
		}
		many := s.ReplicaBuffers(9)
		if need := int64(many.MemTable)*memTableCount(9) + caches.Blocks; need > caches.Total {
			t.Errorf("%d bytes: nine replicas need %d of a cache of %d", memory, need, caches.Total)
		}
	}
}

type sizedFS struct {
	vfs.FS
	total uint64
}

func (fs sizedFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{TotalBytes: fs.total}, nil
}

func TestLogsAreSmallOnASmallDisk(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		copies, replicas int
		gib              uint64
		want             bool
	}{{3, 1, 8, true}, {3, 3, 9, false}, {3, 4, 9, true}, {5, 1, 14, true}, {5, 5, 100, false}, {0, 1, 2, true}, {0, 1, 3, false}} {
		s := &Settings{Config: Config{Copies: c.copies, FS: sizedFS{total: c.gib << 30}}}
		if got := s.ReplicaBuffers(c.replicas).SmallLog; got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

func TestANodeWithoutABudgetTakesLessMemory(t *testing.T) {
	t.Parallel()
	for diskMiB, want := range map[uint64]int64{0: 16, 1 << 10: 16, 4 << 10: 64, 1 << 20: 128} {
		if got := BlockLimit(diskMiB << 20); got != want<<20 {
			t.Errorf("stores of %d MiB get %d bytes for blocks", diskMiB, got)
		}
	}
	unset, large := &Settings{Config: Config{Copies: 1}}, &Settings{Config: Config{Memory: 16 << 30, Copies: 1}}
	if without, with := unset.ReplicaBuffers(1).MemTable, large.ReplicaBuffers(1).MemTable; without > 32<<20 || with != 64<<20 {
		t.Errorf("a memtable has %d bytes without --memory, and %d with it", without, with)
	}
}
