package node

import (
	"math"
	"testing"

	"github.com/holdfast-mq/holdfast/replication"
)

func TestMemTablesLeaveTheBlocksTheirShare(t *testing.T) {
	t.Parallel()
	for _, memory := range []int64{256 << 20, 1 << 30, 16 << 30, math.MaxInt64} {
		for groups := 1; groups <= replication.MaxGroups; groups++ {
			c := sizeCaches(memory, groups)
			if left := c.total - 2*int64(groups+1)*c.memTable; left < c.blocks || c.blocks < minBlockBytes {
				t.Errorf("%d bytes, %d groups: %+v leaves %d bytes for blocks", memory, groups, c, left)
			}
			if memory >= 1<<30 && c.total > memory/3 {
				t.Errorf("%d bytes, %d groups: the caches take %d", memory, groups, c.total)
			}
		}
	}
}
