package config

import (
	"math"
	"testing"
	"testing/fstest"
)

func TestThrottleLimitIsTheLowestOfTheAncestors(t *testing.T) {
	t.Parallel()
	for membership, want := range map[string]int64{
		"0::/a.slice/low.service\n":                   300,
		"1:name=systemd:/\n0::/a.slice/max.service\n": 500,
		"0::/\n":           900,
		"0::/../outside\n": math.MaxInt64,
	} {
		got := throttleLimit(fstest.MapFS{
			"proc/self/cgroup":                              {Data: []byte(membership)},
			"sys/fs/cgroup/memory.high":                     {Data: []byte("900\n")},
			"sys/fs/cgroup/a.slice/memory.high":             {Data: []byte("500\n")},
			"sys/fs/cgroup/a.slice/low.service/memory.high": {Data: []byte("300\n")},
			"sys/fs/cgroup/a.slice/max.service/memory.high": {Data: []byte("max\n")},
		})
		if got != want {
			t.Errorf("%q: got %d, want %d", membership, got, want)
		}
	}
}
