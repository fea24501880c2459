package deliver

import (
	"strconv"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func TestManyIdleRequestsCostFewChecks(t *testing.T) {
	t.Parallel()
	const n, step = 500, int64(time.Millisecond)
	s, checks, gone := newMemStream(), 0, map[string]bool{}
	interest := func(to string, _ int64) bool {
		checks++
		return !gone[to]
	}
	c := load(explicit(), s, interest, &rows{state: Begin(s, Start{}), pending: map[uint64]record.Pending{}}, 0)
	for i := range int64(n) {
		c.Pull(nil, &jsapi.NextRequest{Batch: 1, Heartbeat: time.Second}, nil, strconv.FormatInt(i, 10), i*step)
	}
	c.Pull(nil, &jsapi.NextRequest{Batch: 1}, nil, "quiet", 0)
	for round := range int64(3) {
		gone["7"], gone["quiet"] = round > 0, round > 0
		checks = 0
		beats := 0
		for i := range int64(n) {
			for _, a := range c.Tick(nil, (round+1)*int64(time.Second)+i*step) {
				beats++
				if gone[a.To] {
					t.Errorf("a heartbeat went to %s, which has left", a.To)
				}
			}
		}
		if beats < n-1 || checks > 2*n+2 {
			t.Errorf("round %d has %d heartbeats and %d checks for %d requests", round, beats, checks, n)
		}
	}
	if c.requests.count != n-1 {
		t.Errorf("%d requests wait, want %d", c.requests.count, n-1)
	}
}
