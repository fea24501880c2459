package collector

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"
)

func TestHeadroomFollowsTheCollectorsWork(t *testing.T) {
	t.Parallel()
	const mib = 1 << 20
	for name, c := range map[string]struct {
		live, scanned, perSecond float64 // MiB
		milliseconds             float64 // per collection
		want                     int
	}{
		"a small heap":           {20, 5, 10, 16, 100},
		"buffers":                {200, 10, 10, 16, 20},
		"many pointers":          {400, 300, 10, 16, 75},
		"quick allocation":       {200, 10, 200, 16, 40},
		"slow collections":       {200, 10, 67, 48, 40},
		"very quick allocation":  {192, 10, 5000, 16, 50},
		"gigabytes of memtables": {4000, 10, 10, 16, 10},
	} {
		now := sample{
			live: c.live * mib, scanned: c.scanned * mib, allocated: c.perSecond * mib,
			cpuSeconds: 1, collections: 2, collectorSeconds: 2 * c.milliseconds / 1000,
		}
		if got := choosePercent(sample{}, now); got != c.want {
			t.Errorf("%s: got %d%%, want %d%%", name, got, c.want)
		}
	}
}

func currentPercent() uint64 {
	value := []metrics.Sample{{Name: "/gc/gogc:percent"}}
	metrics.Read(value)
	return value[0].Value.Uint64()
}

func TestTuneLowersThePercentageUnlessGOGCIsSet(t *testing.T) {
	const users = 250
	defer debug.SetGCPercent(debug.SetGCPercent(users))
	buffers := make([]byte, 4*maxHeadroom) // never touched, so it takes no memory
	defer runtime.KeepAlive(buffers)

	t.Setenv("GOGC", "250")
	stop := Tune(t.Context())
	runtime.GC()
	stop()
	if got := currentPercent(); got != users {
		t.Fatalf("the user's percentage became %d", got)
	}

	t.Setenv("GOGC", "")
	stop = Tune(t.Context())
	for currentPercent() > 25 { // the test times out otherwise
		runtime.GC()
	}
	stop()
	if got := currentPercent(); got != defaultPercent {
		t.Errorf("after stop, the percentage is %d", got)
	}
}
