package node

import (
	"math"
	"strings"
	"testing"

	"go.uber.org/zap"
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
	c := DefaultConfig()
	c.Memory, c.Logger = minMemory, zap.NewNop()
	if err := c.Validate(); err != nil || c.memoryBudget() != minMemory || c.logTailBytes() != 8<<20 {
		t.Errorf("budget %d, log tail %d: %v", c.memoryBudget(), c.logTailBytes(), err)
	}
	for _, c.Memory = range []int{minMemory - 1, 512, -1} {
		if err := c.Validate(); err == nil || !strings.Contains(err.Error(), "at least 256MiB") {
			t.Errorf("--memory %d: %v", c.Memory, err)
		}
	}
}
